//! What the dashboard needs of a backup store. The agent's crate implements it.

use std::fmt::Debug;
use std::path::PathBuf;

use futures::future::BoxFuture;
use quorate_advice::Flag;
use quorate_observe::ClusterId;
use quorate_observe::agent_json::{Backups, Checked, Fetched, Rejected, Rejection};

pub type Reading<T> = BoxFuture<'static, Result<T, ReadError>>;

/// A reader neither prints nor blocks, and dropping a future cancels its work.
///
/// `store` has the store's flags, as they are typed. Without any, the variables or the service's settings name the store.
pub trait BackupReader: Debug + Send + Sync {
    fn list(&self, store: Vec<String>) -> Reading<Backups>;

    /// Writes the state to `file`, as a verified snapshot.
    fn fetch(&self, store: Vec<String>, state: StateChoice, file: PathBuf) -> Reading<Fetched>;

    /// The verdict of `backup check`, or `None` if the store has no backup.
    fn check(&self, store: Vec<String>, cluster: Option<ClusterId>) -> Reading<Option<Checked>>;
}

/// Selects a state as the arguments of `backup fetch` do.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StateChoice {
    /// An ID, or `latest`.
    pub backup: Option<String>,
    pub revision: Option<i64>,
    /// As the operator has typed it.
    pub time: Option<String>,
    /// The ID of a cluster, or of one of its timelines.
    pub cluster: Option<String>,
}

impl StateChoice {
    pub fn arguments(&self) -> Vec<String> {
        let arguments = [
            self.backup.clone(),
            self.revision.map(|revision| format!("{}={revision}", Flag::Revision)),
            self.time.as_ref().map(|time| format!("{}={time}", Flag::Time)),
            self.cluster.as_ref().map(|id| format!("{}={id}", Flag::ClusterId)),
        ];
        arguments.into_iter().flatten().collect()
    }
}

/// Each text may have several lines, and control characters from the store.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    #[error("no backup store is configured")]
    NoStore,
    /// The program of a profile's backup command.
    #[error("{0} is not installed")]
    NotInstalled(String),
    #[error("the backup store's settings are invalid:\n{0}")]
    InvalidSettings(String),
    #[error("{0}")]
    Failed(String),
}

impl From<Rejected> for ReadError {
    fn from(Rejected { error, message, hint }: Rejected) -> Self {
        let hint = hint.map(|hint| format!("\nhint: {hint}")).unwrap_or_default();
        let text = message.unwrap_or_default() + &hint;
        match error {
            Rejection::NoStore => Self::NoStore,
            Rejection::InvalidSettings => Self::InvalidSettings(text),
            Rejection::Failed => Self::Failed(text),
        }
    }
}
