//! Manages a member in a pod of the Helm chart
//! ([ADR 16](../../../docs/adr/0016-members-in-pods.md)).
//!
//! - `decision` is a pure function from the observed `situation` to how a member starts.
//! - `prepare` is the init container, which acts on the decision. `founding` bootstraps (founds) a new cluster.
//! - `watch` is the sidecar. It completes a join, and replaces its pod when the decision changes.
//! - `hook` runs before the chart's `proposal` is applied to the `installed` release. It provides the `secrets` and their
//!   `certificates`, checks a `rollout`, and lets `shrink` remove members before their pods go.
//! - `defrag` is the CronJob of a release without backups.
//! - `settle` delays the backup agent until a new cluster has formed.
//! - `backup_check` is run by `helm test`.
//! - `events` posts Kubernetes Events. `permissions` explains an unwritable volume.
//!
//! The release and its shared state are in [`quorate_recovery::chart`].

mod backup_check;
mod certificates;
mod decision;
mod defrag;
mod events;
mod founding;
mod hook;
mod installed;
mod permissions;
mod prepare;
mod proposal;
mod rollout;
mod secrets;
mod settle;
mod shrink;
mod situation;
mod watch;

pub use backup_check::check_backups;
pub use defrag::defrag;
pub use founding::{InitialData, require_no_predecessor};
pub use hook::hook;
pub use prepare::prepare;
pub use proposal::Proposal;
pub use settle::settle;
pub use watch::watch;
