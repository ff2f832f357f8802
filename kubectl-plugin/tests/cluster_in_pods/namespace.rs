//! A Kubernetes namespace, used as from a laptop.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};
use testbed::{Kubeconfig, kubernetes_dir, output};

use crate::node::Node;

/// Enough for five members and several lost volumes.
const VOLUMES: usize = 14;

/// A namespace that enforces the restricted Pod Security level.
pub struct Namespace<'a> {
    pub node: &'a Node,
    pub name: String,
    /// The home and working directory of commands.
    pub dir: PathBuf,
}

impl<'a> Namespace<'a> {
    pub fn create(node: &'a Node, name: &str) -> Result<Self> {
        let dir = node.lab.dir().join("namespaces").join(name);
        fs::create_dir_all(&dir)?;
        let kubeconfig = Kubeconfig { path: dir.join("kubeconfig") };
        fs::copy(node.lab.kubeconfig().path, &kubeconfig.path)?;
        kubeconfig.kubectl(&["config", "set-context", "--current", "--namespace", name])?;
        let namespace = Self { node, name: name.to_owned(), dir };
        let labels = json!({"pod-security.kubernetes.io/enforce": "restricted"});
        let metadata = json!({"name": name, "labels": labels});
        namespace.apply(
            &json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}).to_string(),
        )?;
        node.lab.add_volumes(VOLUMES)?;
        Ok(namespace)
    }

    /// A command that finds kubectl, Helm and the workspace's binaries, and uses this namespace.
    pub fn command(&self, program: &str) -> Command {
        let path =
            format!("{}:{}:/usr/bin", self.node.programs.display(), kubernetes_dir().display());
        let mut command = Command::new(program);
        command.env_clear().env("PATH", path).env("HOME", &self.dir).current_dir(&self.dir);
        command.env("KUBECONFIG", self.dir.join("kubeconfig"));
        command
    }

    pub fn kubectl(&self, arguments: &str) -> Result<String> {
        output(self.command("kubectl").args(arguments.split_whitespace()))
    }

    pub fn helm(&self, arguments: &str) -> Result<String> {
        output(self.command("helm").args(arguments.split_whitespace()))
    }

    pub fn apply(&self, manifest: &str) -> Result<()> {
        fs::write(self.dir.join("manifest.yaml"), manifest)?;
        self.kubectl("apply --validate=false --filename manifest.yaml").map(drop)
    }

    /// Reads an object or a list of the core API, such as `pods/db-0`.
    pub fn get(&self, path: &str) -> Result<Value> {
        self.node.get(&format!("/api/v1/namespaces/{}/{path}", self.name))
    }

    pub fn list(&self, path: &str) -> Result<Vec<Value>> {
        Ok(serde_json::from_value(self.get(path)?["items"].take())?)
    }

    /// The text at a JSON pointer in an object.
    pub fn field(&self, path: &str, pointer: &str) -> Result<String> {
        let object = self.get(path)?;
        let text = object.pointer(pointer).and_then(Value::as_str);
        Ok(text.with_context(|| format!("{path} has no {pointer}"))?.to_owned())
    }

    pub fn secret(&self, name: &str, key: &str) -> Result<String> {
        let encoded = self.field(&format!("secrets/{name}"), &format!("/data/{key}"))?;
        Ok(String::from_utf8(BASE64_STANDARD.decode(encoded)?)?)
    }

    /// Prints the pods, the last events and the end of each log.
    pub fn print_state(&self) {
        let name = &self.name;
        let script = format!(
            "shopt -s nullglob; kubectl --namespace {name} get pods,pvc --output wide
             kubectl --namespace {name} events | tail --lines 40
             tail --lines 25 /dev/null /var/log/pods/{name}_*/*/*.log | cut -c -500"
        );
        let state = self.node.host().run(&script).unwrap_or_else(|error| format!("{error:#}"));
        println!("== state of {name}\n{state}");
    }
}
