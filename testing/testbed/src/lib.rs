//! Runs clusters of real Quorate or etcd processes on loopback or on [test hosts](hosts), for `xtask` and the test suites. This crate deals with
//! processes, ports and `/proc`, and does not use gRPC.

mod artifacts;
mod clients;
mod cluster;
mod dialogue;
mod dns;
pub mod docs;
mod full_tests;
pub mod hosts;
mod kubernetes;
mod member;
mod namespace;
mod notes;
pub mod outages;
mod output;
mod page_cache;
mod pki;
mod port;
mod printed;
mod process;
pub mod programs;
mod reference;
mod repository;
pub mod temporary;
mod usage;
mod versitygw;
pub mod wait;

pub use artifacts::{ARTIFACTS, provide_artifacts};
pub use clients::{Client, prometheus, prometheus_dir};
pub use cluster::{Cluster, Plan};
pub use dialogue::{Dialogue, LEAVE, MENU, SHOWN_KEY, converse, shown_key};
pub use dns::{Dns, Service};
pub use docs::{Block, shell_blocks};
pub use full_tests::{FULL_TESTS, thorough};
pub use kubernetes::{ApiServer, KUBERNETES, Kubeconfig, kubernetes, kubernetes_dir};
pub use member::{Member, initial_cluster, member_flags};
pub use namespace::NetworkNamespace;
pub use notes::Notes;
pub use output::output;
pub use pki::{Leaf, Pair, Pki};
pub use port::{free_port, free_ports, free_url};
pub use printed::Printed;
pub use process::Process;
pub use reference::{
    LATEST_RELEASE, Version, both_servers, reference, reference_by_name, reference_home,
    released_dir,
};
pub use repository::repository;
pub use usage::Usage;
pub use versitygw::{VERSITYGW, versitygw, versitygw_dir};
pub use wait::wait_for;
