//! The chart as a dependency of another one, behind its NetworkPolicy.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testbed::output;

use crate::argo_cd::wait_for_job;
use crate::features::expect_failure;
use crate::mishap::Wipe;
use crate::parallel::wait_for;
use crate::release::{backup_values, chart, merge};
use crate::{Mishap, Namespace, Node, Release, Server, Trial, in_parallel, network_policy};

#[test]
#[ignore = "long"]
fn a_subchart_works_behind_its_network_policy() -> Result<()> {
    let node = Node::start(&[Server::Etcd37])?;
    // A release has either a backup agent or a CronJob, and the policy must admit both.
    let defrag = json!({"env": {"QUORATE_BACKUP_DEFRAG_MIN_MIB": 0, "QUORATE_BACKUP_DEFRAG_MIN_PERCENT": 0}});
    let cases = [
        ("quorate", Server::Quorate, backup_values(&node, "shop")),
        ("etcd", Server::Etcd37, defrag),
    ];
    in_parallel(&cases, |(name, server, backup)| {
        let release = Release::prepare(&node, name, *server)?;
        let Namespace { node, name, dir } = &release.namespace;
        let namespace = Namespace { node, name: name.clone(), dir: dir.clone() };
        network_policy::enforced(&namespace, || run(release, backup.clone()))
    })
}

fn run(mut release: Release<'_>, backup: Value) -> Result<()> {
    release.namespace.helm("create shop")?;
    output(release.namespace.command("cp").arg("--recursive").arg(chart()).arg("shop/charts"))?;
    let policy = json!({"enabled": true, "allowExternal": false});
    let values = json!({"fullnameOverride": "db", "networkPolicy": policy, "backup": backup});
    upgrade_parent(&mut release, values)?;
    release.wait_until_whole()?;
    let parent = release.namespace.field("services/shop", "/spec/ports/0/name")?;
    ensure!(parent == "http", "the parent's Service was replaced");

    let mut trial = Trial::start(release)?;
    let namespace = &trial.release.namespace;
    namespace.helm("test shop --filter name=db-test")?;
    connect_from_a_pod(namespace, "client", json!({"db-client": "true"}))?;
    expect_failure(connect_from_a_pod(namespace, "stranger", json!({})), "unhealthy")?;
    let mut expected = vec!["can lose 1"];
    if backup["store"].is_string() {
        namespace.helm("test shop --filter name=db-test-backup")?;
        expected.push("the last backup is");
    } else {
        namespace.kubectl("create job defrag --from cronjob/db-defrag")?;
        wait_for_job(namespace, "defrag")?;
        let log = namespace.kubectl("logs job/defrag")?;
        let is_result = |line: &&str| line.contains(": reduced from") || line.contains(": still");
        ensure!(log.lines().filter(is_result).count() == 3, "{log}");
    }
    for doctor in ["quorate doctor -v", "exec db-0 -c agent -- quorate doctor -v"] {
        wait_for(doctor, || {
            let report = namespace.command("kubectl").args(doctor.split(' ')).output()?.stdout;
            let report = Vec::from_iter(str::from_utf8(&report)?.split_whitespace()).join(" ");
            ensure!(expected.iter().all(|text| report.contains(text)), "{report}");
            Ok(())
        })?;
    }
    trial.suffer(Mishap::WipeOne(1, Wipe::Claim))?;
    upgrade_parent(&mut trial.release, json!({"replicaCount": 2}))?;
    trial.finish()
}

/// The parent's own pods are left out, because the node lacks their image.
fn upgrade_parent(release: &mut Release<'_>, changes: Value) -> Result<()> {
    merge(&mut release.values, changes);
    let values = json!({"replicaCount": 0, "quorate": release.values});
    fs::write(release.namespace.dir.join("values.json"), values.to_string())?;
    release.namespace.helm("upgrade --install shop ./shop --values values.json").map(drop)
}

/// Runs the pod of `helm test` again, with other labels.
fn connect_from_a_pod(namespace: &Namespace<'_>, name: &str, labels: Value) -> Result<()> {
    let mut spec = namespace.get("pods/db-test")?["spec"].take();
    spec["containers"][0]["command"] = json!([
        "quorate",
        "ctl",
        "endpoint",
        "health",
        "--dial-timeout=10s",
        "--command-timeout=10s"
    ]);
    let template = json!({"metadata": {"labels": labels}, "spec": spec});
    let job = json!({
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": {"name": name},
        "spec": {"backoffLimit": 0, "template": template},
    });
    namespace.apply(&job.to_string())?;
    wait_for_job(namespace, name)
}
