//! The part of a request that describes a recovery in the pods of a Helm release.

use std::path::{Path, PathBuf};

use quorate_etcd_files::datadir::DataDir;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::chart::VOLUME;
use crate::host::MemberData;
use crate::inventory::Inventory;
use crate::member::MemberTarget;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InPods {
    /// The time at which the plan was made. It is part of the name of the old data's directory.
    pub id: String,
    /// The pod that runs the recovery, and whose member is restored.
    pub name: String,
    pub data_dir: PathBuf,
    /// The source as the operator confirmed it. The pod's data is moved, so a resumed run cannot read it again.
    pub inventory: Inventory,
    /// The term and index at which the pod's log ended when the plan was made.
    pub log_end: Option<(u64, u64)>,
    /// The other pods, which join automatically.
    #[serde(default)]
    pub pods: Vec<MemberTarget>,
    /// Why the pod does not start on its data, completing "the data ...".
    pub foreign: Option<String>,
    /// The data is a copy of a cluster that may be running elsewhere. The store's backups of that
    /// cluster are then neither used nor continued.
    #[serde(default)]
    pub is_copy: bool,
}

impl MemberData for InPods {
    fn name(&self) -> &str {
        &self.name
    }

    fn data_dir(&self) -> DataDir {
        DataDir::new(&self.data_dir, None)
    }
}

/// The directory for a recovery's files. Only the volume is writable and outlasts the pod, and the
/// kubelet may evict a pod that has large files in `/tmp`.
pub fn state_dir() -> PathBuf {
    Path::new(VOLUME).join("recovery")
}

/// Converts a journal's request from version 2, which described the pod as the only host of an
/// in-place recovery. Any other request is left as it is.
pub fn upgrade_request(request: &mut Value) {
    let host = request["in_place"]["hosts"][0].clone();
    if host["member"]["installation"]["control"]["type"] == "pod" {
        let mut in_pods = request["in_place"].take();
        in_pods["name"] = host["member"]["installation"]["name"].clone();
        in_pods["data_dir"] = host["member"]["real_data_dir"].clone();
        in_pods["log_end"] = host["log_end"].clone();
        request["in_pods"] = in_pods;
    }
}
