//! Has the pods that are not ready examined, when a tool asks the relay for them.

use std::time::Duration;

use futures::future::join_all;
use jiff::Timestamp;
use quorate_context::Result;
use quorate_host::examination::pod::{DataVolume, DownPod, InitialState, Joining, Run, Trouble};
use serde_json::Value;
use tokio::time::{Instant, timeout};

use crate::addresses::{Member, members};
use crate::discovery::{Cluster, clusters};
use crate::kubectl::{Kubectl, is_forbidden, items, text};
use crate::pod::{Pod, command_line};
use crate::settings::Settings;
use crate::volumes::Objects;

/// The listing that found the cluster counts as current for this long, which covers a run of `doctor`.
const LISTING_AGE_MAX: Duration = Duration::from_secs(30);
/// A request for the log on a dead node hangs. Two requests in a row must end before the tool stops waiting.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(4500);
/// Enough for a Go panic with all its goroutines.
const TAIL: &str = "--tail=1000";

const STATE_VARIABLE: &str = "ETCD_INITIAL_CLUSTER_STATE";

pub struct DownPods {
    kubectl: Kubectl,
    cluster: Cluster,
    objects: Objects,
    listed_at: Instant,
}

impl DownPods {
    pub fn new(kubectl: &Kubectl, cluster: &Cluster, objects: &Objects) -> Self {
        Self {
            kubectl: kubectl.clone(),
            cluster: cluster.clone(),
            objects: objects.clone(),
            listed_at: Instant::now(),
        }
    }

    /// A list of [`DownPod`].
    pub async fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(&self.examine_all().await).unwrap_or_default()
    }

    async fn examine_all(&self) -> Vec<DownPod> {
        if self.listed_at.elapsed() < LISTING_AGE_MAX && self.cluster.pods.iter().all(Pod::is_ready)
        {
            return Vec::new();
        }
        // If this fails, so do the tunnels, and the tool reports that.
        let list = request("list pods", self.kubectl.get(&["pods"])).await.unwrap_or_default();
        let Some(cluster) = clusters(&list).into_iter().find(|found| *found == self.cluster) else {
            return Vec::new();
        };
        let members = members(&cluster.pods, &self.objects);
        let examined = join_all(members.iter().map(|member| self.examine(&cluster, member))).await;
        examined.into_iter().flatten().collect()
    }

    async fn examine(&self, cluster: &Cluster, member: &Member) -> Option<DownPod> {
        let pod = &member.pod;
        let trouble = Trouble::of(&pod.json, text(&pod.container()["name"]), Timestamp::now())?;
        let (events, log) = tokio::join!(self.events(pod), self.log(pod, &trouble));
        let diagnosis = trouble.diagnose(events, log, Timestamp::now())?;
        Some(DownPod { diagnosis, ..describe(cluster, member, &self.objects) })
    }

    async fn events(&self, pod: &Pod) -> Result<Value, String> {
        // An earlier pod had the same name. The events of a static pod have the kubelet's ID for it.
        let metadata = &pod.json["metadata"];
        let uid = metadata["annotations"]["kubernetes.io/config.mirror"]
            .as_str()
            .unwrap_or(text(&metadata["uid"]));
        let selector = format!("--field-selector=involvedObject.uid={uid}");
        request("list events", self.kubectl.get(&["events", &selector])).await
    }

    async fn log(&self, pod: &Pod, trouble: &Trouble<'_>) -> Result<String, String> {
        let Some(run) = trouble.log_to_read() else { return Ok(String::new()) };
        let container = format!("--container={}", trouble.container);
        let mut arguments = vec!["logs", &pod.name, &container, "--timestamps", TAIL];
        arguments.extend((run == Run::Previous).then_some("--previous"));
        let log = request("get pods/log", self.kubectl.output(&arguments)).await?;
        Ok(String::from_utf8_lossy(&log).into_owned())
    }
}

async fn request<T>(permission: &str, call: impl Future<Output = Result<T>>) -> Result<T, String> {
    match timeout(REQUEST_TIMEOUT, Box::pin(call)).await {
        Ok(Err(error)) if is_forbidden(&error) => Err(format!("no permission to {permission}")),
        Ok(result) => result.map_err(|error| error.message),
        Err(_) => Err("kubectl timed out".to_owned()),
    }
}

