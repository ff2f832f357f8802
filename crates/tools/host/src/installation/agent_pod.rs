//! The backup agent's DaemonSet: finding its container on a node, and what `kubectl quorate backup setup` exchanges with `setup`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use quorate_advice::{Alias, CHART_VARIABLE, QUORATE};
use serde::{Deserialize, Serialize};

use crate::installation::root::host_root;

/// The volume in which the agent's pod keeps a copy of the members' server, for drills.
pub const DRILL_SERVER_DIR: &str = "/run/quorate-drill";

/// The agent's container on this node. It needs no API server, and only root can find it.
pub struct AgentPod {
    pub name: String,
    /// The container's root directory, as this host reaches it.
    pub root: PathBuf,
    pub command: Vec<String>,
    pub variables: BTreeMap<String, String>,
}

impl AgentPod {
    pub fn find() -> Option<Self> {
        Self::find_in(&host_root())
    }

    /// Its settings decide where root sends the cluster's data. So only a pod in `kube-system` counts, because any tenant can
    /// run a process of that name in another namespace.
    pub fn find_in(root: &Path) -> Option<Self> {
        // The kubelet names these links POD_NAMESPACE_CONTAINER-ID.log.
        let logs = root.join("var/log/containers").read_dir().ok()?.flatten();
        let pods = Vec::from_iter(logs.filter_map(|entry| {
            let name = entry.file_name().into_string().ok()?;
            let (pod, container) = name.strip_suffix(".log")?.split_once("_kube-system_")?;
            Some((pod.to_owned(), container.rsplit_once('-')?.1.to_owned()))
        }));
        let mut processes = root.join("proc").read_dir().ok()?.flatten();
        processes.find_map(|process| Self::of_process(&process.path(), &pods))
    }

    fn of_process(process: &Path, pods: &[(String, String)]) -> Option<Self> {
        let read = |name: &str| fs::read_to_string(process.join(name)).ok();
        let command = Vec::from_iter(read("cmdline")?.split_terminator('\0').map(str::to_owned));
        if !runs_daemon(&command) {
            return None;
        }
        // An ordinary user can give a cgroup any name.
        read("status")?.lines().find(|line| line.starts_with("Uid:\t0\t"))?;
        let cgroups = read("cgroup")?;
        let id = container_id(&cgroups)?;
        let (name, _) = pods.iter().find(|(_, listed)| listed == id)?;
        let environment = read("environ")?;
        let assignments = environment.split('\0').filter_map(|entry| entry.split_once('='));
        let variables =
            BTreeMap::from_iter(assignments.map(|(name, value)| (name.into(), value.into())));
        // The chart's agent backs up its release, and not this node's member.
        if variables.contains_key(CHART_VARIABLE) {
            return None;
        }
        Some(Self { name: name.clone(), root: process.join("root"), command, variables })
    }
}

fn runs_daemon(command: &[String]) -> bool {
    match Vec::from_iter(command.iter().map(String::as_str))[..] {
        [program, "backup", "run", ..] => Path::new(program).ends_with(QUORATE),
        [program, "run", ..] => Alias::of_file(program) == Some(Alias::BackupAgent),
        _ => false,
    }
}

/// The first ID in the path is the runtime's. A container may create groups below its own.
fn container_id(cgroups: &str) -> Option<&str> {
    cgroups.split(|letter: char| !letter.is_ascii_hexdigit()).find(|word| word.len() == 64)
}

/// What the plugin knows of the cluster. `setup` finds it in [`SetupRequest::VARIABLE`], as JSON.
#[derive(Default, Serialize, Deserialize)]
pub struct SetupRequest {
    /// Those of the installed DaemonSet, or else of its manifest.
    pub variables: BTreeMap<String, String>,
    /// Those of the installed DaemonSet, also after a failed trial. Empty without one.
    pub installed: BTreeMap<String, String>,
    /// The nodes' files that a rebuilt cluster needs.
    pub cluster_files: Vec<PathBuf>,
    /// `variables` has this run's earlier answers, whose trial has failed.
    pub is_retry: bool,
}

impl SetupRequest {
    pub const VARIABLE: &str = "QUORATE_KUBECTL_SETUP";
}

/// What `setup` sends to the plugin.
#[derive(Serialize, Deserialize)]
pub enum SetupMessage {
    /// Asks for [`PolicyStep::Preview`] in a pod with these answers. The response is its output, or nothing if it has failed.
    ReadPolicy(SetupAnswers),
    Done(SetupAnswers),
}

/// What `backup pod policy` does with [`SetupAnswers::policy_request`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum PolicyStep {
    Preview,
    /// Before the first backup.
    Prepare,
    /// After it has succeeded.
    Commit,
    /// After it has failed.
    Undo,
}

/// It is not `Debug`, because it has secrets.
#[derive(Default, Serialize, Deserialize)]
pub struct SetupAnswers {
    /// The variables that change. `None` removes one.
    pub variables: BTreeMap<String, Option<String>>,
    /// The keys of the Secret that change, likewise.
    pub secrets: BTreeMap<String, Option<String>>,
    /// The nodes' files that the pod must mount.
    pub included: Vec<PathBuf>,
    /// What the answers ask of the cluster's policy. Only the agent reads it.
    pub policy_request: String,
    pub verifies: bool,
    pub drills: bool,
    /// A drill that cannot run fails the trial.
    pub needs_drill: bool,
    pub is_dry_run: bool,
    pub is_verbose: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_daemon_is_recognised_under_both_names() {
        for (command, expected) in [
            ("quorate backup run", true),
            ("/usr/bin/quorate-backup-agent run --store backup", true),
            ("quorate backup pod watch", false),
            ("restic backup run", false),
        ] {
            let words = Vec::from_iter(command.split(' ').map(str::to_owned));
            assert_eq!(runs_daemon(&words), expected, "{command}");
        }
    }

    #[test]
    fn only_an_agent_in_kube_system_is_found() {
        let [own, tenant] = ["1a", "2b"].map(|digits| digits.repeat(32));
        for (cgroup, uid, environment, is_found) in [
            (format!("0::/kubepods.slice/pod1.slice/cri-containerd-{own}.scope"), 0, "A=b\0", true),
            (format!("9:cpu:/k8s.io/{own}"), 0, "A=b\0", true),
            (format!("0::/k8s.io/{own}"), 0, "A=b\0QUORATE_KUBECTL_CHART=1\0", false),
            (format!("0::/k8s.io/{tenant}"), 0, "A=b\0", false),
            (format!("0::/k8s.io/{tenant}/{own}"), 0, "A=b\0", false),
            (format!("0::/user.slice/user@1000.service/{own}"), 1000, "A=b\0", false),
        ] {
            let root = tempfile::tempdir().unwrap();
            let write = |name: &str, text: &str| {
                let path = root.path().join(name);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, text).unwrap();
            };
            write(&format!("var/log/containers/a_kube-system_agent-{own}.log"), "");
            write(&format!("var/log/containers/b_shop_agent-{tenant}.log"), "");
            write("proc/7/cmdline", "quorate-backup-agent\0run\0");
            write("proc/7/status", &format!("Name:\tq\nUid:\t{uid}\t0\t0\t0\n"));
            write("proc/7/cgroup", &cgroup);
            write("proc/7/environ", environment);
            let found = AgentPod::find_in(root.path()).map(|pod| pod.variables["A"].clone());
            assert_eq!(found.as_deref(), is_found.then_some("b"), "{cgroup}");
        }
    }
}
