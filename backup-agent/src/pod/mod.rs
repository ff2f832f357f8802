//! Manages a member in a pod of the Helm chart
//! ([ADR 16](../../../docs/adr/0016-members-in-pods.md)).
//!
//! - `decision` is a pure function from the observed `situation` to how a member starts.
//!   `foreign` recognises data that was not written for this pod.
//! - `prepare` is the init container, which acts on the decision. `founding` bootstraps (founds) a new cluster.
//! - `watch` is the sidecar. It completes a join, and replaces its pod when the decision changes.
//! - `hook` runs before the chart's `proposal` is applied to the `installed` release. It provides the `secrets` and their
//!   `certificates`, checks a `rollout`, and lets `shrink` remove members before their pods go.
//! - `defrag` is the CronJob of a release without backups.
//! - `settle` delays the backup agent until a new cluster has formed.
//! - `record` is the pods' shared state, in a ConfigMap. `kubernetes` is the API client, and `events` posts Events.

mod certificates;
mod decision;
mod defrag;
mod events;
mod foreign;
mod founding;
mod hook;
mod installed;
mod kubernetes;
mod member;
mod prepare;
mod proposal;
mod record;
mod release;
mod rollout;
mod secrets;
mod settle;
mod shrink;
mod situation;
mod watch;

pub use defrag::defrag;
pub use foreign::Foreign;
pub use founding::{InitialData, find_predecessor, would_replace};
pub use hook::hook;
pub use kubernetes::Kubernetes;
pub use member::{CONFIG_FILE, Pod, VOLUME, Volume};
pub use prepare::prepare;
pub use proposal::Proposal;
pub use record::Record;
pub use release::Release;
pub use settle::settle;
pub use shrink::shrink;
pub use watch::watch;
