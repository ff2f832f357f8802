//! What a recovery needs from the command that runs it: credentials, encryption keys, the backup store and
//! connections. It asks nothing here: the planner returns its questions.

use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use quorate_advice::GivenFlag;
use quorate_backup::catalogue::lease_watch::LeaseWatch;
use quorate_backup::format::encryption::Keys;
use quorate_backup::store::SnapshotStore;
use quorate_control::ssh::Destination;
use quorate_control::{Host, Hosts, MemberSetup};

use crate::access::Access;
use crate::error::Result;

/// The backup store, or `None` if the recovery runs without a store.
pub type Store = Option<Arc<dyn SnapshotStore>>;

/// The person who runs the recovery, and the settings that they have given.
#[async_trait(?Send)]
pub trait Operator {
    /// Whether somebody can answer a question.
    fn is_present(&self) -> bool;
    /// Passes on a sentence that belongs to no plan. Each round of planning may repeat it.
    fn notify(&self, sentence: &str);
    fn access(&self, urls: Vec<String>) -> Result<Access>;
    /// [`Self::access`], with the member's TLS files for any that are not set.
    fn access_to(&self, member: &MemberSetup) -> Result<Access> {
        let given = self.access(Vec::from_iter(member.local_url().cloned()))?;
        Ok(given.with_detected(&member.installation))
    }

    /// The connections to other hosts. They outlast a plan, so that nobody logs in twice.
    fn hosts(&self, ssh_config: Option<PathBuf>) -> Hosts;

    /// What the clusters' leases have shown. It outlasts a plan too, so that nobody waits twice.
    fn leases(&self) -> LeaseWatch;

    fn keys(&self) -> Result<Keys>;
    /// Unless a store is configured, makes that of the backup service on `host` the configured one. Returns the flags that
    /// name a borrowed store, without its keys.
    async fn borrow_store(&self, host: &Host, destination: &Destination) -> Result<Vec<GivenFlag>>;
    /// Opens the store at `url`, or else the configured one. A missing directory would count as an
    /// empty store, although its volume may only be unmounted, so `must_exist` rejects it.
    async fn open_store(&self, url: Option<&str>, must_exist: bool) -> Result<Store>;
}
