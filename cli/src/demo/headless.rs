//! The headless demo: writes, a leader failure, a backup, a restore, a deleted prefix and quorum loss, each verified.
//! It stops at the first failure.

use std::time::{Duration, Instant};

use quorate_advice::Flag;
use quorate_advice::text::short_duration;
use quorate_backup::restore::loopback_server::{LoopbackOptions, LoopbackServer};
use quorate_context::Ui;
use serde::Deserialize;

use super::disaster;
use super::environment::Environment;
use super::error::{DemoError, Result};
use super::load::{Ledger, PREFIX};
use super::members::keys;
use super::mistake::{self, Mistake, ORDERS};

/// Runs all steps, and keeps the load running for at least `min_duration`.
pub async fn run(env: &mut Environment, min_duration: Duration) -> Result<()> {
    let start = Instant::now();
    env.load.wait_for_writes(50).await?;
    report(&env.ui, 1, "the cluster accepts writes", &[]);
    kill_leader(env).await?;
    let backup = take_backup(env).await?;
    restore_backup(env, &backup).await?;
    delete_and_undo(env).await?;
    tokio::time::sleep(min_duration.saturating_sub(start.elapsed())).await;
    let ledger = verify_nothing_lost(env).await?;
    recover_survivor(env, &ledger).await
}

fn report(ui: &Ui, step: u8, result: &str, commands: &[String]) {
    ui.print(format!("demo: step {step}: {result}"));
    for command in commands {
        ui.print(format!("    {command}"));
    }
}

async fn kill_leader(env: &mut Environment) -> Result<()> {
    let old = env.cluster.leader().await?;
    let start = Instant::now();
    env.cluster.members[old].process.kill();
    env.cluster.leader().await?;
    let election_time = short_duration(start.elapsed());
    env.load.wait_for_writes(20).await?;
    let member = &mut env.cluster.members[old];
    member.process.restart()?;
    member.wait_ready().await?;
    let name = &member.name;
    let result = format!(
        "killed the leader {name}; another was elected in {election_time}, and {name} has restarted"
    );
    report(&env.ui, 2, &result, &[]);
    Ok(())
}

#[derive(Deserialize)]
struct Backup {
    id: String,
    snapshot: Snapshot,
}

#[derive(Deserialize)]
struct Snapshot {
    revision: i64,
}

/// Takes a backup in addition to the scheduled ones.
async fn take_backup(env: &Environment) -> Result<Backup> {
    let arguments = ["backup", "now", &env.tools.store_flag(), &env.tools.endpoints_flag()];
    let backup: Backup = env.tools.run_json(&arguments).await?;
    let result = format!("took a backup at revision {}", backup.snapshot.revision);
    report(&env.ui, 3, &result, &[env.tools.shown(&arguments)]);
    Ok(backup)
}

/// Restores the backup into a new directory, boots a member on it and compares every key.
async fn restore_backup(env: &Environment, backup: &Backup) -> Result<()> {
    let options = LoopbackOptions {
        binary: env.server.path.clone(),
        data_dir: env.tools.dir.join("restored"),
        name: "default".to_owned(),
        quota_bytes: None,
        directory: env.tools.dir.join("restored-server"),
        credentials: None,
    };
    let data_dir = format!("{}={}", Flag::DataDir, options.data_dir.display());
    let arguments = ["backup", "restore", &backup.id, &data_dir, &env.tools.store_flag()];
    env.tools.run(&arguments).await?;
    let failed =
        |error| DemoError::failed(format!("cannot run a member on the restored backup: {error}"));
    let member = LoopbackServer::start(&options).await.map_err(failed)?;
    let restored = keys(&member.client().await.map_err(failed)?, PREFIX, 0).await?;
    member.stop().await.map_err(failed)?;
    let original = keys(&env.cluster.client, PREFIX, backup.snapshot.revision).await?;
    if restored != original || restored.is_empty() {
        let message = format!(
            "the {} restored keys differ from the {} that were backed up",
            restored.len(),
            original.len()
        );
        return Err(DemoError::failed(message));
    }
    let result =
        format!("a new member restored from it has the same {} keys and revisions", restored.len());
    report(&env.ui, 4, &result, &[env.tools.shown(&arguments)]);
    Ok(())
}

/// Deletes a prefix and restores it under load. The next step checks that the restore kept the load's writes.
async fn delete_and_undo(env: &Environment) -> Result<()> {
    let client = &env.cluster.client;
    let n_before = env.load.n_acknowledged();
    let mistake = Mistake::make(client).await?;
    if mistake.is_repaired(client).await? {
        return Err(DemoError::failed(format!("the keys under {ORDERS} were not deleted")));
    }
    let repair = mistake::find_and_restore(&env.tools).await?;
    if !mistake.is_repaired(client).await? {
        let message = format!("the keys under {ORDERS} differ from those that were deleted");
        return Err(DemoError::failed(message));
    }
    if env.load.n_acknowledged() == n_before {
        return Err(DemoError::failed("the write load stopped during the restore"));
    }
    let result = format!(
        "deleted {ORDERS} by mistake, and restored its {} keys while writes continued",
        repair.n_keys
    );
    report(&env.ui, 5, &result, &repair.commands);
    Ok(())
}

async fn verify_nothing_lost(env: &mut Environment) -> Result<Ledger> {
    let ledger = env.load.stop().await;
    for member in &env.cluster.members {
        ledger.check(member).await?;
    }
    env.cluster.check_hashes().await?;
    let n_writes = env.load.n_acknowledged();
    report(
        &env.ui,
        6,
        &format!("every member has all {n_writes} acknowledged writes, and the same hash"),
        &[],
    );
    Ok(ledger)
}

async fn recover_survivor(env: &mut Environment, ledger: &Ledger) -> Result<()> {
    let survivor = disaster::lose_followers(&mut env.cluster).await?;
    let arguments = ["recover", Flag::Member.as_ref(), &survivor.name, &env.tools.store_flag()];
    env.tools.run(&[&arguments[..], &[Flag::Yes.as_ref()]].concat()).await?;
    ledger.check(survivor).await?;
    disaster::check_recovered(survivor).await?;
    let result =
        format!("lost two members, and recovered {} with every acknowledged write", survivor.name);
    report(&env.ui, 7, &result, &[env.tools.shown(&arguments)]);
    Ok(())
}
