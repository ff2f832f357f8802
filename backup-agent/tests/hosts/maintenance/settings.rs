//! `set` and `restart` on one layout, from the first look at the settings to the undo.

use anyhow::{Context, Result, bail, ensure};
use quorate_client::proto::etcdserverpb::PutRequest;
use serde_json::json;
use testbed::hosts::Layout;
use testbed::wait_for;

use super::servers::{V3_6, V3_7};
use super::site::{DEFAULT_QUOTA, FAILED, GIB, INVALID, QUOTA, REFUSED, Site, has_words};
use super::timeline::STATE_DIR;
use super::writer::Writer;
use crate::recovery::operator::dialogue;

const RAISE: &str = "set quota-backend-bytes=8GiB";
const CANCELLED: i32 = 130;

#[test]
fn a_setting_is_changed_and_undone_under_writes() -> Result<()> {
    let site = Site::start(Layout::CfsslUnit, V3_6, 3)?;
    let writer = Writer::start(&site)?;
    raise_and_undo(&site)?;
    writer.check(&site).map(drop)
}

#[test]
#[ignore = "long"]
fn plans_and_mistakes_change_nothing() -> Result<()> {
    let site = Site::start(Layout::CfsslUnit, V3_6, 3)?;
    // By its name, this member would go first.
    site.make_leader(0)?;
    look_without_changing(&site)?;
    refuse_mistakes(&site)
}

#[test]
#[ignore = "long"]
fn a_bad_value_is_rolled_back_and_one_member_restarts_under_writes() -> Result<()> {
    let site = Site::start(Layout::CfsslUnit, V3_6, 3)?;
    let writer = Writer::start(&site)?;
    roll_back_a_value_that_fails_at_the_start(&site)?;
    restart_one_member(&site)?;
    writer.check(&site).map(drop)
}

fn look_without_changing(site: &Site) -> Result<()> {
    let processes = site.processes()?;
    let definitions = site.definitions()?;
    site.exits(1, "set", 0, "trusted-ca-file")?;
    let shown = site.json(1, "set")?;
    assert_eq!(shown["different"], json!([]));
    assert_eq!(shown["members"][2]["settings"]["name"], "node3");
    assert_eq!(shown["members"][2]["release"], "etcd 3.6.18");

    site.exits(1, &format!("{RAISE} --dry-run"), 0, "/etc/systemd/system/etcd.service")?;
    let report = site.json(1, &format!("{RAISE} --dry-run"))?;
    let steps = report["plan"]["steps"].as_array().context("no steps")?;
    assert_eq!(
        Vec::from_iter(steps.iter().map(|step| &step["member"])),
        ["node2", "node3", "node1"]
    );
    site.exits(1, RAISE, REFUSED, "--yes")?;

    assert_eq!(site.processes()?, processes);
    assert_eq!(site.definitions()?, definitions);
    ensure!(site.lab.hosts.iter().all(|host| !host.path(STATE_DIR).join("maintenance").exists()));
    Ok(())
}

fn refuse_mistakes(site: &Site) -> Result<()> {
    for (arguments, code, words) in [
        ("set max-wals", INVALID, "NAME=VALUE"),
        ("set quota-backend-bytes=big", INVALID, "not a size"),
        ("set data-dir=/srv/etcd", REFUSED, "places its data"),
        ("set quota-backend-byts=1", REFUSED, "quota-backend-byts"),
        ("set max-wals=many", REFUSED, "many"),
        ("set log-level=inf", REFUSED, "debug, info"),
        ("set --remove snapshot-cont", INVALID, "snapshot-cont"),
        ("set --remove max-wals", 0, "No member has"),
        ("set election-timeout=100", REFUSED, "heartbeat"),
        ("set quota-backend-bytes=8", REFUSED, "stop all writes"),
        ("set --undo", REFUSED, "nothing to undo"),
        ("restart node9", INVALID, "node1, node2, node3"),
    ] {
        site.changes_nothing(1, &format!("{arguments} --yes"), code, words)?;
    }
    let unprivileged = "runuser -u admin -- quorate restart --yes 2>&1 || echo code $?";
    let printed = site.lab.hosts[1].run(unprivileged)?;
    ensure!(printed.contains("sudo") && printed.ends_with("code 7\n"), "{printed}");
    Ok(())
}

fn raise_and_undo(site: &Site) -> Result<()> {
    let before = site.make_leader(0)?;
    let original = site.processes()?;
    let definitions = site.definitions()?;
    let printed = site.roll(1, RAISE)?;
    site.check_quota(8 * GIB)?;
    assert_eq!(site.restarted_since(&original)?, [0, 1, 2]);
    let changed = site.processes()?;
    ensure!(
        changed[1..].iter().all(|it| it.started < changed[0].started),
        "the leader was not last"
    );
    let term = site.wait_until_healthy()?.term;
    ensure!(term <= before.term + 1, "the term has risen from {} to {term}", before.term);

    site.changes_nothing(1, &format!("{RAISE} --yes"), 0, "already")?;

    ensure!(has_words(&printed, "sudo quorate set --undo"));
    let report = site.json(2, "set --undo --yes")?;
    assert_eq!(report["is_complete"], true);
    assert_eq!(report["done"].as_array().map(Vec::len), Some(3));
    site.check_quota(DEFAULT_QUOTA)?;
    assert_eq!(site.definitions()?, definitions);
    site.changes_nothing(0, "set --undo --yes", 0, "nothing to undo")
}

