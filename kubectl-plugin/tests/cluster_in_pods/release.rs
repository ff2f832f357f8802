//! A release of the chart, named `db`, in a separate namespace.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use quorate_client::{Config, Credentials, Tls};
use serde_json::{Value, json};
use testbed::{output, repository, wait_for};

use crate::{Namespace, Node, Server, argo_cd};

pub fn chart() -> PathBuf {
    repository().join("packaging/helm/quorate")
}

/// The release with chart 0.1.0, whose templates generate the Secrets. Later charts leave that to a hook.
pub const FIRST_CHART: &str = "70fe3ee6";

pub fn released_chart(commit: &str) -> PathBuf {
    repository().join("testing/released").join(commit).join("chart")
}

/// What applies the chart.
#[derive(Clone, Copy, Debug)]
pub enum Tool {
    Helm,
    ArgoCd,
}

/// The data of the chart's Secrets, by their names.
pub type Secrets = BTreeMap<String, Value>;

/// Its pods are deleted on drop. Without [`Release::finish`], its state is printed first.
pub struct Release<'a> {
    pub namespace: Namespace<'a>,
    pub values: Value,
    pub tool: Tool,
    pub chart: PathBuf,
    has_passed: bool,
}

impl<'a> Release<'a> {
    /// Installs the chart in a new namespace, and waits until all members vote.
    pub fn install(node: &'a Node, namespace: &str, server: Server, values: Value) -> Result<Self> {
        let mut release = Self::prepare(node, namespace, server)?;
        release.roll_out(values)?;
        Ok(release)
    }

    /// Creates the namespace. The first [`Release::upgrade`] installs the chart.
    pub fn prepare(node: &'a Node, namespace: &str, server: Server) -> Result<Self> {
        // Requests are also CPU weights. With the defaults, few members would fit on two cores, and
        // the unoptimised agent would starve.
        let mut values = json!({
            "image": image_values(Server::Quorate),
            "resources": {"requests": {"cpu": "20m", "memory": "64Mi"}},
            "agentResources": {"requests": {"cpu": "40m"}},
        });
        if server != Server::Quorate {
            merge(&mut values, json!({"server": "etcd", "etcd": {"image": image_values(server)}}));
        }
        let namespace = node.namespace(namespace)?;
        namespace.kubectl(
            "create secret generic s3 \
             --from-literal s3-access-key-id=id --from-literal s3-secret-access-key=secret",
        )?;
        Ok(Self { namespace, values, tool: Tool::Helm, chart: chart(), has_passed: false })
    }

    /// Installs or upgrades the release with these changes to the values. It does not wait for pods.
    pub fn upgrade(&mut self, changes: Value) -> Result<()> {
        let mut values = self.values.clone();
        merge(&mut values, changes);
        fs::write(self.namespace.dir.join("values.json"), values.to_string())?;
        match self.tool {
            Tool::Helm => {
                let mut helm = self.namespace.command("helm");
                helm.args(["upgrade", "--install", "--values", "values.json", "db"]);
                output(helm.arg(&self.chart))?;
            }
            Tool::ArgoCd => argo_cd::sync(&self.namespace, &self.chart)?,
        }
        self.values = values;
        Ok(())
    }

    /// Upgrades the release, and waits until all members vote.
    pub fn roll_out(&mut self, changes: Value) -> Result<()> {
        self.upgrade(changes)?;
        self.wait_until_whole()
    }

    /// Undoes the last upgrade, before which the release had these values.
    pub fn roll_back(&mut self, values: Value) -> Result<()> {
        self.values = values;
        match self.tool {
            Tool::Helm => self.namespace.helm("rollback db").map(drop),
            Tool::ArgoCd => self.upgrade(json!({})),
        }
    }

    pub fn uninstall(&self) -> Result<()> {
        match self.tool {
            Tool::Helm => _ = self.namespace.helm("uninstall db")?,
            Tool::ArgoCd => argo_cd::delete_application(&self.namespace)?,
        }
        wait_for("the pods to be deleted", || {
            ensure!(self.pods()?.is_empty(), "some pods remain");
            Ok(())
        })
    }

    pub fn finish(mut self) {
        self.has_passed = true;
    }

    pub fn size(&self) -> usize {
        self.values["replicaCount"].as_u64().map_or(3, |count| count as usize)
    }

    /// The members' pods.
    pub fn pods(&self) -> Result<Vec<Value>> {
        self.namespace.list("pods?labelSelector=app.kubernetes.io/component=member")
    }

    /// In the order of the pods' ordinals.
    pub fn pod_uids(&self) -> Result<Vec<Value>> {
        Ok(self.pods()?.into_iter().map(|mut pod| pod["metadata"]["uid"].take()).collect())
    }

