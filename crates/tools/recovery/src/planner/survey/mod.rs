//! Collects what is known of every member's host and of the store, as a [`crate::facts::ClusterSurvey`].
//!
//! `collect` examines this host and those in `--ssh`, takes further `addresses` from their data, their settings and the
//! `backups`, and probes all of them.

mod backups;
mod collect;

pub use backups::best_backup;
pub use collect::{Surveyed, survey, survey_backups};
