//! An API server on a single etcd member, and an agent with a store for it.

use std::fs;

use serde_json::Value;
use tempfile::TempDir;
use testbed::{ApiServer, Process, kubernetes, wait_for};

use crate::support::{Agent, Cluster, RunOutput, temp_dir, text};

pub struct ControlPlane {
    pub api: ApiServer,
    /// Has only the store's flags.
    pub store: Agent,
    pub agent: Agent,
    pub etcd: Cluster,
    directory: TempDir,
}

impl ControlPlane {
    /// `encryption` is the content of the encryption configuration, which is saved as `encryption.yaml`.
    pub async fn start(version: &str, flags: &[&str], encryption: Option<&str>) -> Self {
        let (etcd, directory) = (Cluster::start(version, 1).await, temp_dir());
        let mut flags = Vec::from_iter(flags.iter().map(|flag| (*flag).to_owned()));
        flags.push(format!("--etcd-servers={}", etcd.endpoints()));
        if let Some(content) = encryption {
            let path = directory.path().join("encryption.yaml");
            fs::write(&path, content).expect("a file");
            flags.push(format!("--encryption-provider-config={}", path.display()));
        }
        let api = ApiServer::start(&directory.path().join("api"), &flags).expect("an API server");
        let store = Agent::with_directory(&directory.path().join("store"));
        let agent = store.at(&etcd);
        Self { api, store, agent, etcd, directory }
    }

    /// Restarts the API server with another encryption configuration.
    pub fn encrypt_with(&mut self, encryption: &str) {
        fs::write(self.path("encryption.yaml"), encryption).expect("a file");
        self.api.process.kill().and_then(|()| self.api.process.start()).expect("a restart");
        self.api.kubeconfig.wait_ready().expect("a ready API server");
    }

    pub fn start_controllers(&self) -> Process {
        self.start_manager("controllers", &["--leader-elect=false", "--kube-api-qps=200"])
    }

    /// A controller manager that only deletes, and that keeps its leader lease on an overloaded host.
    pub fn start_candidate(&self, name: &str) -> Process {
        let flags = [
            "--controllers=garbagecollector,namespace,pvc-protection",
            "--leader-elect-lease-duration=300s",
            "--leader-elect-renew-deadline=200s",
            "--kube-api-qps=200",
        ];
        self.start_manager(name, &flags)
    }

    fn start_manager(&self, name: &str, flags: &[&str]) -> Process {
        let mut arguments = vec![
            format!("--kubeconfig={}", self.api.kubeconfig.path.display()),
            "--secure-port=0".into(),
        ];
        arguments.extend(flags.iter().map(|flag| (*flag).to_owned()));
        let program = kubernetes("kube-controller-manager");
        let mut process = Process::new(name, self.directory.path(), &program, &arguments);
        process.start().expect("a controller manager");
        process
    }

    /// Creates a ConfigMap whose owner does not exist. Once the garbage collector deletes it, the collector has also seen
    /// all earlier ConfigMaps.
    pub fn wait_for_garbage_collector(&self) {
        let owner = "{apiVersion: example.com/v1, kind: Widget, name: a, uid: a}";
        self.apply(&format!(
        "apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: orphan, ownerReferences: [{owner}]}}"
    ));
        self.kubectl("wait --for=delete configmap/orphan --timeout=120s");
    }

    pub fn path(&self, name: &str) -> String {
        text(&self.directory.path().join(name)).to_owned()
    }

    /// Runs a command line of the agent, which is split at spaces.
    pub async fn run(&self, line: &str) -> RunOutput {
        self.agent.run(&Vec::from_iter(line.split(' '))).await
    }

    pub fn try_kubectl(&self, line: &str) -> anyhow::Result<String> {
        self.api.kubeconfig.kubectl(&Vec::from_iter(line.split(' ')))
    }

    pub fn kubectl(&self, line: &str) -> String {
        self.try_kubectl(line).expect("kubectl succeeds")
    }

    /// The objects that `kubectl get` returns for these arguments.
    pub fn list(&self, arguments: &str) -> Vec<Value> {
        let text = self.kubectl(&format!("get {arguments} --output=json"));
        let mut list: Value = serde_json::from_str(&text).expect("JSON");
        serde_json::from_value(list["items"].take()).expect("a list")
    }

    pub fn apply(&self, manifests: &str) {
        let path = self.path("manifests.yaml");
        fs::write(&path, manifests).expect("a file");
        self.kubectl(&format!("apply --filename={path}"));
    }

    /// Creates the custom resource Widget, and the namespace `shop` with typical objects.
    pub fn create_shop(&self) {
        self.define_widgets();
        self.apply(include_str!("shop.yaml"));
    }

    pub fn define_widgets(&self) {
        self.apply(include_str!("widgets.yaml"));
        wait_for("Widgets to be served", || self.try_kubectl("get widgets")).expect("Widgets");
    }
}
