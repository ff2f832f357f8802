//! The chart's optional values and its guards.

use std::fs;

use anyhow::{Context, Result, ensure};
use quorate_client::{Client, Config, EtcdError};
use serde_json::{Value, json};
use testbed::{Leaf, Pki, Version, output, reference};

use crate::load::missing;
use crate::mishap::{Survivor, Wipe};
use crate::parallel::{block_on, wait_for};
use crate::release::backup_values;
use crate::{Mishap, Node, Release, Server, Trial, in_parallel};

pub type Case = fn(&Node, &str, Server) -> Result<()>;

// Passwords and snapshot files depend on the server, so both servers run those cases.
const ON_QUORATE: [(&str, Case); 3] =
    [("password", root_password), ("own-secrets", own_secrets), ("no-tls", no_tls)];

const ON_ETCD: [(&str, Case); 3] = [
    ("password", root_password),
    ("refusal", refused_scale_down),
    ("from-file", start_from_a_file),
];

const SOURCES: [(&str, Case); 3] = [
    ("from-backup", start_from_a_scheduled_backup),
    ("from-file", start_from_a_file),
    ("start-over", start_over),
];

#[test]
#[ignore = "long"]
fn chart_features_on_quorate() -> Result<()> {
    run(Server::Quorate, &ON_QUORATE)
}

#[test]
#[ignore = "long"]
fn chart_features_on_etcd() -> Result<()> {
    run(Server::Etcd37, &ON_ETCD)
}

#[test]
#[ignore = "long"]
fn quorate_starts_from_each_source() -> Result<()> {
    run(Server::Quorate, &SOURCES)
}

#[test]
#[ignore = "long"]
fn backups_on_a_volume_restore_a_chosen_cluster() -> Result<()> {
    let node = Node::start(&[Server::Etcd37])?;
    let cases = [("quorate", Server::Quorate), ("etcd", Server::Etcd37)];
    in_parallel(&cases, |(name, server)| backups_on_a_volume(&node, name, *server))
}

/// Also covers a password under a custom key, and pods that get their user from elsewhere.
#[test]
#[ignore = "long"]
fn volumes_of_root_name_their_remedy() -> Result<()> {
    const REMEDY: &str = "chown -R 65532:65532";
    let node = Node::start(&[])?;
    let mut release = Release::prepare(&node, "root-owned", Server::Quorate)?;
    for claim in ["data-db-0", "backups"] {
        node.host().run(&format!("mkdir --mode 755 /volumes/{claim}"))?;
        let class = "storageClassName: manual, accessModes: [ReadWriteOnce]";
        release.namespace.apply(&format!(
            "apiVersion: v1\nkind: PersistentVolume\nmetadata: {{name: {claim}}}\n\
             spec: {{{class}, capacity: {{storage: 8Gi}}, hostPath: {{path: /volumes/{claim}}}}}\n\
             ---\napiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {{name: {claim}}}\n\
             spec: {{{class}, volumeName: {claim}, resources: {{requests: {{storage: 8Gi}}}}}}"
        ))?;
    }
    release.namespace.kubectl("create secret generic own --from-literal etcd-root=secret")?;
    release.upgrade(json!({
        "replicaCount": 1,
        "auth": {"enabled": true, "existingSecret": "own", "existingSecretPasswordKey": "etcd-root"},
        "podSecurityContext": {"enabled": false},
        "backup": {"store": "/backups"},
        "extraVolumes": [{"name": "backups", "persistentVolumeClaim": {"claimName": "backups"}}],
        "extraVolumeMounts": [{"name": "backups", "mountPath": "/backups"}],
    }))?;
    release.wait_for_event(0, REMEDY)?;
    node.host().run(&format!("{REMEDY} /volumes/data-db-0"))?;
    release.wait_until_whole()?;
    check_password_is_required(&release)?;
    release.namespace.kubectl("quorate get any")?;

    expect_failure(release.namespace.helm("test db"), "db-test-backup")?;
    for container in ["db-test-backup", "deployment/db-backup --container settle"] {
        let log = release.namespace.kubectl(&format!("logs {container}"))?;
        ensure!(log.contains(REMEDY), "{log}");
    }
    node.host().run(&format!("{REMEDY} /volumes/backups"))?;
    // The pause before the agent retries may be longer than `helm test` waits.
    release.namespace.kubectl("delete pod --selector app.kubernetes.io/component=backup")?;
    release.namespace.helm("test db --logs")?;
    release.finish();
    Ok(())
}

