//! Upgrades from the released charts, and the changes that the hook refuses.

use anyhow::{Result, ensure};
use serde_json::json;
use testbed::{LATEST_RELEASE, output};

use crate::features::{Case, check_password_is_required, expect_failure, read};
use crate::parallel::wait_for;
use crate::release::{FIRST_CHART, Tool, chart, released_chart};
use crate::{Mishap, Node, Release, Server, Trial, in_parallel};

const SERVERS: [Server; 2] = [Server::Quorate, Server::Etcd36];

/// Covers every pair of tool, server, and the first or the latest chart.
#[test]
#[ignore = "long"]
fn the_released_chart_upgrades_with_its_secrets() -> Result<()> {
    run_cases(&[
        ("first-argo", Server::Quorate, first_under_argo_cd),
        ("first-helm", Server::Etcd36, first_under_helm),
        ("latest-argo", Server::Etcd36, latest_under_argo_cd),
        ("latest-helm", Server::Quorate, latest_under_helm),
    ])
}

#[test]
#[ignore = "long"]
fn unsafe_changes_are_refused_and_repairs_are_not() -> Result<()> {
    run_cases(&[
        ("repair", Server::Quorate, repairs),
        ("forbidden", Server::Quorate, forbidden_changes),
        ("forbidden", Server::Etcd36, forbidden_changes),
    ])
}

#[test]
#[ignore = "long"]
fn the_image_tag_is_checked_without_a_quorum() -> Result<()> {
    without_quorum(&Node::start(&[Server::Etcd36])?, "leaderless", Server::Etcd36)
}

fn run_cases(cases: &[(&str, Server, Case)]) -> Result<()> {
    let node = Node::start(&SERVERS)?;
    in_parallel(cases, |(name, server, case)| {
        case(&node, &format!("{name}-{server:?}").to_lowercase(), *server)
    })
}

/// Installs the chart of `commit`. Later upgrades use today's.
fn start_released<'a>(
    node: &'a Node,
    name: &str,
    server: Server,
    tool: Tool,
    commit: &str,
) -> Result<Trial<'a>> {
    let mut release = Release::prepare(node, name, server)?;
    (release.tool, release.chart) = (tool, released_chart(commit));
    release.roll_out(json!({"replicaCount": 1, "auth": {"enabled": true}}))?;
    release.chart = chart();
    Trial::start(release)
}

/// With `--reuse-values`, the templates get none of today's default values.
fn upgrade_reusing_values(release: &Release<'_>) -> Result<()> {
    let mut helm = release.namespace.command("helm");
    output(helm.args(["upgrade", "--reuse-values", "db"]).arg(chart())).map(drop)
}

fn latest_under_helm(node: &Node, name: &str, server: Server) -> Result<()> {
    let trial = start_released(node, name, server, Tool::Helm, LATEST_RELEASE)?;
    let original = trial.release.secrets()?;
    upgrade_reusing_values(&trial.release)?;
    ensure!(trial.release.secrets()? == original, "the upgrade changed a Secret");
    trial.release.namespace.helm("rollback db 1")?;
    ensure!(trial.release.secrets()? == original, "the rollback changed a Secret");
    trial.finish()
}

fn latest_under_argo_cd(node: &Node, name: &str, server: Server) -> Result<()> {
    sync_released(node, name, server, LATEST_RELEASE)?.finish()
}

fn sync_released<'a>(
    node: &'a Node,
    name: &str,
    server: Server,
    commit: &str,
) -> Result<Trial<'a>> {
    let mut trial = start_released(node, name, server, Tool::ArgoCd, commit)?;
    let original = trial.release.secrets()?;
    trial.release.upgrade(json!({}))?;
    ensure!(trial.release.secrets()? == original, "the sync changed or pruned a Secret");
    trial.suffer(Mishap::DeletePod(0))?;
    Ok(trial)
}

fn first_under_helm(node: &Node, name: &str, server: Server) -> Result<()> {
    let mut trial = start_released(node, name, server, Tool::Helm, FIRST_CHART)?;
    let original = trial.release.secrets()?;
    upgrade_reusing_values(&trial.release)?;
    ensure!(trial.release.secrets()? == original, "the upgrade changed a Secret");

    trial.release.upgrade(json!({"tls": {"extraDnsNames": ["etcd.test"], "renew": 1}}))?;
    let changed = trial.release.changed_secrets(&original)?;
    ensure!(changed == ["db-client-tls", "db-tls"], "the renewal changed {changed:?}");
    trial.suffer(Mishap::DeletePod(0))?;
    let mut config = trial.release.pod_config(0)?;
    config.tls.iter_mut().for_each(|tls| tls.server_name = Some("etcd.test".to_owned()));
    read(config)?;
    trial.finish()
}

