//! Follows "Move off Bitnami's chart" in `docs/helm.md`, from a release that imitates that chart, and
//! `doctor`'s advice for such a release.

use std::fs;

use anyhow::{Context, Result, ensure};
use quorate_client::{Client, Config, Credentials};
use serde_json::{Value, json};
use testbed::{docs, output};

use crate::load::{Load, Write, missing};
use crate::parallel::{block_on, wait_for};
use crate::release::chart;
use crate::{Node, Release, Server, Trial, in_parallel};

/// As in the manifest.
const PASSWORD: &str = "s3cret: $HOME";

#[derive(Debug)]
struct Case {
    name: &'static str,
    server: Server,
    old_size: usize,
    /// Why the pods wait for a recovery. `None` if they start on the old data.
    obstacle: Option<&'static str>,
}

#[test]
#[ignore = "long"]
fn a_release_moves_off_bitnami_in_place() -> Result<()> {
    let node = Node::start(&[Server::Etcd36])?;
    let case = |name, server, old_size, obstacle| Case { name, server, old_size, obstacle };
    let cases = [
        case("quorate", Server::Quorate, 3, Some("was written with server=etcd")),
        case("etcd", Server::Etcd36, 3, None),
        case("tls", Server::Etcd36, 1, Some("belongs to the member at http://db-")),
    ];
    in_parallel(&cases, |case| {
        move_in_place(Release::prepare(&node, case.name, case.server)?, case)
    })
}

/// The image lacks Bitnami's script, so the advice is that for a plain StatefulSet.
#[test]
#[ignore = "long"]
fn doctor_brings_a_removed_member_back() -> Result<()> {
    let node = Node::start(&[Server::Etcd36])?;
    let release = Release::prepare(&node, "removed", Server::Etcd36)?;
    install_bitnami(&release, 3)?;
    let laptop = &release.namespace;
    let id = wait_for("the member", || {
        let members = laptop.kubectl("quorate member list")?;
        let row = members.lines().find(|row| row.contains(" db-0, ")).context("not listed")?;
        Ok(row.split(',').next().unwrap_or_default().to_owned())
    })?;
    let remove = format!("quorate member remove {id} --endpoints http://db-1:2379");
    wait_for("the removal", || laptop.kubectl(&remove))?;
    let finding = wait_for("the cause", || {
        let report =
            laptop.command("kubectl").args(["quorate", "doctor", "-w", "json"]).output()?;
        let finding = serde_json::from_slice::<Value>(&report.stdout)?["findings"][0].take();
        ensure!(finding["title"] == "db-0 is down: it was removed from the cluster", "{finding}");
        Ok(finding)
    })?;
    let [prepare, replace, resume] = &finding["remedies"].as_array().context("no remedies")?[..]
    else {
        anyhow::bail!("other remedies: {finding}");
    };
    for remedies in [&[prepare, replace][..], &[resume]] {
        let commands = remedies.iter().filter_map(|remedy| remedy["commands"].as_array()).flatten();
        for command in commands.filter_map(Value::as_str) {
            output(laptop.command("sh").args(["-c", command]))?;
        }
        wait_for("three members", || {
            let report = laptop.kubectl("quorate doctor")?;
            ensure!(report.contains("3 of 3"), "{report}");
            Ok(())
        })?;
    }
    release.finish();
    Ok(())
}

fn move_in_place(mut release: Release<'_>, case: &Case) -> Result<()> {
    let writes = install_bitnami(&release, case.old_size)?;
    let [save, values, replace, recover] = &code_blocks()?[..] else {
        anyhow::bail!("the page has other steps");
    };
    let mut values: Value = serde_yaml_ng::from_str(values)?;
    if case.name == "tls" {
        // The chart's defaults, whose user does not own the old files.
        values = json!({"auth": values["auth"]});
    }
    values["replicaCount"] = case.old_size.max(2).into();
    for (name, value) in values.as_object().context("no values")? {
        release.values[name] = value.clone();
    }
    fs::write(release.namespace.dir.join("values.yaml"), release.values.to_string())?;
    let run = |script: &str| output(release.namespace.command("sh").args(["-ec", script]));
    run(save)?;
    run(replace)?;
    if let Some(obstacle) = case.obstacle {
        release.wait_for_event(0, obstacle)?;
        (0..release.size()).try_for_each(|pod| release.check_never_started(pod))?;
        println!("{}: {}", case.name, run(&format!("{} --yes", recover.trim()))?);
    }
    release.wait_until_whole()?;
    for pod in 0..release.size() {
        ensure!(missing(&writes, &release.client(pod)?)?.is_empty(), "db-{pod} lacks writes");
    }
    let trial = Trial::start(release)?;
    let is_same = trial.cluster_id == writes[0].cluster_id;
    ensure!(is_same == case.obstacle.is_none(), "only a recovery must change the cluster ID");
    trial.finish()
}

/// The section's code blocks, for a release named `db`.
fn code_blocks() -> Result<Vec<String>> {
    let page = docs::read("docs/helm.md");
    let section = page.split("\n## ").find(|text| text.starts_with("Move off Bitnami's chart\n"));
    let page = section.context("the page has no such section")?.replace("old-etcd", "db");
    let packaged = concat!("./quorate-", env!("CARGO_PKG_VERSION"), ".tgz");
    ensure!(page.contains(packaged), "the page does not name {packaged}");
    let page = page.replace(packaged, &chart().display().to_string());
    let blocks = page.split("```").skip(1).step_by(2);
    Ok(blocks.filter_map(|block| Some(block.split_once('\n')?.1.to_owned())).collect())
}

/// Installs the release `old`, enables authentication as Bitnami's image does, and writes to it.
fn install_bitnami(release: &Release<'_>, size: usize) -> Result<Vec<Write>> {
    let mut manifest = include_str!("../manifests/bitnami.yaml").replace("r-etcd", "db");
    if size == 1 {
        // Its default, for which the chart sets no initial cluster.
        manifest = manifest.replace("replicas: 3", "replicas: 1");
        manifest = manifest.replace("ETCD_INITIAL_CLUSTER", "UNUSED");
    }
    let directory = release.namespace.dir.join("bitnami");
    fs::create_dir_all(directory.join("templates"))?;
    fs::write(directory.join("Chart.yaml"), "{apiVersion: v2, name: etcd, version: 12.0.20}")?;
    fs::write(directory.join("templates/all.yaml"), manifest)?;
    release.namespace.helm("install old ./bitnami")?;

    let config =
        |pod| anyhow::Ok(Config::new([format!("http://{}:2379", release.pod_address(pod)?)]));
    let connect = |config| anyhow::Ok(block_on(Client::connect(config))?);
    let members = (0..size).map(|pod| connect(wait_for("an address", || config(pod))?));
    let members = members.collect::<Result<Vec<_>>>()?;
    let load = Load::start(config(0)?, &members)?;
    let credentials = Credentials::Password { user: "root".into(), password: PASSWORD.into() };
    let auth = members[0].auth();
    block_on(auth.user_add("root", Some(PASSWORD)))?;
    block_on(auth.role_add("root"))?;
    block_on(auth.user_grant_role("root", "root"))?;
    block_on(auth.enable())?;
    load.configure(Config { credentials: Some(credentials), ..config(0)? });
    load.next_write()?;
    Ok(load.writes())
}
