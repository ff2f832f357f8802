//! etcd's robustness checker against Quorate's server.

crate::shards!(["etcd-suites", &crate::server_flag(), "--suite=robustness"]; part_1 part_2 part_3);
