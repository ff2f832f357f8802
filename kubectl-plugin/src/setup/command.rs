//! The steps of `backup setup`: ask, show, try the settings in a temporary pod, and apply them.

use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;

use quorate_advice::{Flag, Place};
use quorate_context::{Error, Result, Ui};
use quorate_host::installation::{SetupAnswers, SetupMessage, SetupRequest, kubeadm_files};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

use super::manifests::{Manifests, NAME};
use super::trial::{self, Traces};
use crate::arguments::Arguments;
use crate::discovery::{Cluster, no_agent};
use crate::kubectl::{Kubectl, is_forbidden, items};
use crate::pod::Pod;
use crate::process::{self, cannot_run};

/// As the agent reports a declined plan.
const CANCELLED: u8 = 130;

pub async fn run(arguments: &Arguments, cluster: &Cluster) -> Result<()> {
    let ui = arguments.ui();
    if !cluster.is_kubeadm() {
        let hint = no_agent(&arguments.kubectl, cluster).hint;
        return Err(Error {
            hint,
            ..Error::failed("`backup setup` installs an agent only for kubeadm's etcd")
        });
    }
    let kubectl = &arguments.kubectl.in_namespace(&cluster.namespace);
    let mut manifests =
        Manifests::read(kubectl, cluster, arguments.request.flags.has(Flag::DryRun)).await?;
    let cluster_files = cluster_files(kubectl).await.unwrap_or_else(|error| {
        ui.note(format!("! Cannot find the cluster's certificates and keys: {error}.\n  To back them up, name them with --include."));
        Vec::new()
    });
    let mut request = SetupRequest { cluster_files, ..SetupRequest::default() };
    if manifests.are_installed[1] {
        request.installed = manifests.variables(kubectl).await?;
    }
    let is_interactive = ui.is_interactive() && !arguments.request.flags.has(Flag::Yes);
    let mut traces = Traces::None;
    let mut image = arguments.image.clone();
    loop {
        let image = match image.take() {
            Some(image) => image,
            None if is_interactive => ask(ui, "The quorate-tools image", manifests.image()).await?,
            None => manifests.image().to_owned(),
        };
        manifests.set_image(&image);
        request.variables = manifests.variables(kubectl).await?;
        let error = match ask_questions(arguments, cluster, &mut manifests, &request).await? {
            Ok(answers) if answers.is_dry_run => {
                ui.write(manifests.yaml()?);
                return Ok(());
            }
            Ok(answers) => {
                show_changes(ui, &manifests, cluster, answers.is_verbose)?;
                if is_interactive && !confirm(ui, "Take a backup, and apply this?").await? {
                    ui.note(format!("Cancelled: {}.", traces.describe()));
                    return Err(Error::silent(CANCELLED));
                }
                match Box::pin(trial::run(kubectl, &mut manifests, &answers, &mut traces)).await {
                    Ok(()) => break,
                    Err(error) => error,
                }
            }
            Err(error) => error,
        };
        if !is_interactive || is_forbidden(&error) {
            return Err(error.context(traces.describe()));
        }
        // The answers so far are the defaults of the next round.
        let hint = error.hint.as_ref().map(|hint| hint.render(&Place::default()));
        let hint = hint.map(|hint| format!("  {hint}\n")).unwrap_or_default();
        ui.note(format!("✗ {error}\n{hint}So far, {}.", traces.describe()));
        ui.note("Correct the answers, or press Ctrl-C.\n");
        request.is_retry = true;
    }
    install(kubectl, &mut manifests, cluster).await?;
    ui.print(format!(
        "\nBackups are scheduled. To check them: {} backup status",
        cluster.command(kubectl)
    ));
    ui.print("Keep the store's address and keys outside the cluster too: a disaster takes the Secret with it.");
    Ok(())
}

