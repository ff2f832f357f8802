//! The agent's Secret and DaemonSet. Installed ones are edited, so that the operator's own changes stay.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use base64::prelude::{BASE64_STANDARD, Engine};
use quorate_context::{Error, Result};
use quorate_host::installation::SetupAnswers;
use serde_json::{Value, json};

use super::drill_server;
use crate::credentials::tls_paths;
use crate::discovery::Cluster;
use crate::kubectl::{Kubectl, items, text};
use crate::pod::Pod;
use crate::settings::Settings;
use crate::volumes::{Object, Objects, Source, source};

pub const NAME: &str = "quorate-backup-agent";
const DAEMON_SET: &str = include_str!("../../../packaging/kubernetes/backup-agent.yaml");
const INCLUDE: &str = "QUORATE_BACKUP_INCLUDE";
/// Starts the names of the volumes for `--include`.
const INCLUDED_VOLUME: &str = "included-";

/// Not `Debug`, because the Secret has the keys.
#[derive(Clone)]
pub struct Manifests {
    pub secret: Value,
    pub daemon_set: Value,
    /// Whether the cluster has the Secret, and the DaemonSet.
    pub are_installed: [bool; 2],
    member: Pod,
}

impl Manifests {
    /// A dry run needs no permission to read Secrets.
    pub async fn read(kubectl: &Kubectl, cluster: &Cluster, is_dry_run: bool) -> Result<Self> {
        let get = async |kind: &str| {
            let found = kubectl.get(&[kind, NAME, "--ignore-not-found"]).await;
            found.map_err(|error| error.context(format!("cannot read {kind}/{NAME}")))
        };
        let mut secret = if is_dry_run { Value::Null } else { get("secret").await? };
        let mut daemon_set = get("daemonset").await?;
        let are_installed = [!secret.is_null(), !daemon_set.is_null()];
        if secret.is_null() {
            let metadata = json!({"name": NAME, "labels": {"app.kubernetes.io/name": NAME}});
            secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata});
        }
        if daemon_set.is_null() {
            daemon_set = new_daemon_set(&cluster.pods[0]);
        }
        Ok(Self {
            secret: without_state(secret),
            daemon_set: without_state(daemon_set),
            are_installed,
            member: cluster.pods[0].clone(),
        })
    }

    fn pod_spec(&mut self) -> &mut Value {
        &mut self.daemon_set["spec"]["template"]["spec"]
    }

    fn container(&mut self) -> &mut Value {
        &mut self.pod_spec()["containers"][0]
    }

    pub fn image(&self) -> &str {
        text(&self.daemon_set["spec"]["template"]["spec"]["containers"][0]["image"])
    }

    pub fn set_image(&mut self, image: &str) {
        self.container()["image"] = image.into();
    }

    /// The agent's variables, including those from a ConfigMap.
    pub async fn variables(&self, kubectl: &Kubectl) -> Result<BTreeMap<String, String>> {
        let pod = Pod::of_template(&self.daemon_set["spec"]["template"]);
        let objects = Objects::with_settings(kubectl, std::slice::from_ref(&pod)).await;
        let imported =
            items(&pod.container()["envFrom"]).filter_map(|from| Object::referenced(from, "Ref"));
        let mut required = imported.filter(|(_, reference)| reference["optional"] != true);
        // Without its settings, the defaults would replace the operator's retention.
        if let Some(error) = required.find_map(|(object, _)| objects.failure(&object)) {
            return Err(error);
        }
        Ok(Settings::of(&pod, &objects).into_variables())
    }

    pub fn apply_answers(&mut self, answers: &SetupAnswers) {
        for (name, value) in &answers.variables {
            self.set_variable(name, value.as_deref());
        }
        for (key, value) in &answers.secrets {
            self.secret["data"][key] =
                value.as_ref().map(|text| BASE64_STANDARD.encode(text)).into();
        }
        if let Some(data) = self.secret["data"].as_object_mut() {
            data.retain(|_, value| !value.is_null());
        }
        if answers.variables.contains_key(INCLUDE) {
            self.mount(&answers.included);
        }
        if answers.drills {
            drill_server::add(&mut self.daemon_set["spec"]["template"], &self.member);
        } else {
            self.remove_drill_server();
        }
    }

    pub fn remove_drill_server(&mut self) {
        drill_server::remove(&mut self.daemon_set["spec"]["template"]);
    }

    pub fn set_included(&mut self, paths: &[&str]) {
        self.set_variable(INCLUDE, Some(&paths.join(",")));
    }

    fn set_variable(&mut self, name: &str, value: Option<&str>) {
        let container = self.container();
        // Only an empty value overrides one from a ConfigMap.
        let value = value.or(container.get("envFrom").map(|_| ""));
        // Kubernetes expands $(NAME), and turns $$ into $.
        let mut new = value.map(|value| json!({"name": name, "value": value.replace('$', "$$")}));
        let old = items(&container["env"]).cloned();
        let kept =
            old.filter_map(
                |variable| if variable["name"] == name { new.take() } else { Some(variable) },
            );
        let kept = Vec::from_iter(kept);
        container["env"] = kept.into_iter().chain(new).collect();
    }

    /// Mounts the files' directories under their own paths, so that a recovery puts the files back there. A volume for a
    /// single file would keep the pod from starting on a node that lacks it.
    fn mount(&mut self, files: &[PathBuf]) {
        let parents = BTreeSet::from_iter(files.iter().filter_map(|file| file.parent()));
        let is_outermost =
            |dir: &&&Path| !dir.ancestors().skip(1).any(|outer| parents.contains(outer));
        let is_other = |entry: &&Value| !text(&entry["name"]).starts_with(INCLUDED_VOLUME);
        let mut volumes =
            Vec::from_iter(items(&self.pod_spec()["volumes"]).filter(is_other).cloned());
        let mut mounts =
            Vec::from_iter(items(&self.container()["volumeMounts"]).filter(is_other).cloned());
        for (index, path) in parents.iter().filter(is_outermost).enumerate() {
            let name = format!("{INCLUDED_VOLUME}{index}");
            volumes.push(json!({"name": name, "hostPath": {"path": path, "type": "Directory"}}));
            mounts.push(json!({"name": name, "mountPath": path, "readOnly": true}));
        }
        self.pod_spec()["volumes"] = volumes.into();
        self.container()["volumeMounts"] = mounts.into();
    }

    /// The keys that the Secret has, or that the agent expects in it.
    pub fn secret_keys(&self) -> Vec<&str> {
        let variables = items(&self.daemon_set["spec"]["template"]["spec"]["containers"][0]["env"]);
        let expected =
            variables.filter_map(|variable| text(&variable["value"]).strip_prefix("/etc/quorate/"));
        let present = self.secret["data"].as_object().into_iter().flatten();
        Vec::from_iter(BTreeSet::from_iter(expected.chain(present.map(|(key, _)| key.as_str()))))
    }

    /// The Secret is only a comment, because applying one without its keys would erase them.
    pub fn yaml(&self) -> Result<String> {
        let namespace = text(&self.daemon_set["metadata"]["namespace"]);
        let files = self.secret_keys().into_iter().map(|key| format!(" --from-file={key}"));
        let create = format!(
            "kubectl -n {namespace} create secret generic {NAME}{}",
            String::from_iter(files)
        );
        let yaml = serde_yaml_ng::to_string(&self.daemon_set)
            .map_err(|error| Error::failed(error.to_string()))?;
        Ok(format!("# The DaemonSet needs this Secret:\n#   {create}\n{yaml}"))
    }

    /// Does not use `kubectl apply`, which would copy the keys into an annotation.
    pub async fn write(&mut self, kubectl: &Kubectl) -> Result<()> {
        let [for_secret, for_daemon_set] =
            self.are_installed.map(|exists| if exists { "replace" } else { "create" });
        let secret = kubectl.send(for_secret, &self.secret).await?;
        // This restarts the pods with a new key, instead of waiting until the kubelet updates their files.
        let annotations = &mut self.daemon_set["spec"]["template"]["metadata"]["annotations"];
        annotations["quorate/secret-version"] = secret["metadata"]["resourceVersion"].clone();
        kubectl.send(for_daemon_set, &self.daemon_set).await.map(drop)
    }
}

