//! Which cluster a command uses, and how it connects. Every command follows one rule:
//!
//! 1. The cluster that the user names: by a flag, by a profile, or by the variables and the backup config file, in that order.
//! 2. Otherwise, the cluster of this host: that of the backup service, the server at the default endpoint, or the installed member.
//!
//! Where two of these are shown to be different clusters, and the user may have meant either, the command refuses.
//! If only one of two sets of variables responds, a command uses its own set (see `sources::Purpose`).
//!
//! ```text
//! flags ─► sources (merge) ─► choice ─► chosen ─► client Config
//!                             ├─ target     this host's member
//!                             ├─ identity   are two addresses one cluster?
//!                             ├─ service    may the command use the service's store?
//!                             └─ recovery   may it work on this host's member?
//! ```

mod choice;
mod chosen;
mod config;
mod discovery;
mod error;
mod flags;
mod identity;
mod merge;
mod profile;
mod recovery;
mod service;
mod sources;
#[cfg(test)]
mod sources_tests;
mod target;

pub use choice::Connection;
pub use chosen::Chosen;
pub use discovery::{Discovered, discover};
pub use error::ConnectionError;
pub use flags::{ConnectionFlags, DEFAULT_ENDPOINT, EtcdctlFlags, HEADING, OwnFlags, Secret};
pub use profile::{Profile, ProfileError, Profiles, from_home};
pub use sources::{Origin, Purpose, Service, Sources, etcdctl_variable, unknown_etcdctl_variables};
pub use target::{Intent, Target, TargetError};
