//! `kubectl quorate restore-keys` with a real control plane. There is no kubelet, so a script stands in for the commands
//! of kubectl that need one.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::Context;
use serde_json::{Value, json};
use testbed::{kubernetes, output, programs, wait_for};

use super::control_plane::ControlPlane;
use super::controllers::{LEASE, create_chains, uids};
use super::workloads::wait_for_output;
use crate::support::{Cluster, text, write_script};

struct Laptop {
    home: PathBuf,
    /// The only directory that the agent's pod writes to.
    pod: PathBuf,
    etcd_pod: Value,
}

impl Laptop {
    fn new(plane: &ControlPlane) -> Self {
        Self::with_member(plane, &plane.etcd.endpoints())
    }

    /// The only etcd pod serves `url`.
    fn with_member(plane: &ControlPlane, url: &str) -> Self {
        let home = PathBuf::from(plane.path("laptop"));
        let pod = PathBuf::from(plane.path("pod"));
        fs::create_dir(&home).and_then(|()| fs::create_dir(&pod)).expect("directories");
        let port = url.rsplit(':').next().expect("a port");
        let script = format!(
            r#"#!/bin/sh
case " $* " in
*" exec "*) while [ "$1" != -- ]; do shift; done; shift; cd {pod} || exit 1
    TMPDIR={pod} QUORATE_BACKUP_ENDPOINTS={url} QUORATE_BACKUP_STORE={store} exec "$@" ;;
*" port-forward "*) echo "Forwarding from 127.0.0.1:{port} -> {port}"; exec sleep 600 ;;
*" patch "*) exec {kubectl} --kubeconfig {kubeconfig} "$@" ;;
*" etcd-cp1 "*) cat {home}/etcd.json ;;
*) cat {home}/pods.json ;;
esac"#,
            pod = text(&pod),
            home = text(&home),
            store = plane.path("store"),
            kubectl = text(&kubernetes("kubectl")),
            kubeconfig = text(&plane.api.kubeconfig.path),
        );
        write_script(&home.join("kubectl"), &script);
        let command = [
            "etcd",
            &format!("--listen-client-urls={url}"),
            &format!("--advertise-client-urls={url}"),
        ];
        let mut etcd_pod = running_pod("etcd-cp1", json!({"name": "main", "command": command}));
        etcd_pod["metadata"]["ownerReferences"] = json!([{"kind": "Node", "name": "cp1"}]);
        fs::write(home.join("etcd.json"), etcd_pod.to_string()).expect("a file");
        let mut agent = running_pod("agent", json!({"name": "main"}));
        agent["metadata"]["labels"] = json!({"app.kubernetes.io/name": "quorate-backup-agent"});
        fs::write(home.join("pods.json"), json!({"items": [etcd_pod, agent]}).to_string())
            .expect("a file");
        Self { home, pod, etcd_pod }
    }

    fn delete_agent_pod(&self) {
        fs::remove_dir(&self.pod).expect("the pod has kept no file");
        fs::write(self.home.join("pods.json"), json!({"items": [self.etcd_pod]}).to_string())
            .expect("a file");
    }

    fn shell(&self, line: &str) -> Command {
        let path = format!("{}:{}:/usr/bin:/bin", text(&self.home), text(programs::dir()));
        let mut shell = Command::new("/bin/sh");
        // kubectl finds a plugin by this name.
        shell.args(["-c", &line.replacen("kubectl quorate", "exec kubectl-quorate", 1)]);
        shell.env("PATH", path).env("QUORATE_HOST_ROOT", "/nonexistent");
        shell.current_dir(&self.home).stdin(Stdio::null());
        shell
    }
}

