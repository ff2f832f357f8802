//! Backs up and restores an etcd cluster with the agent, and with the cron script that it replaces.
//!
//! Both store into a directory, so that the choice of an S3 client does not decide the result.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rand::{Rng, SeedableRng, rngs::StdRng};
use serde_json::Value;
use testbed::Process;

use super::action::Action;
use super::command_cost::run_timed;
use super::contenders::{Contender, Subject, in_order};
use super::deployment::{Deployment, Layout};
use super::phase::Phase;
use super::round::Round;
use super::sample::Sample;
use crate::repo;

const CORPUS_BYTES: usize = 64 << 20;
/// Typical for a large Kubernetes object.
const LARGE_VALUE_BYTES: u64 = 32 << 10;
const SMALL_VALUE_BYTES: u64 = 100;
const TXN_PUTS: u32 = 2_000;
const QUOTA_HEADROOM_BYTES: u64 = 4 << 30;
const PUTS_PER_SECOND: u32 = 200;
/// Most of Kubernetes' writes are leases and events.
const DELTA_VALUE_BYTES: u64 = 1 << 10;
const RECORDING_TIMEOUT: Duration = Duration::from_secs(600);

/// Shell commands. Each round runs them in a new directory. `PROGRAM` is `quorate` or etcdctl.
struct Tool {
    backup: &'static str,
    restore: &'static str,
}

const AGENT: Tool = Tool {
    backup: r#"exec "$PROGRAM" backup now --store "$PWD/store" --spool-dir . --endpoints "$MEMBERS""#,
    restore: r#"exec "$PROGRAM" backup restore latest --store "$PWD/store" --data-dir data"#,
};
const AGENT_RECORDING: &str = r#"exec "$PROGRAM" backup run --schedule "0 0 1 1 *" --delta-every 1s \
    --store "$PWD/store" --spool-dir . --endpoints "$MEMBERS""#;
const SCRIPT: Tool = Tool {
    backup: r#""$PROGRAM" --endpoints "$FOLLOWER" snapshot save db
        zstd -q --rm db; cp db.zst store; sync store/db.zst; rm db.zst"#,
    restore: r#"cp store/db.zst .; zstd -dq --rm db.zst
        "${PROGRAM%/*}/etcdutl" snapshot restore db --data-dir data; rm db"#,
};

/// Runs all rounds, because they share a cluster that takes minutes to fill. The contender of `setup` is the members' server.
pub fn run(setup: &mut Round<'_>, tools: &[Contender]) -> Result<()> {
    let options = setup.options;
    let text = tempfile::NamedTempFile::new()?;
    fs::write(&text, corpus())?;
    for [backup, restore, with_deltas] in [
        [Phase::Backup, Phase::Restore, Phase::RestoreDeltas],
        [Phase::BackupSmallKeys, Phase::RestoreSmallKeys, Phase::RestoreDeltasSmallKeys],
    ] {
        if !options.selects_any(&[backup, restore, with_deltas]) {
            continue;
        }
        let mut deployment = filled_cluster(setup, backup, text.path())?;
        for number in (1..=options.rounds).filter(|_| options.selects_any(&[backup, restore])) {
            for contender in in_order(tools, number) {
                let mut round = setup.turn(contender, number);
                back_up_and_restore(&mut round, &mut deployment, [backup, restore])
                    .with_context(|| round.to_string())?;
            }
        }
        if options.selects(with_deltas) {
            restore_with_deltas(setup, tools, &mut deployment, with_deltas, text.path())?;
        }
    }
    Ok(())
}

fn filled_cluster(setup: &mut Round<'_>, phase: Phase, corpus: &Path) -> Result<Deployment> {
    let corpus = corpus.to_owned();
    let (fill, quota) = if phase == Phase::Backup {
        let (bytes, value_bytes) = (u64::from(setup.options.backup_mib) << 20, LARGE_VALUE_BYTES);
        (
            Action::FillLarge { corpus, count: bytes / value_bytes, value_bytes },
            bytes + QUOTA_HEADROOM_BYTES,
        )
    } else {
        let (count, value_bytes) = (setup.options.backup_keys, SMALL_VALUE_BYTES);
        (Action::FillSmall { corpus, count, value_bytes, batch: TXN_PUTS }, QUOTA_HEADROOM_BYTES)
    };
    let flags = vec![
        // Three members that fill one disk can miss heartbeats.
        "--election-timeout=5000".to_owned(),
        format!("--quota-backend-bytes={quota}"),
        format!("--max-txn-ops={TXN_PUTS}"),
    ];
    let server = Contender { flags, ..setup.contender.clone() };
    let mut deployment = Deployment::start(&setup.turn(&server, 1), Layout::Plaintext)?;
    setup.announce(format_args!("preparing the data ({phase})"))?;
    deployment.generator.perform(&fill)?;
    Ok(deployment)
}

