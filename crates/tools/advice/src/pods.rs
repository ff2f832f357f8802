//! Steps that use kubectl on a member's pod, or on its StatefulSet.

use crate::place::Workload;
use crate::shell::quote;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PodStep {
    ReadEvents(String),
    /// Reads the member's log in one of the chart's pods.
    ReadLog(String),
    /// Deletes one of the chart's pods, and its claim.
    DiscardData(String),
    /// Reads the log of a container's last run that has ended.
    ReadPreviousLog {
        pod: String,
        container: String,
    },
    /// The StatefulSet creates the pod again, and the claim too, with an empty volume.
    Delete {
        pod: String,
        claim: Option<String>,
    },
    /// Keeps a change of the pod template from restarting the healthy pods. With `podManagementPolicy: Parallel`, a rolling
    /// update does not wait for a pod with a lower ordinal, and would take the quorum away.
    PauseUpdates,
    ResumeUpdates,
    /// Makes a member without data join the cluster, instead of founding one.
    SetStateExisting {
        container: String,
    },
    EditTemplate,
}

impl PodStep {
    pub(crate) fn line(&self, workload: &Workload) -> String {
        let target = quote(format!("{}/{}", workload.kind, workload.name));
        let patch_strategy = |strategy: &str| {
            let patch = format!(r#"{{"spec":{{"updateStrategy":{strategy}}}}}"#);
            format!("patch {target} -p {}", quote(patch))
        };
        workload.kubectl(&match self {
            Self::ReadEvents(pod) => format!("describe pod {}", quote(pod)),
            Self::ReadLog(pod) => format!("logs {} -c etcd", quote(pod)),
            Self::DiscardData(pod) => format!("delete pvc/data-{0} pod/{0}", quote(pod)),
            Self::ReadPreviousLog { pod, container } => {
                format!("logs {} -c {} --previous", quote(pod), quote(container))
            }
            Self::Delete { pod, claim: None } => format!("delete pod/{}", quote(pod)),
            Self::Delete { pod, claim: Some(claim) } => {
                format!("delete pvc/{} pod/{}", quote(claim), quote(pod))
            }
            // The API server rejects `OnDelete` beside the settings of a rolling update.
            Self::PauseUpdates => patch_strategy(r#"{"type":"OnDelete","rollingUpdate":null}"#),
            Self::ResumeUpdates => patch_strategy(r#"{"type":"RollingUpdate"}"#),
            Self::SetStateExisting { container } => {
                format!(
                    "set env {target} -c {} ETCD_INITIAL_CLUSTER_STATE=existing",
                    quote(container)
                )
            }
            Self::EditTemplate => format!("edit {target}"),
        })
    }
}