/// etcd looks at the cipher suites only when it opens its listeners.
fn roll_back_a_value_that_fails_at_the_start(site: &Site) -> Result<()> {
    let before = site.processes()?;
    let definitions = site.definitions()?;
    let arguments = "set cipher-suites=nonsense --yes";
    let printed = site.exits(0, arguments, FAILED, "did not start")?;
    ensure!(printed.stderr.contains("nonsense"), "the error lacks the server's reason");
    let [failed] = site.restarted_since(&before)?[..] else { bail!("not one restart") };
    assert_eq!(site.definitions()?, definitions);
    site.members().try_for_each(|member| site.status(member).map(drop))?;

    // The log has gone on since.
    let command = printed.stderr.split('`').find(|part| part.starts_with("journalctl"));
    let command = command.context("no command for the log")?.replace('\n', " ");
    ensure!(site.lab.hosts[failed].run(&command)?.contains("nonsense"));
    site.changes_nothing(0, "set --undo --yes", 0, "has left no change")
}

fn restart_one_member(site: &Site) -> Result<()> {
    let before = site.processes()?;
    let host = &site.lab.hosts[0];
    dialogue(host, 100, "quorate restart node3", &[("Continue?", "no")], CANCELLED)?;
    assert_eq!(site.processes()?, before);
    dialogue(host, 100, "quorate restart node3", &[("Continue?", "yes")], 0)?;
    assert_eq!(site.restarted_since(&before)?, [2]);
    Ok(())
}

#[test]
#[ignore = "long"]
fn restart_checks_and_applies_an_edit_by_hand() -> Result<()> {
    let site = Site::start(Layout::TunedUnit, V3_7, 3)?;
    let edit = |script: &str| {
        site.lab.hosts[1].run(&format!("sed -i '{script}' /etc/systemd/system/etcd.service"))
    };
    edit("s/--quota-backend-bytes=.*/--quota-backend-byts=4294967296/")?;
    site.changes_nothing(0, "restart --yes", REFUSED, "quota-backend-byts")?;

    edit("s/-byts/-bytes/")?;
    let definitions = site.definitions()?;
    ensure!(site.roll(0, "restart")?.contains(QUOTA), "the plan does not name the edit");
    assert_eq!([site.quota(0)?, site.quota(1)?, site.quota(2)?], [8 * GIB, 4 * GIB, 8 * GIB]);
    assert_eq!(site.definitions()?, definitions);
    assert_eq!(site.json(0, "set")?["different"], json!([QUOTA]));

    // Only the member that differs has to restart, and its own value is the one to go back to.
    let before = site.processes()?;
    site.roll(0, RAISE)?;
    site.check_quota(8 * GIB)?;
    site.roll(0, "set --undo")?;
    assert_eq!(site.restarted_since(&before)?, [1]);
    assert_eq!(site.definitions()?, definitions);
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_full_database_gets_a_larger_quota_and_the_printed_step_clears_its_alarm() -> Result<()> {
    let site = Site::start(Layout::Systemd, V3_6, 3)?;
    site.roll(0, "set quota-backend-bytes=8MiB")?;
    let kv = site.client(0)?.kv();
    let put = PutRequest {
        key: "large".into(),
        value: vec![1_u8; 256 << 10].into(),
        ..PutRequest::default()
    };
    let is_full = || {
        let result = site.runtime.block_on(kv.put(put.clone()));
        result.is_err_and(|error| error.message().contains("space exceeded"))
    };
    ensure!((0..200).any(|_| is_full()), "the quota is not enforced");
    site.changes_nothing(1, "set quota-backend-bytes=1MiB --yes", REFUSED, "stop all writes")?;

    let printed = site.roll(1, "set quota-backend-bytes=1GiB")?;
    site.check_quota(GIB)?;
    ensure!(site.etcdctl("alarm list")?.contains("NOSPACE"));
    let line =
        printed.lines().find(|line| line.contains("alarm disarm")).context("no next step")?;
    site.lab.hosts[1].run(&line[line.find("sudo ").context("no command")?..])?;
    assert_eq!(site.etcdctl("alarm list")?.trim(), "");
    site.etcdctl("put key value").map(drop)
}

/// systemd passes a stop on to these units, but not the start that follows.
#[test]
#[ignore = "long"]
fn units_that_depend_on_the_member_run_afterwards() -> Result<()> {
    let site = Site::start(Layout::CfsslUnit, V3_7, 1)?;
    let host = &site.lab.hosts[0];
    for (unit, dependency) in
        [("requiring", "Requires=etcd"), ("bound", "BindsTo=etcd"), ("indirect", "Requires=bound")]
    {
        host.run(&format!(
            "printf '[Unit]\\n{dependency}.service\\n[Service]\\nExecStart=/bin/sleep 3600\\n' > /etc/systemd/system/{unit}.service
            systemctl daemon-reload; systemctl start {unit}"
        ))?;
    }
    let pid = || host.run("systemctl show --property=MainPID requiring");
    let before = pid()?;
    site.succeeds(0, "restart --yes")?;
    assert_eq!(pid()?, before);
    wait_for("the bound units", || {
        host.run("systemctl is-active bound && systemctl is-active indirect")
    })?;
    Ok(())
}