/// What decides the steps that replace the pod's member.
fn describe(cluster: &Cluster, member: &Member, objects: &Objects) -> DownPod {
    let pod = &member.pod;
    let settings = Settings::of(pod, objects);
    let list = |flag| settings.get(flag).into_iter().flat_map(|list| list.split(','));
    let is_expanded = |value: &&str| !value.contains('$');
    let joining = joining(cluster, pod);
    DownPod {
        name: pod.name.clone(),
        container: text(&pod.container()["name"]).to_owned(),
        endpoint: member.endpoint.url(),
        member_name: settings.get("name").filter(is_expanded).unwrap_or(&pod.name).to_owned(),
        peer_urls: list("initial-advertise-peer-urls")
            .filter(is_expanded)
            .map(str::to_owned)
            .collect(),
        initial_cluster: list("initial-cluster")
            .filter_map(|entry| Some(entry.split_once('=')?.0.to_owned()))
            .collect(),
        joining,
        initial_state: initial_state(pod, &settings, joining),
        volume: data_volume(pod, &settings, joining),
        ..DownPod::default()
    }
}

fn joining(cluster: &Cluster, pod: &Pod) -> Joining {
    let container = pod.container();
    // A mirror of the image has another name, but the chart always sets this variable.
    let is_bitnami = text(&container["image"]).contains("bitnami")
        || items(&container["env"]).any(|variable| variable["name"] == "ETCD_ON_K8S");
    let runs_its_script =
        command_line(container).next().is_none_or(|word| word.contains("/bitnami/scripts/"));
    match cluster.kind.as_str() {
        _ if cluster.is_chart() => Joining::Chart,
        "statefulset" if is_bitnami && runs_its_script => Joining::Bitnami,
        "statefulset" => Joining::StatefulSet,
        "static" => Joining::OnNode,
        _ => Joining::Unknown,
    }
}

fn initial_state(pod: &Pod, settings: &Settings, joining: Joining) -> InitialState {
    let state = settings.get("initial-cluster-state");
    let mut words = command_line(pod.container());
    let is_flag = |word: &str| word.starts_with('-');
    let is_script = words.next().is_some_and(|word| {
        !is_flag(word) && !word.ends_with("etcd") && !word.ends_with("quorate-server")
    });
    let has_flag =
        command_line(pod.container()).any(|word| word.contains("-initial-cluster-state"));
    match joining {
        Joining::Chart => InitialState::Joins,
        // Newer charts do not set the variable, because their script asks the other members.
        Joining::Bitnami if settings.variable(STATE_VARIABLE) == Some("new") => {
            InitialState::NeedsVariable
        }
        Joining::Bitnami => InitialState::Joins,
        // `Settings` does not know which branch a script takes.
        _ if is_script => InitialState::NeedsEdit,
        _ if state == Some("existing") => InitialState::Joins,
        _ if has_flag || settings.get("config-file").is_some() => InitialState::NeedsEdit,
        _ => InitialState::NeedsVariable,
    }
}

fn data_volume(pod: &Pod, settings: &Settings, joining: Joining) -> DataVolume {
    let name = match (joining, settings.get("data-dir")) {
        (Joining::Chart | Joining::Bitnami, _) => Some("data"),
        (_, Some(dir)) if dir.starts_with('/') => volume_of(pod, dir),
        _ => return DataVolume::Other,
    };
    // A WAL on another volume would outlast the data.
    if settings
        .get("wal-dir")
        .is_some_and(|dir| !dir.starts_with('/') || volume_of(pod, dir) != name)
    {
        return DataVolume::Other;
    }
    let Some(name) = name else { return DataVolume::Ephemeral };
    let volume = items(&pod.json["spec"]["volumes"]).find(|volume| volume["name"] == name);
    let volume = volume.unwrap_or(&Value::Null);
    // A claim with another name is not from the StatefulSet's template. It may be shared, and would not be created again.
    let claim = format!("{name}-{}", pod.name);
    if volume["persistentVolumeClaim"]["claimName"] == *claim {
        DataVolume::Claim(claim)
    } else if volume["emptyDir"].is_object() {
        DataVolume::Ephemeral
    } else {
        DataVolume::Other
    }
}

