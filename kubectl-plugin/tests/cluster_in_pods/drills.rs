//! Restores of a whole release: from a copy of its volumes, and from its store.

use std::fs;

use anyhow::{Context, Result, ensure};
use quorate_client::proto::etcdserverpb::{Member, PutRequest};
use quorate_client::{Client, Config};
use serde_json::{Value, json};
use testbed::output;

use crate::load::{Load, missing};
use crate::parallel::{block_on, wait_for};
use crate::release::{backup_values, chart};
use crate::{Mishap, Node, Release, Server, Trial, in_parallel};

const SERVERS: [(&str, Server); 2] = [("quorate", Server::Quorate), ("etcd", Server::Etcd37)];
const SIZE: usize = 2;

#[test]
#[ignore = "long"]
fn a_copy_of_the_volumes_becomes_a_separate_cluster() -> Result<()> {
    let node = Node::start(&[Server::Etcd37])?;
    in_parallel(&SERVERS, |&(name, server)| copy_volumes(&node, name, server))
}

#[test]
#[ignore = "long"]
fn a_release_is_restored_from_its_store_three_times() -> Result<()> {
    let node = Node::start(&[Server::Etcd37])?;
    in_parallel(&SERVERS, |&(name, server)| {
        restore_repeatedly(Release::prepare(&node, name, server)?)
    })
}

/// Without TLS, nothing but the start decision keeps the copy away from the original. The copy also
/// has the original's ConfigMap and store.
fn copy_volumes(node: &Node, name: &str, server: Server) -> Result<()> {
    let values = json!({
        "replicaCount": SIZE,
        "tls": {"enabled": false},
        "backup": backup_values(node, name),
        // A busy test host must not cause an election.
        "config": {"heartbeat-interval": 500, "election-timeout": 5000},
    });
    let Trial { load, release, .. } =
        Trial::start(Release::install(node, name, server, values.clone())?)?;
    let copied_writes = load.writes();
    drop(load);
    let mut copy = Release::prepare(node, &format!("{name}-copy"), server)?;
    (0..SIZE).try_for_each(|pod| copy_volume(&release, &copy, pod))?;
    put(&release.client(0)?, "only-original")?;
    let original = Trial::start(release)?;
    original.back_up()?;
    // With its agent silent, the original would look as if the copy had replaced it.
    original.release.namespace.kubectl("delete deployment db-backup --cascade=foreground")?;
    let (before, old_record) = (state(&original.release)?, record(&original.release)?);

    copy.upgrade(values)?;
    set_record(&copy, &old_record)?;
    for pod in 0..SIZE {
        copy.wait_for_event(pod, &format!("at http://db-{pod}.db-headless.{name}.svc"))?;
        copy.check_never_started(pod)?;
    }
    let printed = copy.namespace.kubectl("quorate recover --yes")?;
    original.log(&printed);
    ensure!(printed.contains("a new, separate cluster"), "the plan does not say so");
    copy.wait_until_whole()?;
    ensure!(missing(&copied_writes, &copy.client(1)?)?.is_empty(), "the copy lacks writes");
    ensure!(!has(&copy.client(0)?, "only-original")?, "the copy has the store's later data");
    put(&copy.client(0)?, "only-copy")?;
    let mut copy = Trial::start(copy)?;
    ensure!(copy.cluster_id != original.cluster_id, "the copy has the original's cluster ID");
    for member in state(&copy.release)?.1 {
        let is_own = member.peer_ur_ls.iter().all(|url| url.contains("-copy.svc"));
        ensure!(is_own && before.1.iter().all(|old| old.id != member.id), "{member:?}");
    }
    check_store(&copy.release, copy.cluster_id, original.cluster_id)?;

    let after = state(&original.release)?;
    ensure!(after == before, "the term and the members were {before:?}, and are {after:?}");
    ensure!(!has(&original.release.client(0)?, "only-copy")?, "the original has the copy's key");
    original.finish()?;
    survive_old_record(&mut copy, old_record)?;
    copy.finish()
}

/// Copies a running member's volume to a claim in another namespace, like a volume snapshot.
fn copy_volume(from: &Release<'_>, to: &Release<'_>, pod: usize) -> Result<()> {
    let (source, name) = (from.volume(pod)?, format!("{}-{pod}", to.namespace.name));
    // The copy is consistent if the source has not changed meanwhile.
    let script = format!(
        "cd /volumes && rm -rf {name} && cp -a --sparse=always {source} {name} && diff -rq {source} {name}"
    );
    wait_for("a consistent copy", || from.namespace.node.host().run(&script))?;
    let mut spec =
        from.namespace.node.get(&format!("/api/v1/persistentvolumes/{source}"))?["spec"].take();
    (spec["local"]["path"], spec["storageClassName"]) =
        (json!(format!("/volumes/{name}")), json!("copy"));
    spec["claimRef"].take();
    let claim = json!({
        "storageClassName": "copy", "volumeName": name, "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": "8Gi"}},
    });
    let object = |kind, name, spec| json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "spec": spec});
    let volume = object("PersistentVolume", name, spec);
    let claim = object("PersistentVolumeClaim", format!("data-db-{pod}"), claim);
    to.namespace.apply(&format!("{volume}\n{claim}"))
}

