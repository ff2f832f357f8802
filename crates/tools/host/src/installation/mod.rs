//! Detects how etcd or Quorate is installed on a host: where it listens, where its data is, and what starts it.
//!
//! Detection only reads. It works while the member is stopped, unless a running process is the only evidence.
//!
//! Each module in `sources` finds *candidates*: a command line, an environment and mounts, plus the way to start them. `merge`
//! pairs them with the running processes and drops leftovers. If a stopped candidate's start-up is not understood,
//! `data_search` finds its data. `describe` turns each remaining one into an [`Installation`].
//! Every file is read through `host`, which ignores files that an ordinary user could have written.
//!
//! `attempt` asks a member's supervisor how its last starts went, and `next_start` has the settings of its next one.

mod accounts;
mod agent_pod;
mod attempt;
mod candidate;
mod clients;
mod cluster_files;
mod credentials;
mod data_search;
mod describe;
mod detection;
mod endpoints;
mod former_cluster;
mod hold;
mod host;
mod installed;
mod launch;
mod listener;
mod merge;
mod next_start;
mod problem;
mod program;
mod root;
mod service_settings;
mod sources;
pub mod syntax;
mod user_recovery;

pub use accounts::Accounts;
pub use agent_pod::{
    AgentPod, DRILL_SERVER_DIR, PolicyStep, SetupAnswers, SetupMessage, SetupRequest,
};
pub use attempt::{Attempt, Ending, LogLine, Restarts, Writer, last_attempt, restarts};
pub(crate) use attempt::{requested_stops, unit_journal, unit_properties};
pub(crate) use candidate::server_named;
pub use clients::{ClientFiles, LocalClient, client_files, local_clients, local_clients_in};
pub use cluster_files::{
    ClusterFile, FileRole, api_server_encryption_file, cluster_files, cluster_files_in,
    kubeadm_files, member_certificates,
};
pub(crate) use data_search::is_set_aside;
pub use detection::{DetectError, Detection, detect, detect_in, detect_with_ephemeral};
pub use former_cluster::FormerCluster;
pub use hold::{HELD_BY_RECOVERY, is_held_by_recovery};
pub use host::is_same_file;
pub(crate) use host::{Host, inode_time};
pub use installed::{
    ClientTls, Container, Control, Installation, Kind, Mount, Owner, Product, QUOTA_DEFAULT,
    Server, Setting, SettingSource, is_anonymous_volume,
};
pub use listener::{
    PortHolder, UntrustedListener, foreign_holder, foreign_listener, port_holder,
    untrusted_listener,
};
pub use next_start::{NextStart, next_start, next_start_with};
pub use problem::{Problem, ProblemKind};
pub use quorate_advice::Compose;
pub use root::host_root;
pub use service_settings::{ServiceSettings, read_service, read_trusted};
pub use sources::ProductSettings;
pub(crate) use sources::{
    MountTable, Runtime, deletions, has_server_process, null_separated, unit_files,
};
pub use user_recovery::{configured_user_recovery_dir, user_recovery_dir};
