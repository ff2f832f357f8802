//! Relates endpoints to the members that are installed on this host. `quorate-context` chooses a command's cluster with it.

mod endpoints;
mod etcdctl;
mod local;

pub use endpoints::{includes, with_detected_tls};
pub use etcdctl::EtcdctlVariables;
pub use local::are_one_cluster;
pub(crate) use local::{describe_local, members_of, with_stored_peers};
