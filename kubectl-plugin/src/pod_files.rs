//! Reads TLS files that are in no Secret, such as kubeadm's, with `kubectl exec`.
//!
//! etcd's recent images have no program that prints a file. A node's files then come from the
//! backup agent's DaemonSet or from a temporary pod. They never pass through a pod's log, because
//! the kubelet stores logs on disk.

use std::time::{Duration, Instant};

use futures::future::try_join_all;
use quorate_context::{Error, Result};
use serde_json::{Value, json};

use crate::kubectl::{Kubectl, Temporary, is_forbidden, items, text};
use crate::pod::{Pod, idle_command};
use crate::volumes::{Source, source};

const IMAGE: &str = "docker.io/library/busybox:1.37";

/// Prints a file with shell builtins only, because etcd's older images have a shell and nothing
/// else.
const SHELL: &[&str] =
    &["sh", "-c", r#"while IFS= read -r l || [ -n "$l" ]; do printf '%s\n' "$l"; done < "$0""#];
const PRINT_PEM: &[&str] = &["quorate", "ctl", "print-pem"];

/// The hint for when the TLS files cannot be read.
pub const OWN_FILES: &str = "pass your own --cacert, --cert and --key";

pub struct File {
    /// Where the file is from, such as `secret/NAME/KEY`. The tools get this as the path, and
    /// request the text from the plugin instead of the disk.
    pub name: String,
    pub text: String,
}

/// Reads the files that the member's container has at `paths`. Each path and file is paired with
/// the name of its flag, such as `cacert`. `image` is for the temporary pod.
pub async fn read(
    kubectl: &Kubectl,
    pod: &Pod,
    paths: &[(&'static str, String)],
    image: Option<&str>,
) -> Result<Vec<(&'static str, File)>> {
    let in_container = Vec::from_iter(paths.iter().map(|(_, path)| path.clone()));
    let on_node = in_container.iter().map(|path| match source(pod, path) {
        Source::Host(path) => Some(path),
        Source::Object(..) | Source::Container => None,
    });
    let reader = if is_ours(text(&pod.container()["image"])) { PRINT_PEM } else { SHELL };
    let in_member =
        exec(kubectl, &pod.name, text(&pod.container()["name"]), reader, &in_container).await;
    let texts = match (in_member, on_node.collect::<Option<Vec<_>>>()) {
        // Without the permission to exec, another pod does not help.
        (Err(error), Some(on_node)) if !is_forbidden(&error) => {
            let selector = "--selector=app.kubernetes.io/name=quorate-backup-agent";
            let agents = kubectl.get(&["pods", selector]).await.unwrap_or_default();
            match from_agent(kubectl, &agents, &on_node).await {
                Some(texts) => Ok(texts),
                None => from_any_image(kubectl, pod, &on_node, image, &agents).await,
            }
        }
        (texts, _) => texts,
    };
    let texts = texts.map_err(|mut error| {
        error.hint.get_or_insert(OWN_FILES.into());
        error.context(format!("cannot read the certificates of pod {}", pod.name))
    })?;
    let files = paths.iter().zip(texts);
    let name = |path| format!("{}:{path}", pod.name);
    Ok(files.map(|((flag, path), text)| (*flag, File { name: name(path), text })).collect())
}

/// Our images have no shell.
fn is_ours(image: &str) -> bool {
    image.contains("quorate")
}

async fn exec(
    kubectl: &Kubectl,
    pod: &str,
    container: &str,
    reader: &[&str],
    paths: &[String],
) -> Result<Vec<String>> {
    let read = async |path: &String| {
        let args = [&["exec", pod, "--container", container, "--"], reader, &[path]].concat();
        Ok(String::from_utf8_lossy(&kubectl.output(&args).await?).into_owned())
    };
    try_join_all(paths.iter().map(read)).await
}

/// Reads a node's files through the first backup agent pod that mounts them all and can print them.
async fn from_agent(kubectl: &Kubectl, agents: &Value, on_node: &[String]) -> Option<Vec<String>> {
    for agent in items(&agents["items"]).filter(|agent| Pod::of_template(agent).is_reachable()) {
        let (spec, name) = (&agent["spec"], text(&agent["metadata"]["name"]));
        let container = &spec["containers"][0];
        let mounted = on_node.iter().map(|path| {
            let volume = items(&spec["volumes"]).find(|any| any["hostPath"]["path"] == **path)?;
            let mut mounts = items(&container["volumeMounts"]);
            Some(text(&mounts.find(|any| any["name"] == volume["name"])?["mountPath"]).to_owned())
        });
        let Some(paths) = mounted.collect::<Option<Vec<_>>>() else { continue };
        if let Ok(texts) = exec(kubectl, name, text(&container["name"]), PRINT_PEM, &paths).await {
            return Some(texts);
        }
    }
    None
}

/// The node has the image of an agent that does not run, also where it cannot pull the default one.
async fn from_any_image(
    kubectl: &Kubectl,
    member: &Pod,
    paths: &[String],
    image: Option<&str>,
    agents: &Value,
) -> Result<Vec<String>> {
    if image.is_none()
        && let Some(own) = agents["items"][0]["spec"]["containers"][0]["image"].as_str()
        && let Ok(texts) = from_node(kubectl, member, paths, own).await
    {
        return Ok(texts);
    }
    from_node(kubectl, member, paths, image.unwrap_or(IMAGE)).await
}

/// Reads a node's files through a temporary pod on the member's node.
async fn from_node(
    kubectl: &Kubectl,
    member: &Pod,
    paths: &[String],
    image: &str,
) -> Result<Vec<String>> {
    let node = member.node();
    let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    let name = format!("kubectl-quorate-{:x}", now.subsec_nanos() ^ std::process::id());
    kubectl.ui.note(format!(
        "Reading etcd's client certificate on {node} with a temporary pod ({image})."
    ));
    let pod = format!("pod/{name}");
    let _temporary = Temporary { kubectl, names: vec![pod.clone()] };
    let spec = json!({"apiVersion": "v1", "spec": reader_spec(member, paths, image)}).to_string();
    kubectl.output(&["run", &name, "--image", image, "--overrides", &spec]).await?;
    let deadline = Instant::now() + Duration::from_mins(1);
    while Instant::now() < deadline {
        let wait = ["wait", "--for=condition=Ready", "--timeout=3s", &pod];
        if kubectl.output(&wait).await.is_ok() {
            let reader = if is_ours(image) { PRINT_PEM } else { SHELL };
            return exec(kubectl, &name, "reader", reader, paths).await;
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
        let status = &kubectl.get(&[&pod]).await?["status"];
        let reason = text(&status["containerStatuses"][0]["state"]["waiting"]["reason"]);
        if reason.contains("Image") || status["phase"] == "Failed" {
            let hint = format!(
                "pass --image with quorate-tools, or an image that has sh and sleep, or {OWN_FILES}"
            );
            return Err(Error::failed(format!("{node} cannot pull or run {image}")).hint(hint));
        }
    }
    Err(Error::failed(format!("{pod} did not start within a minute; its events say why")))
}

/// Mounts single files, because their directory also holds the CA's private key.
fn reader_spec(member: &Pod, paths: &[String], image: &str) -> Value {
    let spec = &member.json["spec"];
    // Without capabilities, only its owner can read a key. RKE2's CIS profile makes that the user etcd.
    let user = spec["securityContext"]["runAsUser"].as_u64().unwrap_or(0);
    let files = paths.iter().enumerate().map(|(index, path)| {
        let name = format!("file-{index}");
        let volume = json!({"name": name, "hostPath": {"path": path, "type": "File"}});
        (volume, json!({"name": name, "mountPath": path, "readOnly": true}))
    });
    let (volumes, mounts): (Vec<_>, Vec<_>) = files.unzip();
    let idle = if is_ours(image) { idle_command() } else { json!(["sleep", "120"]) };
    json!({
        "nodeName": spec["nodeName"],
        // The pod network may be what is broken.
        "hostNetwork": true,
        "restartPolicy": "Never",
        "activeDeadlineSeconds": 120,
        "terminationGracePeriodSeconds": 0,
        "automountServiceAccountToken": false,
        "tolerations": [{"operator": "Exists"}],
        "volumes": volumes,
        "containers": [{
            "name": "reader",
            "image": image,
            "imagePullPolicy": "IfNotPresent",
            "command": idle,
            "stdin": true,
            "volumeMounts": mounts,
            "securityContext": {
                "runAsUser": user,
                "allowPrivilegeEscalation": false,
                "capabilities": {"drop": ["ALL"]},
                "readOnlyRootFilesystem": true,
            },
        }],
    })
}