/// The store has both clusters, and the recovery has added nothing to the original's backups. `latest`
/// means the copy only if the copy is named, as in its pods. The backup pod reports on its own cluster.
fn check_store(copy: &Release<'_>, copy_id: u64, original_id: u64) -> Result<()> {
    let agent = |command| {
        copy.namespace.kubectl(&format!("exec db-0 -c agent -- quorate backup {command}"))
    };
    let list = agent(format!("list --cluster-id {original_id:x} --output json"))?;
    ensure!(list.contains("snapshot") && !list.contains("rescued"), "{list}");
    let fetched = agent("fetch latest /tmp/latest.db".into())?;
    ensure!(fetched.contains(&format!("of timeline {copy_id:x}.")), "{fetched}");
    // The pod's variable names the copy, so the flag replaces it with an address that neither cluster has.
    let error = agent("fetch latest /tmp/unnamed.db --endpoints 127.0.0.1:1".into())
        .err()
        .context("one cluster is live")?;
    ensure!(error.to_string().contains("backups of 2 clusters"), error);
    let check = "exec deployment/db-backup -- quorate backup check";
    wait_for("the backups to be healthy", || copy.namespace.kubectl(check)).map(drop)
}

/// The ConfigMap is restored from before the recovery, and from during it.
fn survive_old_record(trial: &mut Trial<'_>, before: Value) -> Result<()> {
    let pods = |release: &Release<'_>| {
        let all = release.pods()?.into_iter().map(|mut pod| pod["metadata"].take());
        anyhow::Ok(Vec::from_iter(all.map(|pod| json!([pod["uid"], pod["deletionTimestamp"]]))))
    };
    let (old_pods, current) = (pods(&trial.release)?, record(&trial.release)?);
    let mut during = before.clone();
    during["recovering"] = json!("db-0");
    for old in [before, during] {
        set_record(&trial.release, &old)?;
        wait_for("the record to be corrected", || {
            let found = record(&trial.release)?;
            let is_current = found["cluster_id"] == current["cluster_id"];
            ensure!(is_current && found["recovering"].is_null(), "{found}");
            Ok(())
        })?;
    }
    trial.load.next_write()?;
    ensure!(pods(&trial.release)? == old_pods, "a pod was deleted");
    trial.suffer(Mishap::DeleteAllPods)
}

fn record(release: &Release<'_>) -> Result<Value> {
    wait_for("a record that names the cluster", || {
        let text = release.namespace.field("configmaps/db-cluster", "/data/record")?;
        let record: Value = serde_json::from_str(&text)?;
        ensure!(!record["cluster_id"].is_null(), "{record}");
        Ok(record)
    })
}

fn set_record(release: &Release<'_>, record: &Value) -> Result<()> {
    let patch = json!({"data": {"record": record.to_string()}});
    release.namespace.kubectl(&format!("patch configmap db-cluster --patch {patch}")).map(drop)
}

/// The Raft term, and the members.
fn state(release: &Release<'_>) -> Result<(u64, Vec<Member>)> {
    let list =
        wait_for("the members", || Ok(block_on(release.client(0)?.cluster().member_list())?))?;
    let mut members = list.members;
    members.sort_by_key(|member| member.id);
    Ok((list.header.context("no header")?.raft_term, members))
}

fn put(client: &Client, key: &'static str) -> Result<()> {
    let request = PutRequest { key: key.into(), ..Default::default() };
    wait_for("a write", || Ok(block_on(client.kv().put(request.clone()))?)).map(drop)
}

fn has(client: &Client, key: &'static str) -> Result<bool> {
    Ok(!wait_for("a read", || Ok(block_on(client.kv().get(key))?))?.kvs.is_empty())
}

/// Each release has another name, and is lost with its volume. The next one must have every write
/// up to the last backup, and no older cluster's state instead.
fn restore_repeatedly(mut release: Release<'_>) -> Result<()> {
    let namespace = &release.namespace;
    let backup = backup_values(namespace.node, &namespace.name);
    (release.values["replicaCount"], release.values["tls"]) = (json!(1), json!({"enabled": false}));
    release.values["backup"] = backup.clone();
    let install = |name: &str, values: &Value| {
        fs::write(namespace.dir.join("values.json"), values.to_string())?;
        output(
            namespace.command("helm").args(["install", "-f", "values.json", name]).arg(chart()),
        )?;
        let address = namespace.field(&format!("services/{name}"), "/spec/clusterIP")?;
        anyhow::Ok(Config::new([format!("http://{address}:2379")]))
    };
    let load = Load::start(install("first", &release.values)?, &[])?;
    release.values["restore"] = json!({"store": backup["store"]});
    for [lost, name] in [["first", "second"], ["second", "third"], ["third", "fourth"]] {
        let safe = load.next_write()?;
        let back_up = format!("exec deployment/{lost}-backup -- quorate backup now");
        wait_for("a backup", || namespace.kubectl(&back_up))?;
        namespace.helm(&format!("uninstall {lost}"))?;
        namespace.kubectl("wait --for=delete pod --all --timeout=3m")?;
        namespace.kubectl(&format!("delete pvc data-{lost}-0"))?;

        let config = install(name, &release.values)?;
        load.configure(config.clone());
        ensure!(load.next_write()?.cluster_id != safe.cluster_id, "{name} has the old ID");
        let member = block_on(Client::connect(config))?;
        let n_lost = load.accept_loss(&member, safe.cluster_id, safe.revision)?;
        load.verify(&member).context(name)?;
        println!("{}: {name} lacks {n_lost} writes since the backup", namespace.name);
    }
    release.finish();
    Ok(())
}