fn run(server: Server, cases: &[(&str, Case)]) -> Result<()> {
    let node = Node::start(&[server, Server::Etcd36])?;
    in_parallel(cases, |(name, case)| case(&node, name, server))
}

pub fn read(config: Config) -> quorate_client::Result<()> {
    block_on(block_on(Client::connect(config))?.kv().get("any")).map(drop)
}

pub fn check_password_is_required(release: &Release<'_>) -> Result<()> {
    wait_for("a read without the password to be rejected", || {
        let error = read(Config { credentials: None, ..release.service_config()? }).err();
        let error = error.context("it succeeds")?;
        let is_denied =
            matches!(error.etcd(), Some(EtcdError::UserNameIsEmpty | EtcdError::PermissionDenied));
        ensure!(is_denied, error);
        Ok(())
    })
}

fn root_password(node: &Node, name: &str, server: Server) -> Result<()> {
    let release = Release::install(node, name, server, json!({"auth": {"enabled": true}}))?;
    check_password_is_required(&release)?;
    release.namespace.helm("test db")?;
    let mut trial = Trial::start(release)?;
    trial.suffer(Mishap::WipeOne(0, Wipe::Claim))?;
    trial.suffer(Mishap::Reinstall)?;
    trial.suffer(Mishap::WipeAllBut(1, Survivor::Runs, Wipe::Claim))?;
    trial.suffer(Mishap::Scale(1))?;
    check_password_is_required(&trial.release)?;
    trial.finish()
}

fn own_secrets(node: &Node, name: &str, server: Server) -> Result<()> {
    let mut release = Release::prepare(node, name, server)?;
    let pki = Pki::new(&release.namespace.dir)?;
    let names = ["db", "*.db-headless"].map(|host| format!("{host}.{name}.svc.cluster.local"));
    let leaf =
        Leaf { file: "own", common_name: "own", names: &[&names[0], &names[1]], ..Leaf::default() };
    let issue = |release: &Release<'_>, leaf: &Leaf<'_>| {
        let pair = pki.issue(leaf)?;
        release.namespace.apply(&release.namespace.kubectl(
            "create secret generic own --dry-run=client --output yaml \
             --from-file ca.crt=ca.pem,tls.crt=own.pem,tls.key=own.key \
             --from-literal password=a:b$(c)'d",
        )?)?;
        anyhow::Ok(fs::read_to_string(pair.cert)?)
    };
    issue(&release, &Leaf { names: &[&names[0]], ..leaf })?;
    release.upgrade(json!({"tls": {"existingSecret": "own"}}))?;
    release.wait_for_event(1, &format!("valid for {}", names[1]))?;
    issue(&release, &leaf)?;
    release.wait_until_whole()?;
    let mut anonymous = release.pod_config(0)?;
    let tls = anonymous.tls.as_mut().context("no TLS")?;
    (tls.cert, tls.key) = (None, None);
    ensure!(read(anonymous).is_err(), "a client without a certificate can read");

    let mut trial = Trial::start(release)?;
    // As cert-manager does, without Helm.
    trial.release.wait_until_served(&issue(&trial.release, &leaf)?)?;
    trial.release.roll_out(json!({"auth": {"enabled": true, "existingSecret": "own"}}))?;
    check_password_is_required(&trial.release)?;
    trial.finish()
}

fn no_tls(node: &Node, name: &str, server: Server) -> Result<()> {
    let release = Release::install(node, name, server, json!({"tls": {"enabled": false}}))?;
    release.namespace.helm("test db")?;
    let mut trial = Trial::start(release)?;
    trial.suffer(Mishap::WipeOne(2, Wipe::Directory))?;
    expect_failure(trial.release.upgrade(json!({"tls": {"enabled": true}})), "must stay false")?;
    trial.finish()
}

