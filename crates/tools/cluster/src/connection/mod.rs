//! Decides which cluster a tool connects to, and with which credentials. All three tools use this one rule:
//!
//! 1. Endpoints that the operator configured are used as they are.
//! 2. Otherwise, the default endpoint is used if it responds. This keeps existing commands on the same cluster.
//!    If the process that listens there belongs to an ordinary user, a tool run by root warns, or fails in [`Target::require_trusted`].
//! 3. Otherwise, `ETCDCTL_ENDPOINTS` is used. (`ctl` and the dashboard already read it in step 1.)
//! 4. Otherwise, the member that is installed on this host is used, and the tool says so.
//!
//! A setting that the operator gave always wins over an inherited or detected one.

mod discovery;
mod etcdctl;
mod local;
mod target;

pub use discovery::{Discovered, discover};
pub use etcdctl::{EtcdctlVariables, etcdctl_variable};
pub use local::are_one_cluster;
pub(crate) use local::{describe_local, members_of, with_stored_peers};
pub use target::{Target, TargetError, includes, with_detected_tls};
