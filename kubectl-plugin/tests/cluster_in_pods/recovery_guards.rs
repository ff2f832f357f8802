//! What `kubectl quorate recover` refuses, and how it continues after an interruption.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::mishap::Wipe::Claim;
use crate::release::backup_values;
use crate::{Node, Release, Server, Trial, in_parallel};

const REFUSED: i32 = 7;

#[derive(Debug)]
enum Case {
    Refusals,
    Resumption,
    Takeover,
}

#[test]
#[ignore = "long"]
fn recover_refuses_and_resumes() -> Result<()> {
    let node = &Node::start(&[Server::Etcd37])?;
    let start = |name, server, values| Trial::start(Release::install(node, name, server, values)?);
    in_parallel(&[Case::Refusals, Case::Resumption, Case::Takeover], |case| match case {
        Case::Refusals => {
            let values = json!({"backup": backup_values(node, "refusals")});
            refusals(start("refusals", Server::Quorate, values)?)
        }
        Case::Resumption => {
            resumption(start("resumption", Server::Etcd37, json!({"auth": {"enabled": true}}))?)
        }
        Case::Takeover => takeover(start("takeover", Server::Quorate, json!({"replicaCount": 5}))?),
    })
}

#[test]
#[ignore = "long"]
fn a_release_is_rolled_back_and_forth() -> Result<()> {
    let node = &Node::start(&[Server::Etcd37])?;
    let values = json!({"backup": backup_values(node, "rollback")});
    let release = Release::install(node, "rollback", Server::Etcd37, values)?;
    let kubectl = |arguments| release.namespace.kubectl(arguments);
    let has = |value: &str| {
        release.wait_until_whole()?;
        ensure!(kubectl("quorate get key --print-value-only")?.trim() == value);
        Ok(())
    };
    let converse = |flags: &str, answers: &[(&str, &str)], code| {
        let mut terminal = release.namespace.command("script");
        let script = format!("stty columns 80 rows 24; kubectl quorate recover {flags}");
        terminal.env("TERM", "xterm").args(["-qec", &script, "/dev/null"]);
        let dialogue = testbed::converse(&mut terminal, 80, answers)?;
        println!("{}", dialogue.screen);
        ensure!(dialogue.code == Some(code) && dialogue.n_unused_answers == 0);
        Ok(dialogue.screen)
    };
    kubectl("quorate put key old")?;
    kubectl("exec deployment/db-backup -- quorate backup now")?;
    kubectl("quorate put key new")?;

    let obstacle = format!("/volumes/{}/data/restore.tmp", release.volume(0)?);
    node.host().run(&format!("touch {obstacle}"))?;
    converse("--yes --roll-back --from-backup latest", &[], 1)?;
    node.host().run(&format!("rm {obstacle}"))?;
    converse("--undo", &[], 0)?;
    has("new")?;
    converse("", &[(testbed::MENU, "Roll the whole")], 0)?;
    has("old")?;
    converse("--undo", &[], 0)?;
    has("new")?;
    kubectl("quorate del key")?;
    converse(
        "",
        &[
            (testbed::MENU, "Bring back some"),
            (testbed::MENU, "A backup"),
            ("Key or prefix", "key"),
        ],
        0,
    )?;
    has("new")?;
    release.finish();
    Ok(())
}

fn refusals(mut trial: Trial<'_>) -> Result<()> {
    trial.back_up()?;
    recover(&trial, "--yes --from-backup latest", REFUSED, "it has a quorum")?;
    recover(&trial, "--yes --leave-out db-7", 1, "no such pod")?;
    trial.load.next_write()?;
    let safe_revision = trial.release.revision(2)?;
    trial.release.take_down(2)?;
    trial.lose_quorum(&[0, 1], Claim)?;
    recover(&trial, "--yes", REFUSED, "--leave-out db-2")?;
    recover(&trial, "--dry-run --leave-out db-2", 0, "Recover from   backup")?;
    recover(&trial, "--leave-out db-2", REFUSED, "no terminal")?;
    recover(&trial, "--yes --leave-out db-2 --with-wal", REFUSED, "has no WAL")?;
    recover(&trial, "--yes --leave-out db-2 --no-store", REFUSED, "--from-file")?;
    recover(&trial, "--yes --leave-out db-2 --from-file values.json", 3, "intact snapshot")?;
    trial.release.check_never_started(0)?;
    trial.release.bring_back(2)?;
    recover(&trial, "--yes", 0, "has 3 members")?;
    recover(&trial, "--yes --undo", REFUSED, "no recovery to roll back")?;
    trial.accept_recovery(safe_revision)?;
    trial.finish()
}