fn refused_scale_down(node: &Node, name: &str, server: Server) -> Result<()> {
    let mut trial = Trial::start(Release::install(node, name, server, json!({}))?)?;
    let voters = |release: &Release<'_>| {
        (0..3).map(|pod| wait_for("an ID", || release.voter_id(pod))).collect::<Result<Vec<_>>>()
    };
    let before = voters(&trial.release)?;
    trial.release.take_down(1)?;
    expect_failure(trial.release.namespace.helm("test db"), "db-test")?;
    expect_failure(trial.release.upgrade(json!({"replicaCount": 2})), "cannot scale down to 2")?;
    trial.load.next_write()?;
    trial.release.bring_back(1)?;
    ensure!(voters(&trial.release)? == before, "a member was replaced");
    trial.suffer(Mishap::Scale(2))?;
    trial.finish()
}

/// Deleting the release and its claims is the way to get an empty cluster. The load must notice.
fn start_over(node: &Node, name: &str, server: Server) -> Result<()> {
    let release = Release::install(node, name, server, json!({"replicaCount": 1}))?;
    let Trial { load, mut release, cluster_id } = Trial::start(release)?;
    release.namespace.kubectl("exec db-0 -- etcdctl del --prefix /load/")?;
    expect_failure(load.verify(&release.client(0)?), "writes are lost")?;
    release.uninstall()?;
    release.namespace.kubectl("delete pvc --all")?;
    release.upgrade(json!({}))?;
    load.configure(release.service_config()?);
    ensure!(load.next_write()?.cluster_id != cluster_id, "the new cluster has the old ID");
    expect_failure(load.verify(&release.client(0)?), "an empty member served")?;
    release.finish();
    Ok(())
}

pub fn expect_failure<T>(result: Result<T>, cause: &str) -> Result<()> {
    let error = result.err().with_context(|| format!("no failure with `{cause}`"))?;
    ensure!(error.to_string().contains(cause), "`{cause}` is not in: {error}");
    Ok(())
}

fn start_from_a_scheduled_backup(node: &Node, name: &str, server: Server) -> Result<()> {
    let mut backup = backup_values(node, name);
    backup["schedule"] = json!("*/10 * * * * *");
    let values = json!({"replicaCount": 1, "backup": backup});
    let source = Trial::start(Release::install(node, &format!("{name}-source"), server, values)?)?;
    // Twice, because the agent's first backup does not wait for the schedule.
    wait_for_backup(&source)?;
    let writes = source.load.writes();
    wait_for_backup(&source)?;
    let source_id = source.cluster_id;
    source.finish()?;

    let values =
        json!({"restore": {"store": backup["store"]}, "backup": backup_values(node, "copy")});
    let copy = Release::install(node, name, server, values)?;
    ensure!(missing(&writes, &copy.client(2)?)?.is_empty(), "the copy lacks writes");
    let mut copy = Trial::start(copy)?;
    ensure!(copy.cluster_id != source_id, "the copy has the source's cluster ID");
    // The founding pod must not restore a second time.
    copy.suffer(Mishap::WipeOne(0, Wipe::Claim))?;
    copy.finish()
}

