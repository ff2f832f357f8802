//! The steps of `backup setup`: ask, show, try the settings in a temporary pod, and apply them.

use std::path::PathBuf;
use std::process::Stdio;

use quorate_advice::{Flag, Place};
use quorate_context::{Error, Result, Ui};
use quorate_host::installation::{SetupAnswers, SetupRequest, kubeadm_files};

use super::manifests::{Manifests, NAME};
use super::trial::{self, Traces};
use crate::arguments::Arguments;
use crate::discovery::{Cluster, no_agent};
use crate::kubectl::{Kubectl, is_forbidden};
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
    let mut traces = Traces::None;
    let mut image = arguments.image.clone();
    loop {
        let image = match image.take() {
            Some(image) => image,
            None if ui.is_interactive() && !arguments.request.flags.has(Flag::Yes) => {
                ask(ui, "The quorate-tools image", manifests.image()).await?
            }
            None => manifests.image().to_owned(),
        };
        manifests.set_image(&image);
        request.variables = manifests.variables(kubectl).await?;
        let answers = ask_questions(arguments, cluster, &request).await?;
        manifests.apply_answers(&answers);
        if answers.is_dry_run {
            ui.write(manifests.yaml()?);
            return Ok(());
        }
        show_changes(ui, &manifests, cluster, answers.is_verbose)?;
        if answers.is_interactive && !confirm(ui, "Take a backup, and apply this?").await? {
            ui.note(format!("Cancelled: {}.", traces.describe()));
            return Err(Error::silent(CANCELLED));
        }
        match Box::pin(trial::run(kubectl, &mut manifests, &answers, &mut traces)).await {
            Ok(()) => break,
            // The answers so far are the defaults of the next round.
            Err(error) if answers.is_interactive && !is_forbidden(&error) => {
                let hint = error.hint.as_ref().map(|hint| hint.render(&Place::default()));
                let hint = hint.map(|hint| format!("  {hint}\n")).unwrap_or_default();
                ui.note(format!("✗ {error}\n{hint}So far, {}.", traces.describe()));
                ui.note("Correct the answers, or press Ctrl-C.\n");
                request.is_retry = true;
            }
            Err(error) => return Err(error.context(traces.describe())),
        }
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

async fn ask_questions(
    arguments: &Arguments,
    cluster: &Cluster,
    request: &SetupRequest,
) -> Result<SetupAnswers> {
    let mut agent = process::quorate_for(&cluster.workload(&arguments.kubectl));
    agent.env(SetupRequest::VARIABLE, serde_json::json!(request).to_string());
    agent.args(arguments.words()).stdout(Stdio::piped());
    let child = agent.spawn().map_err(|error| cannot_run(&agent, &error))?;
    let output = child.wait_with_output().await.map_err(|error| cannot_run(&agent, &error))?;
    process::outcome(output.status)?;
    serde_json::from_slice(&output.stdout)
        .map_err(|_| Error::failed("cannot read the answers of `quorate backup setup`"))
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
    kubectl.ui.print("  ✓ the agent runs on every control plane node");
    Ok(())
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
