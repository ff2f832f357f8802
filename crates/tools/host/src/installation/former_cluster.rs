//! The record of the cluster that a recovery on this host has replaced. Its lost members may come
//! back at any time, and nothing in the new cluster names them.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::installation::host::Host;
use crate::installation::user_recovery::user_recovery_dir;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerCluster {
    /// Hexadecimal, like `successor_id`.
    pub id: String,
    pub successor_id: String,
    /// The client URLs of the members that the recovery did not reach.
    pub endpoints: Vec<String>,
    /// The name of the member at each of `endpoints`. Empty in a record of an earlier release.
    #[serde(default)]
    pub names: BTreeMap<String, String>,
}

impl FormerCluster {
    /// Outside the recovery's own directory, which only root can read.
    pub const PATH: &str = "/var/lib/quorate-former-cluster.json";

    /// Where the caller's recoveries write the record.
    pub fn path() -> PathBuf {
        user_recovery_dir().map_or_else(|| Self::PATH.into(), |dir| dir.join("former-cluster.json"))
    }

    /// The newer of the caller's record and the host's. `None` if there is no trusted record.
    pub fn read() -> Option<Self> {
        let host = Host::current();
        let paths = [host.path(Self::path()), host.path(Self::PATH)].into_iter();
        let newest =
            paths.max_by_key(|path| path.metadata().and_then(|file| file.modified()).ok())?;
        serde_json::from_str(&host.read(&newest, None).ok()?).ok()
    }
}
