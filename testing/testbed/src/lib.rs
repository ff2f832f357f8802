//! Whole clusters of real server processes on loopback, of Quorate or of etcd: started, watched, broken and stopped.
//! What `xtask` and the test suites share. It knows processes, ports and `/proc`, and nothing of gRPC.

mod clients;
mod dns;
mod guide;
mod layout;
mod pki;
mod port;
mod process;
mod reference;
mod repository;
mod thoroughness;
mod usage;
mod versitygw;

pub use clients::{Client, prometheus, prometheus_folder};
pub use dns::{Dns, Service};
pub use guide::{Block, shell_blocks};
pub use layout::{Cluster, Member, Plan};
pub use pki::{Leaf, Pair, Pki};
pub use port::free_ports;
pub use process::Process;
pub use reference::{Version, reference, reference_home};
pub use repository::repository;
pub use thoroughness::{FULL_TESTS, thorough};
pub use usage::Usage;
pub use versitygw::{VERSITYGW, versitygw, versitygw_folder};