fn resumption(mut trial: Trial<'_>) -> Result<()> {
    let safe_revision = trial.release.revision(1)?;
    trial.lose_quorum(&[0, 2], Claim)?;
    interrupt(&trial, &[1])?;
    recover(&trial, "--yes --undo", 0, "is rolled back")?;
    interrupt(&trial, &[1])?;
    downgrade_journal(&trial, 1)?;
    trial.release.namespace.kubectl("delete pod db-1")?;
    recover(&trial, "--yes --from-backup latest", REFUSED, "has another source")?;
    // This one ends as soon as the member may start.
    recover(&trial, "--yes --wait 0", 5, "Resuming")?;
    recover(&trial, "--yes --undo", REFUSED, "only until its cluster starts")?;
    recover(&trial, "--yes", 0, "Resuming")?;
    trial.accept_recovery(safe_revision)?;
    trial.finish()
}

/// Two of five survive, and the pod that began the recovery fails. Its journal is obsolete when
/// it returns.
fn takeover(mut trial: Trial<'_>) -> Result<()> {
    let safe_revision = trial.release.revision(3)?.min(trial.release.revision(4)?);
    trial.lose_quorum(&[0, 1, 2], Claim)?;
    let first = if interrupt(&trial, &[3, 4])?.contains("stopped db-3") { 3 } else { 4 };
    trial.release.take_down(first)?;
    recover(&trial, &format!("--yes --leave-out db-{first}"), 0, "has 4 members")?;
    trial.release.bring_back(first)?;
    trial.accept_recovery(safe_revision)?;
    recover(&trial, "--yes", REFUSED, "it has a quorum")?;
    trial.finish()
}

/// Makes a recovery fail after it has moved the survivor's data aside, with a file in the place of
/// its staging directory.
fn interrupt(trial: &Trial<'_>, survivors: &[usize]) -> Result<String> {
    let path = |&pod| Ok(format!(" /volumes/{}/data/restore.tmp", trial.release.volume(pod)?));
    let obstacles = survivors.iter().map(path).collect::<Result<String>>()?;
    let host = trial.release.namespace.node.host();
    host.run(&format!("touch{obstacles}"))?;
    let printed = recover(trial, "--yes", 1, "Run this command again to resume it")?;
    host.run(&format!("rm{obstacles}"))?;
    Ok(printed)
}

/// Rewrites the journal as release 70fe3ee6 wrote it, with the pod as a host.
fn downgrade_journal(trial: &Trial<'_>, pod: usize) -> Result<()> {
    let path = format!("/volumes/{}/recovery/work/journal.jsonl", trial.release.volume(pod)?);
    let (node, mut journal) = (trial.release.namespace.node, String::new());
    for line in node.host().run(&format!("cat {path}"))?.lines().filter(|line| !line.is_empty()) {
        let mut line: Value = serde_json::from_str(line)?;
        if let Some(Value::Object(request)) = line.get_mut("request") {
            let new = request.remove("in_pods").context("not a recovery in pods")?;
            let control = json!({"type": "pod", "namespace": trial.release.namespace.name});
            let installation = json!({"name": new["name"], "control": control});
            let member = json!({"installation": installation, "real_data_dir": new["data_dir"]});
            let old = json!({
                "id": new["id"], "hosts": [{"member": member, "log_end": new["log_end"]}],
                "source_member": new["name"], "inventory": new["inventory"], "pods": new["pods"],
            });
            request.insert("in_place".into(), old);
            line["format_version"] = json!(2);
        }
        journal += &format!("{line}\n");
    }
    std::fs::write(node.lab.dir().join("shared/journal.jsonl"), journal)?;
    node.host().run(&format!("cat /mnt/shared/journal.jsonl > {path}")).map(drop)
}

/// Also checks that no advice needs a shell on a host.
fn recover(trial: &Trial<'_>, flags: &str, code: i32, expected: &str) -> Result<String> {
    let mut kubectl = trial.release.namespace.command("kubectl");
    let output = kubectl.args(["quorate", "recover"]).args(flags.split(' ')).output()?;
    let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
    trial.log(&format!("recover {flags}\n{printed}"));
    ensure!(output.status.code() == Some(code), "recover {flags}: {}", output.status);
    ensure!(printed.contains(expected), "recover {flags} did not print {expected:?}");
    for word in ["sudo", "--ssh", "--in-place", "--store", "`quorate "] {
        ensure!(!printed.contains(word), "recover {flags} mentions {word}");
    }
    Ok(printed)
}
