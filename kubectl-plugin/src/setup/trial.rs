//! Proves the settings with a backup and a drill in a temporary pod. A running agent keeps its settings until they have passed.

use std::process::Stdio;
use std::time::{Duration, Instant};

use quorate_advice::text::printable;
use quorate_advice::{Flag, QUORATE};
use quorate_context::{Error, Result};
use quorate_host::installation::{PolicyStep, SetupAnswers};
use serde_json::{Value, json};

use super::drill_server;
use super::manifests::{Manifests, NAME};
use crate::kubectl::{Kubectl, Temporary, cannot_run, items, text};
use crate::pod::idle_command;
use crate::recover::sidecar::EXITED;

/// Of the pod and its Secret. It is fixed, so that the next run removes what a killed one has left.
const TRIAL: &str = "quorate-backup-agent-setup";
const START_WAIT: Duration = Duration::from_secs(300);
const COPY_WAIT: Duration = Duration::from_secs(60);
/// Longer than a backup, its check and a drill may take.
const LIFETIME_SECONDS: u32 = 3 * 3600;
/// The agent's exit code if a precondition does not hold, such as enough space.
const REFUSED: u8 = 7;
const OWN_IMAGE: &str = "name this release's quorate-tools image with --image";
/// Kubernetes adds a toleration for each of these `node.kubernetes.io` taints to a DaemonSet's pods that use the host's network.
const DAEMON_SET_TOLERATIONS: [(&str, &str); 7] = [
    ("not-ready", "NoExecute"),
    ("unreachable", "NoExecute"),
    ("disk-pressure", "NoSchedule"),
    ("memory-pressure", "NoSchedule"),
    ("pid-pressure", "NoSchedule"),
    ("unschedulable", "NoSchedule"),
    ("network-unavailable", "NoSchedule"),
];

/// What earlier trials have left behind.
#[derive(Clone, Copy)]
pub enum Traces {
    None,
    Backup,
}

impl Traces {
    pub fn describe(self) -> &'static str {
        match self {
            Self::None => "nothing was changed",
            Self::Backup => {
                "the trial's backup stays in its store, but the cluster was not changed"
            }
        }
    }
}

/// Returns the JSON in which the agent describes the cluster's policy. It changes nothing in the store.
pub async fn read_policy(
    kubectl: &Kubectl,
    manifests: &Manifests,
    answers: &SetupAnswers,
) -> Result<String> {
    let _pod = start(kubectl, manifests).await?;
    policy_step(kubectl, PolicyStep::Preview, answers).await
}

/// Also changes the cluster's policy, if the settings pass.
pub async fn run(
    kubectl: &Kubectl,
    manifests: &mut Manifests,
    answers: &SetupAnswers,
    traces: &mut Traces,
) -> Result<()> {
    let _pod = start(kubectl, manifests).await?;
    policy_step(kubectl, PolicyStep::Prepare, answers).await?;
    if let Err(error) = prove(kubectl, manifests, answers, traces).await {
        if let Err(error) = policy_step(kubectl, PolicyStep::Undo, answers).await {
            kubectl.ui.warn(format!("cannot restore the cluster's previous policy: {error}"));
        }
        return Err(error);
    }
    policy_step(kubectl, PolicyStep::Commit, answers).await.map(drop)
}

async fn start<'a>(kubectl: &'a Kubectl, manifests: &Manifests) -> Result<Temporary<'a>> {
    let names = vec![format!("pod/{TRIAL}"), format!("secret/{TRIAL}")];
    kubectl.delete(&names).await?;
    let temporary = Temporary { kubectl, names };
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": TRIAL}, "data": manifests.secret["data"]});
    kubectl.send("create", &secret).await?;
    kubectl.send("create", &pod(&manifests.daemon_set)).await?;
    wait_until_running(kubectl, manifests.image()).await?;
    Ok(temporary)
}

async fn policy_step(
    kubectl: &Kubectl,
    step: PolicyStep,
    answers: &SetupAnswers,
) -> Result<String> {
    let words = ["pod", "policy", &json!(step).to_string(), &answers.policy_request];
    exec(kubectl, &words).await.map_err(|error| {
        if error.message.contains("unrecognized subcommand") {
            Error::failed("the image has the agent of an earlier release").hint(OWN_IMAGE)
        } else {
            error
        }
    })
}

