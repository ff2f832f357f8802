//! In-place migration of a data directory written by etcd 3.4 to 3.7. The member continues as Quorate, and the original is kept.
//!
//! ```text
//! member/                    etcd's directory; only read
//! member.takeover/           the staging directory, built while holding etcd's database lock
//! member.takeover/ORIGIN     the commit point; after it, a restart only finishes the renames
//! member        → member.etcd-<time>
//! member.takeover → member
//! ```
//! A separate WAL directory (`--wal-dir`) is staged and renamed in the same way. A crash before `ORIGIN` exists changes
//! nothing, and the next start removes the leftovers. WAL entries that etcd had not applied yet are applied by the normal
//! startup, as after any crash.

mod build;
#[cfg(test)]
mod damage_tests;
mod journal;
mod layout;
mod migrate;
#[cfg(test)]
mod tests;

pub(super) use journal::ORIGIN;
pub(super) use layout::{Layout, STAGING, follow_links, is_kept_original};
pub(super) use migrate::migrate;
