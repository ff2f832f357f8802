//! Takes the leader lease from kube-controller-manager, which makes it exit and start again.

use quorate_context::Result;
use serde_json::{Value, json};

use crate::kubectl::Kubectl;

/// `request` names the holder that the agent has read from etcd, and its successor.
///
/// The patch fails if the API shows another holder. The etcd cluster may be the store of another Kubernetes cluster than
/// the one that it runs in.
pub async fn replace(kubectl: &Kubectl, request: &Value) -> Result<()> {
    let path = "/spec/holderIdentity";
    let patch = json!([
        {"op": "test", "path": path, "value": request["holder"]},
        {"op": "replace", "path": path, "value": request["successor"]},
    ]);
    let patch = format!("--patch={patch}");
    let arguments = ["patch", "lease", "kube-controller-manager", "--type=json", &patch];
    kubectl.in_namespace("kube-system").output(&arguments).await.map(drop)
}