/// The files that the API server's pod names. Never empty.
async fn cluster_files(kubectl: &Kubectl) -> Result<Vec<PathBuf>> {
    let pods = kubectl.get(&["pods", "--selector=component=kube-apiserver"]).await?;
    let pod = serde_yaml_ng::to_value(&pods["items"][0]).unwrap_or_default();
    let files = kubeadm_files(&pod);
    if files.is_empty() {
        return Err(Error::failed("no pod with the label component=kube-apiserver names any"));
    }
    Ok(files)
}

/// Applies the answers to `manifests`. The inner error is that of the pod which reads the policy, and other answers may fix it.
async fn ask_questions(
    arguments: &Arguments,
    cluster: &Cluster,
    manifests: &mut Manifests,
    request: &SetupRequest,
) -> Result<Result<SetupAnswers>> {
    let lost = |error: io::Error| {
        Error::failed(format!("cannot read the answers of `quorate backup setup`: {error}"))
    };
    let (socket, output) = UnixStream::pair().map_err(lost)?;
    let output = output.into_std().map_err(lost)?;
    output.set_nonblocking(false).map_err(lost)?;
    let mut agent = process::quorate_for(&cluster.workload(&arguments.kubectl));
    agent.env(SetupRequest::VARIABLE, serde_json::json!(request).to_string());
    agent.args(arguments.words()).stdout(OwnedFd::from(output));
    let mut child = agent.spawn().map_err(|error| cannot_run(&agent, &error))?;
    // It holds the child's end of the socket open.
    drop(agent);
    let (reader, mut writer) = socket.into_split();
    let mut lines = BufReader::new(reader).lines();
    let mut outcome = Err(lost(io::ErrorKind::UnexpectedEof.into()));
    while let Some(line) = lines.next_line().await.map_err(lost)? {
        match serde_json::from_str(&line).map_err(|_| lost(io::ErrorKind::InvalidData.into()))? {
            SetupMessage::ReadPolicy(answers) => {
                let mut so_far = manifests.clone();
                so_far.apply_answers(&answers);
                let kubectl = arguments.kubectl.in_namespace(&cluster.namespace);
                kubectl.ui.note("Reading the store from a temporary pod.");
                match Box::pin(trial::read_policy(&kubectl, &so_far, &answers)).await {
                    Ok(policy) => writer.write_all(policy.as_bytes()).await.map_err(lost)?,
                    Err(error) => {
                        *manifests = so_far;
                        outcome = Ok(Err(error));
                    }
                }
                writer.shutdown().await.map_err(lost)?;
            }
            SetupMessage::Done(answers) => {
                manifests.apply_answers(&answers);
                outcome = Ok(Ok(answers));
            }
        }
    }
    process::outcome(child.wait().await.map_err(lost)?)?;
    outcome
}

fn show_changes(ui: &Ui, manifests: &Manifests, cluster: &Cluster, is_verbose: bool) -> Result<()> {
    let [secret, daemon_set] =
        manifests.are_installed.map(|exists| if exists { "update" } else { "create" });
    let keys = manifests.secret_keys().join(", ");
    let keys = if keys.is_empty() { "no keys" } else { &keys };
    let nodes = Vec::from_iter(cluster.pods.iter().map(|pod| pod.hostname())).join(", ");
    ui.print(format!("Changes    {secret} the Secret {}/{NAME}, with {keys}", cluster.namespace));
    ui.print(format!(
        "           {daemon_set} the DaemonSet of that name on {nodes}, with {}\n",
        manifests.image()
    ));
    if manifests.are_installed[1] {
        ui.print(
            "The agent's pods are replaced, and the undo files of restore-keys go with them.\n",
        );
    }
    if is_verbose {
        ui.print(manifests.yaml()?);
    }
    Ok(())
}

async fn install(kubectl: &Kubectl, manifests: &mut Manifests, cluster: &Cluster) -> Result<()> {
    manifests.write(kubectl).await?;
    let wait = ["rollout", "status", &format!("daemonset/{NAME}"), "--timeout=5m"];
    kubectl.output(&wait).await.map_err(|error| {
        let pods = cluster
            .workload(kubectl)
            .kubectl(&format!("describe pods -l app.kubernetes.io/name={NAME}"));
        error
            .context("the DaemonSet is applied, but not all of its pods are ready")
            .hint(format!("`{pods}` shows why"))
    })?;
    report_agents(kubectl, cluster).await
}

