//! Examines this host: its members' settings, addresses, data, certificates and logs, and the backup agent's work.
//!
//! `doctor`, the dashboard, the upgrade check and the planners of recovery all get these facts here. Nothing in this crate
//! opens a connection, takes a lock or changes a file, so it is safe beside a member that runs or may start.
//!
//! For a member that does not serve, [`examine`] starts from its last attempt to start: `log` finds the line that ended it, and
//! `reasons` knows what that line means. `addresses`, `flags`, `files`, `data` and `certificates` then look at the host as it
//! is now, to name the address, flag or file at fault. With `edits` and `first_start`, they find what would stop the next attempt.
//!
//! `identity` is the table of who a member is, according to its settings, its data, its sockets and its peers.
//!
//! For a running member, `history` explains its restarts. `outlook` applies the same checks to the settings of its next start,
//! of which `edits` judges those that have changed, and asks what its next write would do. `boot` asks what a reboot would do.
//! `erasure` finds a start that deletes the data, `restores` a restore that the member does not use, and `idle_service` a unit
//! that is active without a server.
//!
//! `pod` finds the same reasons in the log of a member's pod, which `kubectl quorate` reads for it.
//!
//! The result is plain data. What it means for the cluster, and the commands that follow, are up to the caller.

mod addresses;
mod agent;
mod boot;
mod certificates;
mod data;
mod edits;
mod erasure;
mod fault;
mod files;
mod first_start;
mod flags;
mod history;
mod identity;
mod idle_service;
mod listeners;
mod log;
mod log_reader;
mod member;
mod open_files;
mod outlook;
pub mod pod;
mod reasons;
mod redact;
mod restart;
mod restores;
#[cfg(test)]
mod samples;
pub mod settings;
mod settling;
mod start;
mod supervisor;
mod system;
pub mod tls;
pub mod upgrade;

pub use addresses::{ForeignAddress, missing_address};
pub use agent::{
    BACKUP_UNIT, BackupService, MAINTENANCE_RECORDS, Recovery, RecoveryKind, has_backup_store,
};
pub use certificates::Lockout;
pub use data::{is_ephemeral, mount_of, stored_ids, stored_members};
pub use erasure::ERASED_DATA;
pub use fault::{Fault, Weight};
pub use history::RESTARTS;
pub use identity::{CLIENT_URLS, Entry, Identity, PEER_URLS};
pub use idle_service::IdleService;
pub use listeners::{CLIENT_LISTENERS, PEER_LISTENERS, Socket};
pub use log::Level;
pub use log_reader::{LogEntry, LogReader, MemberLog};
pub use member::{Examined, Peer, Quote, State, Symptom, examine, examine_serving, examine_with};
pub use open_files::Deleted;
pub use outlook::VOLATILE_DATA;
pub use reasons::{
    DAMAGED, NO_PEERS, NOT_ACCEPTED, Next, PEER_CERTIFICATE, REJECTS_PEER, START_TIMEOUT,
    TOKEN_FULL, TOKEN_USED,
};
pub use redact::archived_log;
pub use restart::{erased_at_start, is_about_unknown_flag, reboot_obstacles, restart_obstacles};
pub use restores::UnusedRestore;
pub use start::{failed_start, obstacle};
pub use supervisor::supervisor_of;
pub use system::is_in_memory;
