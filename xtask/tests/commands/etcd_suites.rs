//! etcd's black-box suites against Quorate's server.

crate::shards!(["etcd-suites", &crate::server_flag()]; part_1 part_2 part_3 part_4 part_5 part_6);

/// Only the tests of etcdctl itself, because the others would test the server a second time.
mod with_own_tools {
    crate::shards!(["etcd-suites", &crate::server_flag(), "--own-tools", "--run=^TestCtl"]; part_1 part_2);
}
