//! Finds the etcd clusters among the pods, and selects the one that the user means.

use std::collections::BTreeMap;

use serde_json::Value;

use quorate_advice::{Workload, shell};
use quorate_context::{Error, Result, Ui};

use crate::kubectl::{Kubectl, is_forbidden, items};
use crate::pod::Pod;
use crate::settings::Settings;
use crate::volumes::Objects;

/// Tells the chart's sidecars where the backup agent serves its metrics.
const BACKUP_URL_VARIABLE: &str = "QUORATE_KUBECTL_BACKUP_URL";

/// The member pods of one workload.
#[derive(Clone, Debug)]
pub struct Cluster {
    pub namespace: String,
    /// `statefulset`, `deployment`, `static`, `pod`, or the kind of an operator's resource.
    pub kind: String,
    pub name: String,
    /// In any phase, and never empty.
    pub pods: Vec<Pod>,
    pub backup_agent: Option<Pod>,
}

impl Cluster {
    /// Whether this is a release of Quorate's chart. The release has the cluster's name.
    pub fn is_chart(&self) -> bool {
        self.pods.iter().all(|pod| {
            pod.label("app.kubernetes.io/name") == Some("quorate")
                && pod.label("app.kubernetes.io/component") == Some("member")
        })
    }

    pub fn is_kubeadm(&self) -> bool {
        self.kind == "static" && self.pods.iter().all(Pod::is_kubeadms)
    }

    /// The chart's is read from the members' sidecars, so that it is known even while the agent has no pod.
    pub fn backup_url(&self) -> Option<String> {
        if self.kind == "static" {
            let settings = Settings::of(self.backup_agent.as_ref()?, &Objects::default());
            let (_, port) =
                settings.variable("QUORATE_BACKUP_METRICS_ADDRESS")?.rsplit_once(':')?;
            // The relay leads this name to whichever pod runs.
            return Some(format!("http://quorate-backup-agent:{port}"));
        }
        let sidecars = self.pods.iter().flat_map(|pod| items(&pod.json["spec"]["initContainers"]));
        let mut variables = sidecars.flat_map(|sidecar| items(&sidecar["env"]));
        variables.find(|variable| variable["name"] == BACKUP_URL_VARIABLE)?["value"]
            .as_str()
            .map(str::to_owned)
    }

    /// The start of a command for this cluster, to be printed. It omits flags that hold secrets.
    pub fn command(&self, kubectl: &Kubectl) -> String {
        shell::join(&self.workload(kubectl).words())
    }

    pub fn workload(&self, kubectl: &Kubectl) -> Workload {
        let mut flags = kubectl.flags.clone();
        flags.retain(|flag| !flag.starts_with("--token="));
        let kind = if self.kind == "statefulset" { "sts" } else { &self.kind };
        Workload {
            backup_url: self.backup_url(),
            backup_failure: self.backup_agent.as_ref().and_then(Pod::failure).map(str::to_owned),
            ..Workload::new(flags, &self.namespace, kind, &self.name, self.is_chart())
        }
    }

    fn announce(&self, ui: &Ui) {
        ui.note(format!("Using {}/{} in namespace {}.", self.kind, self.name, self.namespace));
    }

    /// Whether `KIND/NAME` is the workload or one of its pods.
    fn is_named(&self, target: &str) -> bool {
        let (kind, name) = target.split_once('/').unwrap_or_default();
        let kind = kind.to_lowercase();
        let kind = match kind.trim_end_matches(".apps") {
            "po" | "pod" | "pods" => return self.pods.iter().any(|pod| pod.name == name),
            "sts" | "statefulsets" => "statefulset",
            "deploy" | "deployments" => "deployment",
            kind => kind,
        };
        self.kind == kind && self.name == name
    }
}

/// How the user selects the cluster, apart from its namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    pub all_namespaces: bool,
    /// A label selector that at least one of its pods matches.
    pub selector: Option<String>,
    /// `KIND/NAME`.
    pub target: Option<String>,
    /// For a command that needs a backup agent: if some clusters have one, the others do not count.
    pub prefers_agent: bool,
}

/// The clusters in a list of pods.
pub fn clusters(list: &Value) -> Vec<Cluster> {
    let mut groups: BTreeMap<_, Vec<Pod>> = BTreeMap::new();
    for pod in items(&list["items"]).filter_map(Pod::member) {
        groups.entry((pod.namespace().to_owned(), pod.workload())).or_default().push(pod);
    }
    let cluster = |((namespace, (kind, name)), pods): (_, Vec<Pod>)| {
        let agents = items(&list["items"]).filter_map(|json| Pod::backup_agent(json, &pods[0]));
        // A standby reports the active agent's problems too.
        let backup_agent = agents.min_by_key(|pod| {
            (!pod.is_reachable(), !pod.is_running(), !pod.is_ready(), pod.name.clone())
        });
        Cluster { namespace, kind, name, pods, backup_agent }
    };
    groups.into_iter().map(cluster).collect()
}

