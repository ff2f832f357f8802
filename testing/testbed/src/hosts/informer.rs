//! A real client-go informer, to check that Kubernetes controllers notice a recovery.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Result, ensure};

use super::lab::Lab;
use crate::{Client, Kubeconfig, Process, wait_for};

/// Makes the names of log files and ConfigMaps unique.
static NEXT_ID: AtomicU32 = AtomicU32::new(0);

/// An informer on the ConfigMaps of the default namespace. It runs outside the hosts, and is killed on drop.
pub struct Informer {
    process: Process,
    kubeconfig: Kubeconfig,
}

impl Lab {
    /// Starts an informer, and waits until it has listed and is watching.
    pub fn informer(&self) -> Result<Informer> {
        let kubeconfig = self.kubeconfig();
        let name = format!("informer-{}", NEXT_ID.fetch_add(1, Ordering::Relaxed));
        let (client, arguments) =
            (Client::Informer.command(), [kubeconfig.path.display().to_string()]);
        let process = Process::new(&name, self.dir(), Path::new(client.get_program()), &arguments);
        let mut informer = Informer { process, kubeconfig };
        informer.process.start()?;
        informer.wait_until_current()?;
        Ok(informer)
    }
}

impl Informer {
    /// How many times the informer has listed. It lists again when the API server rejects its resource version.
    pub fn lists(&self) -> usize {
        self.process.log_text().lines().filter(|line| *line == "list").count()
    }

    /// The informer's cache: the `value` entry of each ConfigMap, by name.
    pub fn cache(&self) -> BTreeMap<String, String> {
        let mut cache = BTreeMap::new();
        for line in self.process.log_text().lines() {
            match line.splitn(3, ' ').collect::<Vec<_>>()[..] {
                ["set", name, value] => cache.insert(name.to_owned(), value.to_owned()),
                ["delete", name] => cache.remove(name),
                _ => None,
            };
        }
        cache
    }

    /// Creates a new ConfigMap as soon as the API server allows it. Then waits until the cache equals a list from the API server.
    pub fn wait_until_current(&self) -> Result<()> {
        let name = wait_for("a ConfigMap to be created", || {
            let name = format!("marker-{}", NEXT_ID.fetch_add(1, Ordering::Relaxed));
            self.kubeconfig.kubectl(&["create", "configmap", &name, "--from-literal=value=1"])?;
            Ok(name)
        })?;
        let format =
            r#"--output=jsonpath={range .items[*]}{.metadata.name} {.data.value}{"\n"}{end}"#;
        wait_for("the informer to catch up", || {
            let cache = self.cache();
            ensure!(cache.contains_key(&name), "{name} is not cached:\n{}", self.process.log_end());
            let cached: String =
                cache.iter().map(|(name, value)| format!("{name} {value}\n")).collect();
            let listed = self.kubeconfig.kubectl(&["get", "configmaps", format])?;
            ensure!(cached == listed, "the informer has:\n{cached}the API server has:\n{listed}");
            Ok(())
        })
    }
}