fn running_pod(name: &str, container: Value) -> Value {
    json!({
        "metadata": {"name": name, "namespace": "kube-system", "uid": name},
        "spec": {"nodeName": "cp1", "hostNetwork": true, "containers": [container]},
        "status": {"podIP": "127.0.0.1", "containerStatuses": [{"name": "main", "ready": true, "state": {"running": {}}}]},
    })
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn the_undo_file_reaches_the_laptop_and_outlasts_the_pod() {
    let plane = ControlPlane::start("3.7.4", &[], None).await;
    let laptop = Laptop::new(&plane);
    // These take several batches, and several messages to the laptop.
    let items = (0..150).map(|number| {
        let metadata = json!({"name": format!("c{number}")});
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"a": "b".repeat(2000)}})
    });
    plane.apply(
        &json!({"apiVersion": "v1", "kind": "List", "items": Value::from_iter(items)}).to_string(),
    );
    plane.run("backup now").await.ok();
    plane.kubectl("delete --raw /api/v1/namespaces/default/configmaps");

    let restore =
        "kubectl quorate restore-keys -n default --from-backup latest --watch-seconds 0 --yes";
    let taken = output(&mut laptop.shell(&format!("{restore} --undo-file pods.json")))
        .expect_err("a refusal");
    assert!(
        format!("{taken:#}").contains("cannot save the undo file on your computer"),
        "{taken:#}"
    );
    assert_eq!(plane.list("configmaps").len(), 0);

    let report = output(&mut laptop.shell(&format!("{restore} --output json"))).expect("a restore");
    let result = &serde_json::from_str::<Value>(&report).expect("JSON")["result"];
    assert_eq!(plane.list("configmaps").len(), 150);
    let file = PathBuf::from(result["undo_file"].as_str().expect("a path"));
    assert_eq!(file.parent(), Some(&*laptop.home));
    assert_eq!(file.metadata().expect("an undo file").permissions().mode() & 0o777, 0o600);

    // Both on a host and through kubectl.
    let on_host = format!("quorate backup export --store {}", plane.path("store"));
    for (name, start) in [("a.yaml", &*on_host), ("b.yaml", "kubectl quorate backup export")] {
        output(&mut laptop.shell(&format!("umask 022; {start} -n default > {name}")))
            .expect("an export");
        let export = laptop.home.join(name).metadata().expect("a file");
        assert!(export.len() > 0 && export.permissions().mode() & 0o777 == 0o600, "{export:?}");

        // Without CAP_FOWNER, root cannot change the mode of another account's file either.
        let start = start.replace("kubectl quorate", "kubectl-quorate");
        let export_with_mode = |mode: &str| {
            output(&mut laptop.shell(&format!(
                "chown 65534 {name}; chmod {mode} {name}; setpriv --bounding-set=-fowner {start} -n default > {name}"
            )))
        };
        let refusal = export_with_mode("644").expect_err("a refusal");
        assert!(format!("{refusal:#}").contains("umask 077"), "{refusal:#}");
        export_with_mode("600").expect("an export");
    }

    laptop.delete_agent_pod();
    let undo = result["undo"].as_str().expect("a command");
    let undone = output(&mut laptop.shell(&format!("{undo} --yes"))).expect("an undo");
    assert!(undone.contains("Reverted 150 keys"), "{undone}");
    assert_eq!(plane.list("configmaps").len(), 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn dependents_of_an_earlier_restore_wait_for_a_new_leader() {
    let plane = ControlPlane::start("3.7.4", &[], None).await;
    let laptop = Laptop::new(&plane);
    create_chains(&plane, &["shop".to_owned()]);
    let mut leader = plane.start_candidate("leader");
    plane.wait_for_garbage_collector();
    let original = uids(&plane);
    plane.run("backup now").await.ok();
    plane.kubectl("delete widget db --namespace=shop");
    let dependents = "get statefulsets,secrets,pvc --namespace=shop --output=name";
    wait_for_output(&plane, dependents, str::is_empty);
    let restore =
        "kubectl quorate restore-keys -n shop --from-backup latest --watch-seconds 1 --yes";
    output(&mut laptop.shell(&format!("{restore} /registry/example.com/")))
        .expect("a restored owner");

    let mut second =
        laptop.shell(&format!("{restore} --undo-file second")).spawn().expect("the plugin starts");
    let holder = format!("get {LEASE} --output=jsonpath={{.spec.holderIdentity}}");
    wait_for_output(&plane, &holder, |holder| holder == "quorate-restore-keys");
    // No event shows that a command keeps waiting. The old leader runs until its renew deadline.
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert!(second.try_wait().expect("a status").is_none());
    assert_eq!(uids(&plane).len(), 1);
    fs::copy(laptop.home.join("second"), plane.path("copy")).expect("an undo file");
    let resumed = plane.run(&format!("restore-keys --resume {} --yes", plane.path("copy"))).await;
    resumed.fails_with(7, "has no new leader yet");

    leader.kill().expect("a stopped leader");
    plane.kubectl(&format!(r#"patch {LEASE} --patch={{"spec":{{"leaseDurationSeconds":1}}}}"#));
    let _successor = plane.start_candidate("successor");
    assert!(second.wait().expect("a status").success());
    plane.wait_for_garbage_collector();
    assert_eq!(uids(&plane), original);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_member_without_a_leader_is_saved_only_by_name() {
    let plane = ControlPlane::start("3.7.4", &[], None).await;
    let mut cluster = Cluster::start("3.7.4", 2).await;
    let endpoints = cluster.endpoints();
    let (url, _) = endpoints.split_once(',').expect("two members");
    let laptop = Laptop::with_member(&plane, url);
    let save = "kubectl quorate -n kube-system snapshot save etcd.db";
    output(&mut laptop.shell(save)).expect("a snapshot");
    let file = laptop.home.join("etcd.db");
    assert_eq!(file.metadata().expect("a snapshot").permissions().mode() & 0o777, 0o600);

    cluster.kill(1);
    let refusal = wait_for("the member to lose its leader", || {
        let text = output(&mut laptop.shell(save)).err().map(|error| format!("{error:#}"));
        text.filter(|text| text.contains("has no leader")).context("not refused")
    });
    let refusal = refusal.expect("a refusal");
    let (_, hint) = refusal.split_once("anyway, add ").expect("a hint");
    fs::remove_file(&file).expect("the earlier snapshot");
    output(&mut laptop.shell(&format!("{save} {}", hint.trim()))).expect("a snapshot");
    assert!(file.exists());
}