/// The shipped manifest, with this cluster's paths. Its settings need no ConfigMap.
fn new_daemon_set(member: &Pod) -> Value {
    let mut daemon_set: Value = serde_yaml_ng::from_str(DAEMON_SET).expect("the manifest is valid");
    daemon_set["metadata"]["namespace"] = member.namespace().into();
    let spec = &mut daemon_set["spec"]["template"]["spec"];
    if let Some(container) = spec["containers"][0].as_object_mut() {
        container.remove("envFrom");
    }
    for (flag, path) in tls_paths(member, &Settings::of(member, &Objects::default())) {
        let name = format!("etcd-{}", flag.replace("cacert", "ca"));
        let mut volumes = spec["volumes"].as_array_mut().into_iter().flatten();
        if let (Some(volume), Source::Host(path)) =
            (volumes.find(|volume| volume["name"] == name), source(member, &path))
        {
            volume["hostPath"]["path"] = path.into();
        }
    }
    daemon_set
}

/// Removes what the API server has added.
fn without_state(mut object: Value) -> Value {
    if let Some(metadata) = object["metadata"].as_object_mut() {
        let generated =
            ["creationTimestamp", "generation", "managedFields", "resourceVersion", "uid"];
        metadata.retain(|name, _| !generated.contains(&name.as_str()));
    }
    if let Some(fields) = object.as_object_mut() {
        fields.remove("status");
    }
    object
}