/// Selects exactly one cluster. If the context's namespace has none, all namespaces are searched.
/// Only a read-only command may use a cluster found that way, because it could be the control
/// plane's etcd.
pub async fn select(kubectl: &Kubectl, wanted: &Selection, is_read_only: bool) -> Result<Cluster> {
    let mut found = search(kubectl, wanted, wanted.all_namespaces).await;
    let mut is_elsewhere = false;
    let is_missing = found.as_ref().map_or_else(is_forbidden, Vec::is_empty);
    if is_missing && kubectl.namespace.is_none() && !wanted.all_namespaces {
        match search(kubectl, wanted, true).await {
            Err(error) if is_forbidden(&error) => {}
            everywhere => (found, is_elsewhere) = (everywhere, true),
        }
    }
    let found = found.map_err(|error| {
        if is_forbidden(&error) { error.hint("pass etcd's namespace with -n") } else { error }
    })?;
    match &found[..] {
        [] => Err(not_found(kubectl, wanted, is_elsewhere || wanted.all_namespaces)),
        [only] if !is_elsewhere => Ok(only.clone()),
        [only] if is_read_only => {
            only.announce(&kubectl.ui);
            Ok(only.clone())
        }
        [_] => Err(choices("the only etcd cluster is in another namespace", &found, kubectl)),
        _ => Err(choices(&format!("found {} etcd clusters", found.len()), &found, kubectl)),
    }
}

/// The etcd of the Kubernetes cluster itself, if it runs in pods and the user has selected no other.
pub async fn control_plane(kubectl: &Kubectl, wanted: &Selection) -> Option<Cluster> {
    if kubectl.namespace.is_some() || *wanted != Selection::default() {
        return None;
    }
    let found = search(&kubectl.in_namespace("kube-system"), wanted, false).await.ok()?;
    found
        .into_iter()
        .find(|cluster| cluster.kind == "static")
        .inspect(|cluster| cluster.announce(&kubectl.ui))
}

async fn search(kubectl: &Kubectl, wanted: &Selection, everywhere: bool) -> Result<Vec<Cluster>> {
    let list = async |filter: &[&str]| {
        let scope: &[&str] = if everywhere { &["pods", "--all-namespaces"] } else { &["pods"] };
        let pods = kubectl.get_with_login(&[scope, filter].concat()).await;
        pods.map(|pods| clusters(&pods)).map_err(|error| error.context("cannot list pods"))
    };
    let mut found = list(&[]).await?;
    if let Some(selector) = &wanted.selector {
        let matching = list(&["--selector", selector]).await?;
        found.retain(|cluster| matching.contains(cluster));
    }
    found.retain(|cluster| wanted.target.as_ref().is_none_or(|target| cluster.is_named(target)));
    if wanted.prefers_agent && found.iter().any(|cluster| cluster.backup_agent.is_some()) {
        found.retain(|cluster| cluster.backup_agent.is_some());
    }
    Ok(found)
}

/// A cluster stays the same while its pods change.
impl PartialEq for Cluster {
    fn eq(&self, other: &Self) -> bool {
        (&self.namespace, &self.kind, &self.name) == (&other.namespace, &other.kind, &other.name)
    }
}

fn not_found(kubectl: &Kubectl, wanted: &Selection, everywhere: bool) -> Error {
    let filter = wanted.target.as_ref().or(wanted.selector.as_ref());
    let matching = filter.map(|filter| format!(" for {filter}")).unwrap_or_default();
    let place = match &kubectl.namespace {
        _ if everywhere => "any namespace".to_owned(),
        Some(namespace) => format!("namespace {namespace}"),
        None => "the context's namespace".to_owned(),
    };
    Error::failed(format!("found no etcd pods{matching} in {place}")).hint(match filter {
        Some(filter) => format!("omit {filter} to search all pods"),
        None if everywhere => "k3s, Talos and managed control planes run no etcd pod".to_owned(),
        None => "pass etcd's namespace with -n, or search all namespaces with -A".to_owned(),
    })
}

fn choices(problem: &str, clusters: &[Cluster], kubectl: &Kubectl) -> Error {
    let width = clusters.iter().map(|cluster| cluster.command(kubectl).len()).max().unwrap_or(0);
    let rows = clusters.iter().map(|cluster| {
        let ready = cluster.pods.iter().filter(|pod| pod.is_ready()).count();
        format!("\n  {:width$}  # {ready}/{} ready", cluster.command(kubectl), cluster.pods.len())
    });
    Error::failed(problem).hint(format!("start your command with:{}", String::from_iter(rows)))
}

/// Says how this kind of cluster gets an agent.
pub fn no_agent(kubectl: &Kubectl, cluster: &Cluster) -> Error {
    let start = cluster.command(kubectl);
    let hint = if cluster.is_chart() {
        "set backup.store with `helm upgrade`: see helm.md in the manual".to_owned()
    } else if cluster.is_kubeadm() {
        format!("`{start} backup setup` schedules backups")
    } else if cluster.kind == "static" {
        "run `sudo quorate backup setup` on each etcd node".to_owned()
    } else {
        format!(
            "`{start} snapshot save FILE` saves a snapshot. For scheduled backups, run `quorate backup setup` on a host that reaches etcd"
        )
    };
    Error::failed(format!("{}/{} has no backup agent in a pod", cluster.kind, cluster.name))
        .hint(hint)
}
