//! Recognises a pod that runs an etcd or Quorate member, or its backup agent.

use quorate_advice::{QUORATE, SESSION_DIR_PREFIX};
use serde_json::{Value, json};

use crate::kubectl::{items, text};

const SERVERS: [&str; 2] = ["etcd", "quorate-server"];

#[derive(Clone, Debug)]
pub struct Pod {
    pub name: String,
    /// As `kubectl get` prints it.
    pub json: Value,
    /// The index of the main container.
    container: usize,
}

impl Pod {
    /// `None` unless the pod runs a member. Clients, proxies and backup jobs use the same images.
    pub fn member(json: &Value) -> Option<Self> {
        let container = items(&json["spec"]["containers"]).position(runs_server)?;
        let name = text(&json["metadata"]["name"]).to_owned();
        let pod = Self { name, json: json.clone(), container };
        (pod.owner()["kind"] != "Job").then_some(pod)
    }

    /// `None` unless the pod runs the backup agent of `member`'s cluster: the DaemonSet's for static pods, or the release's.
    pub fn backup_agent(json: &Value, member: &Self) -> Option<Self> {
        let label = |name: &str| json["metadata"]["labels"][name].as_str();
        let release = ["app.kubernetes.io/name", "app.kubernetes.io/instance"];
        let is_agent = if member.owner()["kind"] == "Node" {
            label("app.kubernetes.io/name") == Some("quorate-backup-agent")
        } else {
            label("app.kubernetes.io/component") == Some("backup")
                && release.iter().all(|name| label(name) == member.label(name))
        };
        (is_agent && json["metadata"]["namespace"] == member.namespace())
            .then(|| Self::of_template(json))
    }

    /// A pod, or a workload's template of one, whose first container is the main one.
    pub fn of_template(json: &Value) -> Self {
        Self { name: text(&json["metadata"]["name"]).to_owned(), json: json.clone(), container: 0 }
    }

    /// Whether its main container runs, and is not about to go. The status of a container on a lost node stays as it was.
    pub fn is_reachable(&self) -> bool {
        let mut conditions = items(&self.json["status"]["conditions"]);
        let is_unready = conditions
            .any(|condition| condition["type"] == "Ready" && condition["status"] == "False");
        let mut statuses = items(&self.json["status"]["containerStatuses"]);
        let is_node_lost = is_unready && statuses.all(|status| status["ready"] == true);
        self.is_running() && !is_node_lost && self.json["metadata"]["deletionTimestamp"].is_null()
    }

    pub fn is_kubeadms(&self) -> bool {
        self.json["metadata"]["annotations"]["kubeadm.kubernetes.io/etcd.advertise-client-urls"]
            .is_string()
    }

    pub fn namespace(&self) -> &str {
        text(&self.json["metadata"]["namespace"])
    }

    pub fn label(&self, name: &str) -> Option<&str> {
        self.json["metadata"]["labels"][name].as_str()
    }

    pub fn container(&self) -> &Value {
        &self.json["spec"]["containers"][self.container]
    }

    /// Whether the main container runs.
    pub fn is_running(&self) -> bool {
        self.status()["state"]["running"].is_object()
    }

    /// Kubernetes' reason, such as `CrashLoopBackOff`, if the main container has failed to start or has exited.
    pub fn failure(&self) -> Option<&str> {
        let state = &self.status()["state"];
        let reason = state["waiting"]["reason"].as_str().or(state["terminated"]["reason"].as_str());
        reason.filter(|reason| {
            !matches!(*reason, "PodInitializing" | "ContainerCreating" | "Completed")
        })
    }

    pub fn is_ready(&self) -> bool {
        self.status()["ready"] == true
    }

    pub fn ip(&self) -> Option<&str> {
        self.json["status"]["podIP"].as_str()
    }

    pub fn node(&self) -> &str {
        text(&self.json["spec"]["nodeName"])
    }

    pub fn hostname(&self) -> &str {
        let spec = &self.json["spec"];
        let field = if spec["hostNetwork"] == true { "nodeName" } else { "hostname" };
        spec[field].as_str().unwrap_or(&self.name)
    }

    /// The name under the headless Service, without the cluster's domain.
    pub fn dns_name(&self) -> Option<String> {
        let spec = &self.json["spec"];
        let (host, service) = spec["hostname"].as_str().zip(spec["subdomain"].as_str())?;
        Some(format!("{host}.{service}.{}.svc", self.namespace()))
    }

    /// The lower-case kind and the name of what the pods of one cluster have in common.
    pub fn workload(&self) -> (String, String) {
        let owner = text(&self.owner()["name"]);
        let (kind, name) = match (text(&self.owner()["kind"]), self.label("pod-template-hash")) {
            ("", _) => ("pod", self.name.as_str()),
            // The kubelet appends the node's name to that of a static pod.
            ("Node", _) => ("static", without_suffix(&self.name, owner)),
            ("ReplicaSet", Some(hash)) => ("deployment", without_suffix(owner, hash)),
            (kind, _) => (kind, owner),
        };
        (kind.to_lowercase(), name.to_owned())
    }

    fn owner(&self) -> &Value {
        &self.json["metadata"]["ownerReferences"][0]
    }

    fn status(&self) -> &Value {
        let mut statuses = items(&self.json["status"]["containerStatuses"]);
        statuses.find(|status| status["name"] == self.container()["name"]).unwrap_or(&Value::Null)
    }
}

fn without_suffix<'a>(name: &'a str, suffix: &str) -> &'a str {
    name.strip_suffix(&format!("-{suffix}")).unwrap_or(name)
}

/// Keeps a container of our image running, although that has no `sleep`: a session waits for its input. The container needs
/// `stdin: true`.
pub fn idle_command() -> Value {
    json!([QUORATE, "backup", "pod", "session", format!("{SESSION_DIR_PREFIX}idle")])
}

/// The `command` and `args` of a container or probe.
pub fn command_line(container: &Value) -> impl Iterator<Item = &str> {
    items(&container["command"]).chain(items(&container["args"])).map(text)
}

/// Guesses from the command, image, ports and variables whether a container runs a member. The
/// image alone is enough only if the container keeps the image's entry point.
fn runs_server(container: &Value) -> bool {
    let is_server = |path: &str| path.rsplit('/').next().is_some_and(|end| SERVERS.contains(&end));
    let words = Vec::from_iter(command_line(container).flat_map(str::split_whitespace));
    let mut after_server = words.windows(2).filter(|pair| is_server(pair[0]));
    if after_server.any(|pair| matches!(pair[1], "grpc-proxy" | "gateway")) {
        return false;
    }
    let image = text(&container["image"]).rsplit('/').next().unwrap_or_default();
    let has_image = image.split([':', '@']).next().is_some_and(is_server);
    let has_port = items(&container["ports"]).any(|port| port["containerPort"] == 2379);
    let listens = words.iter().any(|word| word.contains("-listen-client-urls"))
        || items(&container["env"]).any(|variable| variable["name"] == "ETCD_LISTEN_CLIENT_URLS");
    match words.first().filter(|word| !word.starts_with('-')) {
        None => has_image || listens,
        Some(program) => is_server(program) || listens || (has_image && has_port),
    }
}