/// `None` if the directory is in the container's own file system.
fn volume_of<'a>(pod: &'a Pod, dir: &str) -> Option<&'a str> {
    let mounts = items(&pod.container()["volumeMounts"]);
    let above =
        mounts.filter(|mount| std::path::Path::new(dir).starts_with(text(&mount["mountPath"])));
    Some(text(&above.max_by_key(|mount| text(&mount["mountPath"]).len())?["name"]))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn described(container: &str, volume: &str) -> DownPod {
        let pod = format!(
            "metadata: {{name: e-0, namespace: db, ownerReferences: [{{kind: StatefulSet, name: e}}]}}\n\
             spec: {{containers: [{{name: etcd, {container}}}], volumes: [{{name: data, {volume}}}]}}"
        );
        let pod: Value = serde_yaml_ng::from_str(&pod).unwrap();
        let cluster = clusters(&json!({"items": [pod]})).remove(0);
        let objects = Objects::default();
        describe(&cluster, &members(&cluster.pods, &objects)[0], &objects)
    }

    #[test]
    fn the_variable_is_advised_only_where_it_takes_effect() {
        use InitialState::{Joins, NeedsEdit, NeedsVariable};
        use Joining::{Bitnami, StatefulSet};
        let new = "env: [{name: ETCD_INITIAL_CLUSTER_STATE, value: new}]";
        for (container, expected) in [
            ("image: bitnami/etcd".to_owned(), (Bitnami, Joins)),
            (format!("image: bitnami/etcd, {new}"), (Bitnami, NeedsVariable)),
            (
                "image: mirror/etcd, env: [{name: ETCD_ON_K8S, value: 'yes'}]".into(),
                (Bitnami, Joins),
            ),
            ("image: bitnami/etcd, command: [etcd]".into(), (StatefulSet, NeedsVariable)),
            (format!("image: etcd, {new}"), (StatefulSet, NeedsVariable)),
            ("command: [etcd, --initial-cluster-state=existing]".into(), (StatefulSet, Joins)),
            ("command: [etcd, --initial-cluster-state, new]".into(), (StatefulSet, NeedsEdit)),
            ("command: [etcd, --config-file=/etc/e.yaml]".into(), (StatefulSet, NeedsEdit)),
            (
                "command: [sh, -c, 'etcd --listen-client-urls=x --initial-cluster-state=existing']"
                    .into(),
                (StatefulSet, NeedsEdit),
            ),
        ] {
            let pod = described(&container, "emptyDir: {}");
            assert_eq!((pod.joining, pod.initial_state), expected, "{container}");
        }
    }

    #[test]
    fn only_the_pods_own_claim_can_be_discarded() {
        let own = "persistentVolumeClaim: {claimName: data-e-0}";
        for (flags, volume, expected) in [
            ("--data-dir=/data/etcd", own, DataVolume::Claim("data-e-0".into())),
            (
                "--data-dir=/data/etcd",
                "persistentVolumeClaim: {claimName: shared}",
                DataVolume::Other,
            ),
            ("--data-dir=/data/etcd", "hostPath: {path: /srv}", DataVolume::Other),
            ("--data-dir=/data/etcd", "emptyDir: {}", DataVolume::Ephemeral),
            ("--data-dir=/database", own, DataVolume::Ephemeral),
            ("--data-dir=/data/etcd, --wal-dir=/wal", own, DataVolume::Other),
            ("--data-dir=/data, --wal-dir=/data/wal", own, DataVolume::Claim("data-e-0".into())),
            ("--name=e", own, DataVolume::Other),
        ] {
            let container = format!(
                "command: [etcd, {flags}], volumeMounts: [{{name: data, mountPath: /data}}]"
            );
            assert_eq!(described(&container, volume).volume, expected, "{flags} {volume}");
        }
    }
}