fn backups_on_a_volume(node: &Node, name: &str, server: Server) -> Result<()> {
    let mut release = Release::prepare(node, name, server)?;
    // All pods are on one node, so they can share this claim.
    release.namespace.apply(
        "apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: backups}\n\
         spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}",
    )?;
    release.roll_out(json!({
        "replicaCount": 1,
        "backup": {"store": "/backups"},
        "extraVolumes": [{"name": "backups", "persistentVolumeClaim": {"claimName": "backups"}}],
        "extraVolumeMounts": [{"name": "backups", "mountPath": "/backups"}],
    }))?;
    let mut trial = Trial::start(release)?;
    wait_for("the backup agent", || trial.back_up())?;
    trial.suffer(Mishap::WipeAll(Wipe::Claim))?;
    let writes = trial.load.writes();
    trial.back_up()?;

    let Trial { load, mut release, cluster_id } = trial;
    drop(load);
    let reinstall = |release: &mut Release<'_>, values| {
        release.uninstall()?;
        release.namespace.kubectl("delete pvc/data-db-0")?;
        release.upgrade(values)
    };
    reinstall(&mut release, json!({}))?;
    release.wait_for_event(0, &format!("this release has backups of cluster {cluster_id:x}"))?;
    release.check_never_started(0)?;
    let doctor = "quorate doctor";
    expect_failure(release.namespace.kubectl(doctor), "--field-selector reason=Waiting")?;

    // A store that cannot be read may have such backups too.
    let mut mistyped = backup_values(node, name);
    mistyped["store"] = json!("s3://bakups/db");
    release.upgrade(json!({"backup": mistyped}))?;
    release.wait_for_event(0, "cannot tell whether backup.store has backups")?;
    release.check_never_started(0)?;

    // An empty cluster takes the release's place, and its agent cannot start.
    release.roll_out(json!({"backup": {"store": ""}}))?;
    release.upgrade(json!({"backup": mistyped}))?;
    wait_for("a warning", || expect_failure(release.namespace.kubectl(doctor), "pod cannot run"))?;
    release.upgrade(json!({"backup": {"store": "/backups"}}))?;
    let back_up = "exec deployment/db-backup -- quorate backup now";
    wait_for("a backup", || release.namespace.kubectl(back_up))?;
    let check = "exec deployment/db-backup -- quorate backup check";
    expect_failure(release.namespace.kubectl(check), "backups of 2 clusters")?;
    reinstall(&mut release, json!({"restore": {"store": "/backups"}}))?;
    release.wait_for_event(0, "Set restore.clusterId to one of")?;
    release.roll_out(json!({"restore": {"clusterId": format!("{cluster_id:x}")}}))?;
    ensure!(missing(&writes, &release.client(0)?)?.is_empty(), "the restored cluster lacks writes");
    release.finish();
    Ok(())
}

/// Waits for a backup that has all writes so far.
fn wait_for_backup(trial: &Trial<'_>) -> Result<()> {
    let revision = trial.load.next_write()?.revision;
    wait_for("a scheduled backup", || {
        let list = "exec deployment/db-backup -- quorate backup list --output json";
        let list: Value = serde_json::from_str(&trial.release.namespace.kubectl(list)?)?;
        let mut backups = list["backups"].as_array().into_iter().flatten();
        ensure!(
            backups.any(|backup| backup["snapshot"]["revision"].as_i64() >= Some(revision)),
            "{list}"
        );
        Ok(())
    })
}

fn start_from_a_file(node: &Node, name: &str, server: Server) -> Result<()> {
    let mut copy = Release::prepare(node, name, server)?;
    copy.upgrade(json!({"restore": {"waitForFile": true}}))?;
    let values = json!({"replicaCount": 1, "tls": {"enabled": false}});
    let source =
        Trial::start(Release::install(node, &format!("{name}-source"), Server::Etcd36, values)?)?;
    for pod in 0..3 {
        copy.wait_for_event(pod, "--from-file")?;
        copy.check_never_started(pod)?;
    }
    let writes = source.load.writes();
    let mut etcdctl = std::process::Command::new(reference(Version::V3_6_18, "etcdctl"));
    etcdctl.arg("--endpoints").args(source.release.pod_config(0)?.endpoints);
    output(etcdctl.args(["snapshot", "save"]).arg(copy.namespace.dir.join("old.db")))?;
    source.finish()?;

    copy.namespace.kubectl("quorate recover --yes --from-file old.db")?;
    copy.wait_until_whole()?;
    ensure!(missing(&writes, &copy.client(2)?)?.is_empty(), "the copy lacks writes");
    let mut copy = Trial::start(copy)?;
    copy.suffer(Mishap::DeleteAllPods)?;
    copy.finish()
}
