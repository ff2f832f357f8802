//! The interface through which a recovery prompts the operator, and gets credentials, encryption
//! keys and the backup store.

use std::sync::Arc;

use async_trait::async_trait;

use super::Access;
use super::member::MemberSetup;
use super::sources::Comparison;
use crate::error::Result;
use crate::format::encryption::Keys;
use crate::store::SnapshotStore;

/// The backup store, or `None` if the recovery runs without a store.
pub type Store = Option<Arc<dyn SnapshotStore>>;

/// The person who runs the recovery, and the settings that they have given.
#[async_trait(?Send)]
pub trait Operator {
    /// Whether questions may be asked.
    fn is_present(&self) -> bool;
    fn ask(&self, question: &str, default: Option<&str>) -> Result<String>;
    /// Asks for the credentials that [`Self::access`] returns from then on.
    fn ask_for_credentials(&self) -> Result<()>;
    /// Returns an index into the sources.
    fn pick_source(&self, compared: &Comparison) -> Result<usize>;
    fn access(&self, urls: Vec<String>) -> Result<Access>;
    /// [`Self::access`], with the member's TLS files for any that are not set.
    fn access_to(&self, member: &MemberSetup) -> Result<Access> {
        let given = self.access(Vec::from_iter(member.client_url().cloned()))?;
        Ok(given.with_detected(&member.installation))
    }

    fn keys(&self) -> Result<Keys>;
    /// Opens the store at `url`, or else the configured one. A missing directory would count as an
    /// empty store, although its volume may only be unmounted, so `must_exist` rejects it.
    async fn open_store(&self, url: Option<&str>, must_exist: bool) -> Result<Store>;
}