/// A rollout also succeeds if a taint or a missing label keeps the DaemonSet off a member's node.
async fn report_agents(kubectl: &Kubectl, cluster: &Cluster) -> Result<()> {
    let pods = kubectl.get(&["pods"]).await.map_err(|error| {
        error.context("the DaemonSet is applied, but its pods cannot be listed")
    })?;
    let lacking = nodes_without_agent(cluster, &pods);
    let n_members = cluster.pods.len();
    let n_covered = n_members - lacking.len();
    kubectl.ui.print(format!("  ✓ the agent runs beside {n_covered} of {n_members} members"));
    if !lacking.is_empty() {
        let edit = cluster.workload(kubectl).kubectl(&format!("edit daemonset/{NAME}"));
        kubectl.ui.warn(format!("no agent runs on {}", lacking.join(", ")));
        kubectl.ui.hint(format!(
            "make the DaemonSet's tolerations and nodeSelector match each member's node: `{edit}`"
        ));
    }
    Ok(())
}

fn nodes_without_agent<'a>(cluster: &'a Cluster, pods: &Value) -> Vec<&'a str> {
    let has_agent = |member: &Pod| {
        let mut agents = items(&pods["items"]).filter_map(|pod| Pod::backup_agent(pod, member));
        agents.any(|agent| agent.is_reachable() && agent.node() == member.node())
    };
    cluster.pods.iter().filter(|member| !has_agent(member)).map(Pod::node).collect()
}

async fn ask(ui: &Ui, question: &str, default: &str) -> Result<String> {
    let answer = read_answer(ui, &format!("{question} [{default}]")).await?;
    Ok(if answer.is_empty() { default.to_owned() } else { answer })
}

async fn confirm(ui: &Ui, question: &str) -> Result<bool> {
    loop {
        match read_answer(ui, &format!("{question} (yes/no)")).await?.to_lowercase().as_str() {
            "y" | "yes" => return Ok(true),
            "n" | "no" => return Ok(false),
            _ => {}
        }
    }
}

/// Reads on a thread that nothing waits for, so that Ctrl-C ends the plugin.
async fn read_answer(ui: &Ui, prompt: &str) -> Result<String> {
    let terminal = ui.clone();
    let prompt = format!("{prompt}: ");
    let (sender, receiver) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || sender.send(terminal.read_line(&prompt)));
    let Ok(Some(line)) = receiver.await else { return Err(Error::failed("cancelled")) };
    Ok(quorate_input::tidy(&line).value.to_owned())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::discovery::clusters;

    #[test]
    fn a_members_node_without_a_running_agent_is_named() {
        let member = |node: &str| {
            let labels = json!({"component": "etcd"});
            let owners = json!([{"kind": "Node", "name": node, "controller": true}]);
            json!({
                "metadata": {"name": format!("etcd-{node}"), "namespace": "kube-system", "labels": labels, "ownerReferences": owners},
                "spec": {"nodeName": node, "containers": [{"name": "etcd", "command": ["etcd"]}]},
            })
        };
        let agent = |node: &str, state: &str| {
            json!({
                "metadata": {"namespace": "kube-system", "labels": {"app.kubernetes.io/name": NAME}},
                "spec": {"nodeName": node, "containers": [{"name": "agent"}]},
                "status": {"containerStatuses": [{"name": "agent", "state": {state: {}}}]},
            })
        };
        let members = ["cp1", "cp2", "cp3"].map(member);
        let agents = [agent("cp1", "running"), agent("cp2", "waiting"), agent("cp4", "running")];
        let pods = json!({"items": ([members, agents].concat())});
        assert_eq!(nodes_without_agent(&clusters(&pods)[0], &pods), ["cp2", "cp3"]);
    }
}
