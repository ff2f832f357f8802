//! Manages a member in a pod of the Helm chart
//! ([ADR 16](../../../docs/adr/0016-members-in-pods.md)).
//!
//! - `decision` is a pure function from the observed `situation` to how a member starts.
//! - `prepare` is the init container, which acts on the decision. `founding` bootstraps (founds) a new cluster.
//! - `watch` is the sidecar. It completes a join, and replaces its pod when the decision changes.
//! - `shrink` is the hook that removes members before Helm removes their pods.
//! - `settle` delays the backup agent until a new cluster has formed.
//! - `record` is the pods' shared state, in a ConfigMap. `kubernetes` is the API client, and `events` posts Events.

mod decision;
mod events;
mod founding;
mod kubernetes;
mod member;
mod prepare;
mod record;
mod release;
mod settle;
mod shrink;
mod situation;
mod watch;

pub use founding::InitialData;
pub use kubernetes::Kubernetes;
pub use member::{CONFIG_FILE, Pod, VOLUME, Volume};
pub use prepare::prepare;
pub use record::Record;
pub use release::Release;
pub use settle::settle;
pub use shrink::shrink;
pub use watch::watch;