async fn prove(
    kubectl: &Kubectl,
    manifests: &mut Manifests,
    answers: &SetupAnswers,
    traces: &mut Traces,
) -> Result<()> {
    let ui = &kubectl.ui;
    let mut backup = vec!["now".to_owned()];
    if !answers.included.is_empty() {
        let paths = Vec::from_iter(answers.included.iter().filter_map(|path| path.to_str()));
        let existing = exec(kubectl, &[&["pod", "existing"], &paths[..]].concat()).await?;
        let existing = Vec::from_iter(existing.lines());
        // With an external CA, the nodes do not have its key.
        for path in paths.iter().filter(|path| !existing.contains(path)) {
            ui.print(format!("! {path} is not on the node, so the backups will not have it."));
        }
        manifests.set_included(&existing);
        backup.push(format!("{}={}", Flag::Include, existing.join(",")));
    }
    backup.push(format!("{}=json", Flag::Output));
    let manifest = exec(kubectl, &Vec::from_iter(backup.iter().map(String::as_str))).await?;
    *traces = Traces::Backup;
    let id = &backup_id(&manifest)?;
    if answers.verifies {
        exec(kubectl, &["verify", id]).await?;
    }
    let proof = if answers.verifies { " and verified" } else { ", and was read back" };
    ui.print(format!("  ✓ backup {} is stored{proof}", printable(id.as_bytes())));
    if answers.drills {
        if !wait_for_drill_server(kubectl).await? {
            manifests.remove_drill_server();
            ui.print(
                "! Drills will use quorate-server: the pod cannot run a copy of the members' etcd.",
            );
        }
        match exec(kubectl, &["drill", id]).await {
            Ok(_) => ui.print("  ✓ a test restore passed"),
            Err(error) if !answers.needs_drill && error.code == REFUSED => {
                ui.print(format!("  - no test restore: {error}"));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// False if the node does not allow it, such as with volumes that are mounted `noexec`.
async fn wait_for_drill_server(kubectl: &Kubectl) -> Result<bool> {
    let deadline = Instant::now() + COPY_WAIT;
    while exec(kubectl, &["pod", "existing", &drill_server::path()]).await?.is_empty() {
        if drill_server::has_failed(&kubectl.get(&["pod", TRIAL]).await?)
            || Instant::now() > deadline
        {
            return Ok(false);
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    Ok(true)
}

/// `latest` is no substitute, because it may be the running agent's backup, which proves nothing about the new settings.
fn backup_id(manifest: &str) -> Result<String> {
    let manifest: Value = serde_json::from_str(manifest).unwrap_or_default();
    manifest["id"].as_str().map(str::to_owned).ok_or_else(|| {
        Error::failed("cannot read the backup's ID from the agent's output").hint(OWN_IMAGE)
    })
}

/// Like the DaemonSet's pods, but idle, and without their labels, by which the DaemonSet would adopt it.
fn pod(daemon_set: &Value) -> Value {
    let template = &daemon_set["spec"]["template"];
    let mut spec = template["spec"].clone();
    spec["restartPolicy"] = "Never".into();
    spec["terminationGracePeriodSeconds"] = 1.into();
    spec["activeDeadlineSeconds"] = LIFETIME_SECONDS.into();
    let added = DAEMON_SET_TOLERATIONS.map(|(taint, effect)| {
        json!({"key": format!("node.kubernetes.io/{taint}"), "operator": "Exists", "effect": effect})
    });
    spec["tolerations"] = items(&spec["tolerations"]).cloned().chain(added).collect();
    for volume in spec["volumes"].as_array_mut().into_iter().flatten() {
        if volume.pointer("/secret/secretName").is_some_and(|name| name == NAME) {
            volume["secret"]["secretName"] = TRIAL.into();
        }
    }
    let container = &mut spec["containers"][0];
    container["command"] = idle_command();
    container["stdin"] = true.into();
    for field in ["args", "ports", "readinessProbe", "livenessProbe", "startupProbe"] {
        container[field] = Value::Null;
    }
    let metadata = json!({"name": TRIAL, "annotations": template["metadata"]["annotations"]});
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
}

async fn wait_until_running(kubectl: &Kubectl, image: &str) -> Result<()> {
    let deadline = Instant::now() + START_WAIT;
    loop {
        let pod = kubectl.get(&["pod", TRIAL]).await?;
        let state = &pod["status"]["containerStatuses"][0]["state"];
        let said = |status: &Value| printable(text(&status["message"]).as_bytes());
        let unscheduled = items(&pod["status"]["conditions"])
            .find(|condition| condition["reason"] == "Unschedulable");
        if state["running"].is_object() {
            return Ok(());
        } else if text(&state["waiting"]["reason"]).contains("Image") {
            return Err(Error::failed(format!("the node cannot pull {image}: {}", said(&state["waiting"])))
                .hint("push this release's quorate-tools image to a registry that the nodes reach, and name it with --image"));
        } else if state["terminated"].is_object() {
            return Err(
                Error::failed(format!("{image} does not run this release's agent")).hint(OWN_IMAGE)
            );
        } else if let Some(condition) = unscheduled {
            return Err(Error::failed(format!("no node can run the agent: {}", said(condition))));
        } else if Instant::now() > deadline {
            let selector = format!("--field-selector=involvedObject.name={TRIAL},type=Warning");
            let events = kubectl.get(&["events", &selector]).await.unwrap_or_default();
            let cause = items(&events["items"])
                .last()
                .map_or_else(|| "it has no warning event".to_owned(), said);
            return Err(Error::failed(format!(
                "the agent's pod did not start in five minutes: {cause}"
            )));
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// Runs `quorate backup WORDS` in the pod, and returns its output. A failure has the agent's error and hint.
async fn exec(kubectl: &Kubectl, words: &[&str]) -> Result<String> {
    let mut command = kubectl.command(&["exec", TRIAL, "--", QUORATE, "backup"]);
    command
        .args(words)
        .args([format!("{}=error", Flag::LogLevel), format!("{}=text", Flag::LogFormat)]);
    let output = command.stderr(Stdio::piped()).output().await.map_err(cannot_run)?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    let lines = Vec::from_iter(errors.lines().filter(|line| !line.starts_with(EXITED))).join("\n");
    let lines = lines.trim_start_matches("error: ");
    let error = match lines.split_once("\nhint: ") {
        Some((what, hint)) => Error::failed(what).hint(hint),
        None => Error::failed(lines),
    };
    let is_refused = output.status.code() == Some(REFUSED.into());
    Err(if is_refused { error.with_code(REFUSED) } else { error })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_without_an_id_fails_the_trial() {
        assert_eq!(backup_id(r#"{"id": "a-1"}"#).unwrap(), "a-1");
        for output in ["", "backup a-1 stored", "{}"] {
            assert!(backup_id(output).is_err(), "{output}");
        }
    }
}
