//! Asks every pod what its volume holds, and accounts for the volumes that cannot be read.
//!
//! Each pod's reply is a survey. A release is one installation of Quorate's Helm chart.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures::future::join_all;
use quorate_context::{Error, Result};
use serde_json::{Value, json};

use super::sidecar::exec;
use crate::kubectl::{Kubectl, is_forbidden, items, text};

/// How long to wait for pods to respond. Pods restart after the loss of a volume, and the operator
/// may just have brought a pod back.
const START_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_DELAY: Duration = Duration::from_secs(3);

/// Surveys the pods, and returns the agent's `Findings` as JSON, with at least one survey. Retries
/// until every pod with a volume responds, one reports a quorum, or `START_TIMEOUT` expires.
pub async fn findings(kubectl: &Kubectl, release: &str, leave_out: &[String]) -> Result<Value> {
    let (began, mut is_announced) = (Instant::now(), false);
    loop {
        let (pods, with_volume) = pod_names(kubectl, release, leave_out).await?;
        let (mut surveys, mut unreadable) = (Vec::new(), BTreeMap::new());
        let results = join_all(pods.iter().map(|pod| survey(kubectl, pod))).await;
        for (pod, result) in pods.iter().zip(results) {
            match result {
                Ok(survey) => surveys.push(survey),
                Err(error) if is_forbidden(&error) => return Err(error),
                Err(error) => _ = unreadable.insert(pod.as_str(), error.message),
            }
        }
        let is_late = began.elapsed() >= START_TIMEOUT;
        if !surveys.is_empty() {
            unreadable.retain(|pod, _| with_volume.iter().any(|name| name == pod));
            let has_quorum = surveys.iter().any(|survey| survey["has_quorum"] == true);
            if unreadable.is_empty() || has_quorum || is_late {
                let scaled_away =
                    Vec::from_iter(with_volume.iter().filter(|pod| !pods.contains(pod)));
                return Ok(json!({
                    "surveys": surveys,
                    "unread": unreadable,
                    "scaled_away": scaled_away,
                    "leave_out": leave_out,
                }));
            }
        } else if is_late || pods.is_empty() {
            let causes =
                String::from_iter(unreadable.iter().map(|(pod, why)| format!("\n  {pod}: {why}")));
            return Err(Error::failed(format!("no pod of {release} can run the recovery{causes}"))
                .hint("it needs one pod that is not left out, and whose container `agent` runs"));
        }
        if !std::mem::replace(&mut is_announced, true) {
            let names = Vec::from_iter(unreadable.into_keys()).join(", ");
            kubectl
                .ui
                .note(format!("Waiting up to {} s for {names} to start.", START_TIMEOUT.as_secs()));
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Two lists of pod names, without those in `leave_out`: the pods that the StatefulSet should have,
/// and the pods that have a volume, even if the pod itself is gone.
async fn pod_names(
    kubectl: &Kubectl,
    release: &str,
    leave_out: &[String],
) -> Result<(Vec<String>, Vec<String>)> {
    let set = ["statefulset", release];
    let (set, claims) =
        tokio::try_join!(kubectl.get(&set), kubectl.get(&["persistentvolumeclaims"]))?;
    let ordinals = 0..set["spec"]["replicas"].as_u64().unwrap_or_default();
    let mut pods: Vec<_> = ordinals.map(|ordinal| format!("{release}-{ordinal}")).collect();
    let bound = items(&claims["items"]).filter(|claim| claim["spec"]["volumeName"].is_string());
    let owners = bound.filter_map(|claim| text(&claim["metadata"]["name"]).strip_prefix("data-"));
    let own = owners.filter(|pod| pod.rsplit_once('-').is_some_and(|(name, _)| name == release));
    let mut with_volume: Vec<_> = own.map(str::to_owned).collect();
    let is_unknown = |pod: &&String| !pods.contains(pod) && !with_volume.contains(pod);
    if let Some(unknown) = leave_out.iter().find(is_unknown) {
        let error = Error::failed(format!("cannot leave out {unknown}: {release} has no such pod"));
        return Err(error.hint(format!("its pods are {}", pods.join(", "))));
    }
    pods.retain(|pod| !leave_out.contains(pod));
    with_volume.retain(|pod| !leave_out.contains(pod));
    Ok((pods, with_volume))
}

async fn survey(kubectl: &Kubectl, pod: &str) -> Result<Value> {
    // Its sidecar may still respond, but would not last for a recovery.
    if kubectl.get(&["pod", pod]).await?["metadata"]["deletionTimestamp"].is_string() {
        return Err(Error::failed("the pod is terminating"));
    }
    let output =
        kubectl.output(&[&exec(pod, &[])[..], &["backup", "pod", "survey"]].concat()).await?;
    serde_json::from_slice(&output)
        .map_err(|error| Error::failed(format!("invalid reply: {error}")))
}