/// Takes a backup while a client writes to the leader, and then restores it.
fn back_up_and_restore(
    round: &mut Round<'_>,
    deployment: &mut Deployment,
    [backup, restore]: [Phase; 2],
) -> Result<()> {
    let Deployment { generator: load, cluster, dir, .. } = deployment;
    let (contender, work) = (round.contender, dir.path().join("work"));
    let tool = if contender.subject == Subject::Quorate { AGENT } else { SCRIPT };
    fs::create_dir_all(work.join("store"))?;
    let (leader, mut urls) = (load.perform(&Action::FindLeader)?.member, cluster.client_urls());
    urls.swap(0, leader);
    round.require(backup, || {
        // Neither tool should wait for what the other has left to write.
        rustix::fs::sync();
        let idle = cluster.usage()?;
        load.perform(&Action::StartPuts { member: leader, rate: PUTS_PER_SECOND })?;
        let cost = shell(tool.backup, contender, &work, &urls)?;
        let slowest_put_ms = load.perform(&Action::StopPuts)?.slowest_put_ms;
        let cpu_seconds = (cluster.usage()? - idle).as_secs_f64();
        let stored_bytes = Some(bytes_below(&work.join("store"))? as f64);
        Ok(Sample { slowest_put_ms, cpu_seconds, stored_bytes, ..cost })
    })?;
    round.measure(restore, |_| {
        rustix::fs::sync();
        shell(tool.restore, contender, &work, &urls)
    })?;
    Ok(fs::remove_dir_all(&work)?)
}

/// Both tools back up the same state. The agent then records an hour's puts, and restores those too.
fn restore_with_deltas(
    setup: &mut Round<'_>,
    tools: &[Contender],
    deployment: &mut Deployment,
    phase: Phase,
    corpus: &Path,
) -> Result<()> {
    let [agent, script] = tools else { anyhow::bail!("two tools are compared") };
    let urls = deployment.cluster.client_urls();
    let work = |tool: &Contender| deployment.dir.path().join(format!("{:?}", tool.subject));
    setup.announce(format_args!("preparing the data ({phase})"))?;
    tools.iter().try_for_each(|tool| fs::create_dir_all(work(tool).join("store")))?;
    shell(SCRIPT.backup, script, &work(script), &urls)?;
    let mut recorder = process(AGENT_RECORDING, agent, &work(agent), &urls);
    recorder.start()?;
    let first = wait_for_store(agent, &work(agent), "/backups/0/snapshot/revision", 1)?;
    let count = u64::from(setup.options.delta_puts);
    let puts =
        Action::FillLarge { corpus: corpus.to_owned(), count, value_bytes: DELTA_VALUE_BYTES };
    deployment.generator.perform(&puts)?;
    let last = wait_for_store(agent, &work(agent), "/recorded/0/to", first + count)?;
    recorder.kill()?;
    let to_last = AGENT.restore.replace("latest", &format!("--revision {last}"));
    for number in 1..=setup.options.rounds {
        for tool in in_order(tools, number) {
            let commands = if tool.subject == Subject::Quorate { &to_last } else { SCRIPT.restore };
            setup.turn(tool, number).measure(phase, |_| {
                rustix::fs::sync();
                shell(commands, tool, &work(tool), &urls)
            })?;
            fs::remove_dir_all(work(tool).join("data"))?;
        }
    }
    Ok(())
}

/// Waits until the revision at `pointer` in the agent's list is at least `revision`, and returns it.
fn wait_for_store(agent: &Contender, work: &Path, pointer: &str, revision: u64) -> Result<u64> {
    let deadline = std::time::Instant::now() + RECORDING_TIMEOUT;
    loop {
        let mut list = Command::new(&agent.program);
        list.args(["backup", "list", "--output", "json", "--store"]).arg(work.join("store"));
        let listed: Value = serde_json::from_str(&repo::output(&mut list)?)?;
        match listed.pointer(pointer).and_then(Value::as_u64) {
            Some(found) if found >= revision => return Ok(found),
            _ => ensure!(
                std::time::Instant::now() < deadline,
                "the agent has not stored revision {revision}"
            ),
        }
        std::thread::sleep(Duration::from_millis(500));
    }
}

fn bytes_below(directory: &Path) -> Result<u64> {
    let mut total = 0;
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        total += if path.is_dir() { bytes_below(&path)? } else { path.metadata()?.len() };
    }
    Ok(total)
}

fn process(commands: &str, tool: &Contender, work: &Path, leader_first: &[String]) -> Process {
    let arguments = ["-ec".to_owned(), format!(r#"cd "$WORK"; {commands}"#)];
    Process::new("measured", work, Path::new("sh"), &arguments)
        .with_variable("WORK", &work.to_string_lossy())
        .with_variable("PROGRAM", &tool.program.to_string_lossy())
        .with_variable("MEMBERS", &leader_first.join(","))
        .with_variable("FOLLOWER", &leader_first[1])
}

fn shell(commands: &str, tool: &Contender, work: &Path, leader_first: &[String]) -> Result<Sample> {
    let mut sample = run_timed(process(commands, tool, work, leader_first))?;
    if tool.subject == Subject::Etcd {
        // This would be the memory of the script's shell.
        sample.command_rss_bytes = None;
    }
    Ok(sample)
}

/// Text that resembles Kubernetes objects: repeated fields with varying names and hashes. Each value is a slice of this
/// text. The text is larger than a compressor's window, so that overlapping slices do not inflate the compression
/// ratio.
fn corpus() -> Vec<u8> {
    let mut random = StdRng::seed_from_u64(0);
    let mut text = String::with_capacity(CORPUS_BYTES + 100);
    while text.len() < CORPUS_BYTES {
        let (port, hash) = (random.random_range(1024..65_536), random.random::<u64>());
        let name = random.random_range(0..1000);
        text += &format!(
            r#"{{"name":"service-{name}","protocol":"TCP","containerPort":{port},"imageID":"sha256:{hash:016x}"}},"#
        );
    }
    text.into_bytes()
}