    pub fn secrets(&self) -> Result<Secrets> {
        let mut secrets = Secrets::new();
        for mut secret in self.namespace.list("secrets")? {
            let name = secret["metadata"]["name"].as_str().context("no name")?.to_owned();
            secrets.extend(name.starts_with("db-").then(|| (name, secret["data"].take())));
        }
        Ok(secrets)
    }

    /// The names of those that are gone, or have other data now.
    pub fn changed_secrets(&self, before: &Secrets) -> Result<Vec<String>> {
        let now = self.secrets()?;
        Ok(before.keys().filter(|name| now.get(*name) != before.get(*name)).cloned().collect())
    }

    pub fn pod_address(&self, pod: usize) -> Result<String> {
        self.namespace.field(&format!("pods/db-{pod}"), "/status/podIP")
    }

    pub fn volume(&self, pod: usize) -> Result<String> {
        self.namespace.field(&format!("persistentvolumeclaims/data-db-{pod}"), "/spec/volumeName")
    }

    /// How an application connects to the client Service.
    pub fn service_config(&self) -> Result<Config> {
        let address = self.namespace.field("services/db", "/spec/clusterIP")?;
        self.config(&address, "db")
    }

    pub fn pod_config(&self, pod: usize) -> Result<Config> {
        self.config(&self.pod_address(pod)?, &format!("db-{pod}.db-headless"))
    }

    /// The test cannot resolve `host`, but verifies that the certificate is valid for it.
    fn config(&self, address: &str, host: &str) -> Result<Config> {
        let has_tls = self.values["tls"]["enabled"] != false;
        let scheme = if has_tls { "https" } else { "http" };
        let mut config = Config::new([format!("{scheme}://{address}:2379")]);
        if has_tls {
            let dir = self.client_files()?;
            let [ca, cert, key] = TLS_FILES.map(|file| Some(dir.join(file)));
            let server_name = Some(format!("{host}.{}.svc.cluster.local", self.namespace.name));
            config.tls = Some(Tls { ca, cert, key, server_name, skip_verify: false });
        }
        if self.values["auth"]["enabled"] == true {
            let secret = self.values["auth"]["existingSecret"].as_str().unwrap_or("db-root");
            let key = self.values["auth"]["existingSecretPasswordKey"].as_str();
            let password = self.namespace.secret(secret, key.unwrap_or("password"))?;
            config.credentials = Some(Credentials::Password { user: "root".to_owned(), password });
        }
        Ok(config)
    }

    /// Copies the clients' Secret to a directory. Each version gets a new one, because the load
    /// may be reading the previous one.
    pub fn client_files(&self) -> Result<PathBuf> {
        let secret = self.values["tls"]["existingSecret"].as_str().unwrap_or("db-client-tls");
        let version =
            self.namespace.field(&format!("secrets/{secret}"), "/metadata/resourceVersion")?;
        let dir = self.namespace.dir.join(format!("tls-{version}"));
        fs::create_dir_all(&dir)?;
        for file in TLS_FILES.iter().filter(|file| !dir.join(file).exists()) {
            fs::write(dir.join(file), self.namespace.secret(secret, file)?).context(*file)?;
        }
        Ok(dir)
    }
}

const TLS_FILES: [&str; 3] = ["ca.crt", "tls.crt", "tls.key"];

impl Drop for Release<'_> {
    fn drop(&mut self) {
        if !self.has_passed {
            self.namespace.print_state();
        }
        // This only frees the node for other cases.
        self.namespace.kubectl("delete statefulsets,deployments --all --wait=false").ok();
    }
}

/// The value of `backup` for a store on the node's S3 server.
pub fn backup_values(node: &Node, prefix: &str) -> Value {
    json!({
        "store": format!("s3://backups/{prefix}"),
        "existingSecret": "s3",
        "env": {
            "QUORATE_BACKUP_S3_ENDPOINT": node.s3_endpoint(),
            "QUORATE_BACKUP_S3_REGION": "us-east-1",
            "AWS_EC2_METADATA_DISABLED": "true",
            // These cases rely on the state at the last full backup. Those with a store on a volume have deltas.
            "QUORATE_BACKUP_DELTA_EVERY": "off",
        },
    })
}

pub fn image_values(server: Server) -> Value {
    let (repository, tag) = server.image().split_once(':').expect("the image has a tag");
    json!({"repository": repository, "tag": tag})
}

pub fn merge(values: &mut Value, changes: Value) {
    match changes {
        Value::Object(changes) => {
            changes.into_iter().for_each(|(key, change)| merge(&mut values[key], change))
        }
        value => *values = value,
    }
}