fn first_under_argo_cd(node: &Node, name: &str, server: Server) -> Result<()> {
    let trial = sync_released(node, name, server, FIRST_CHART)?;
    // A sync looks like an installation, and must not found an empty cluster in the lost one's place.
    let mut release = trial.release;
    release.namespace.kubectl("delete --wait=false configmap/db-cluster pvc/data-db-0 pod/db-0")?;
    release.upgrade(json!({}))?;
    release.wait_for_event(0, "recover")?;
    release.check_never_started(0)?;
    release.finish();
    Ok(())
}

fn forbidden_changes(node: &Node, name: &str, server: Server) -> Result<()> {
    let values = json!({"replicaCount": 1, "auth": {"enabled": true}});
    let mut trial = Trial::start(Release::install(node, name, server, values)?)?;
    let release = &mut trial.release;
    check_password_is_required(release)?;
    let (secrets, pods) = (release.secrets()?, release.pod_uids()?);
    let mut changes = vec![
        (json!({"clusterDomain": "corp.test"}), "clusterDomain must stay cluster.local"),
        (json!({"fullnameOverride": "other"}), "cannot rename db to other"),
    ];
    changes.extend(match server {
        Server::Quorate => [(json!({"server": "etcd"}), "server must stay quorate")],
        _ => [(json!({"etcd": {"image": {"tag": "v3.8.0"}}}), "Upgrade to 3.7 first")],
    });
    for (change, cause) in changes {
        expect_failure(release.upgrade(change), cause)?;
    }
    ensure!(release.secrets()? == secrets, "a refused upgrade changed a Secret");

    // Neither may be replaced, because the running cluster would reject the new one.
    release.namespace.kubectl("delete secret db-ca db-root")?;
    expect_failure(release.upgrade(json!({})), "Secret db-root is missing")?;
    let root = json!({"name": "db-root"});
    let root =
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": root, "data": secrets["db-root"]});
    release.namespace.apply(&root.to_string())?;
    expect_failure(release.upgrade(json!({"tls": {"renew": 1}})), "Secret db-ca is missing")?;
    release.upgrade(json!({}))?;
    ensure!(release.changed_secrets(&secrets)? == ["db-ca"], "a Secret was replaced");
    ensure!(release.pod_uids()? == pods, "the pod was restarted");
    trial.finish()
}

/// The second part follows "Upgrade while a member is down" in docs/helm.md.
fn repairs(node: &Node, name: &str, server: Server) -> Result<()> {
    let mut trial = Trial::start(Release::install(node, name, server, json!({}))?)?;
    trial.suffer(Mishap::RollBack)?;

    let release = &mut trial.release;
    let set_strategy = |release: &Release<'_>, strategy| {
        let patch = json!({"spec": {"updateStrategy": strategy}});
        release.namespace.kubectl(&format!("patch sts/db -p {patch}"))
    };
    let repair = json!({"resources": {"requests": {"memory": "65Mi"}}});
    release.take_down(1)?;
    let others =
        |release: &Release<'_>| release.pod_uids().map(|uids| [0, 2].map(|n| uids[n].clone()));
    let before = others(release)?;
    expect_failure(release.upgrade(repair.clone()), "OnDelete")?;
    set_strategy(release, json!({"type": "OnDelete", "rollingUpdate": null}))?;
    release.upgrade(repair)?;
    release.namespace.kubectl("delete --wait=false pod/db-1")?;
    release.bring_back(1)?;
    wait_for("db-1 to vote", || release.voter_id(1))?;
    let memory = "/spec/containers/0/resources/requests/memory";
    ensure!(release.namespace.field("pods/db-1", memory)? == "65Mi", "db-1 was not repaired");
    ensure!(others(release)? == before, "a healthy member was restarted first");
    set_strategy(release, json!({"type": "RollingUpdate"}))?;
    trial.finish()
}

/// Without a quorum, any change may be the repair, except an image that cannot start.
fn without_quorum(node: &Node, name: &str, server: Server) -> Result<()> {
    let mut trial =
        Trial::start(Release::install(node, name, server, json!({"replicaCount": 2}))?)?;
    let release = &mut trial.release;
    release.take_down(1)?;
    release.namespace.kubectl("wait --for=condition=Ready=false --timeout=2m pod/db-0")?;
    let skips_a_release = json!({"etcd": {"image": {"tag": "v3.8.0"}}});
    expect_failure(release.upgrade(skips_a_release), "Upgrade to 3.7 first")?;
    release.upgrade(json!({"resources": {"requests": {"memory": "65Mi"}}}))?;
    release.bring_back(1)?;
    trial.finish()
}
