//! Backs up and restores an etcd cluster with the agent, and with the cron script that it replaces.
//!
//! Both use an S3 server behind a delay. Unlike the tasks, these phases take any size, and report the commands' CPU time.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};

use super::action::Action;
use super::command_cost::sample_of;
use super::contenders::{Contender, Programs, Subject, in_order};
use super::deployment::{Deployment, Layout};
use super::phase::Phase;
use super::round::Round;
use super::sample::Sample;
use super::tasks::backups::{AGENT, SCRIPT};
use super::tasks::data::Data;
use super::tasks::deltas::Recording;
use super::tasks::shell::Shell;
use super::tasks::store::Store;

/// Typical for a large Kubernetes object.
const LARGE_VALUE_BYTES: u64 = 32 << 10;
const SMALL_VALUE_BYTES: u64 = 100;
const TXN_PUTS: u32 = 2_000;
const QUOTA_HEADROOM_BYTES: u64 = 4 << 30;
const PUTS_PER_SECOND: u32 = 200;
const COMMAND_TIMEOUT: Duration = Duration::from_secs(3_600);

/// Runs all rounds, because they share a cluster that takes minutes to fill. The contender of `setup` is the members' server.
pub fn run(setup: &mut Round<'_>, programs: &Programs) -> Result<()> {
    let options = setup.options;
    let tools = &programs.contenders();
    let data = &Data::new(options.tasks.seed);
    let text = tempfile::NamedTempFile::new()?;
    fs::write(&text, &data.text)?;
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
                back_up_and_restore(&mut round, &mut deployment, programs, [backup, restore])
                    .with_context(|| round.to_string())?;
            }
        }
        if options.selects(with_deltas) {
            restore_with_deltas(setup, &deployment, programs, with_deltas, data)?;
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
    programs: &Programs,
    [backup, restore]: [Phase; 2],
) -> Result<()> {
    let Deployment { generator: load, cluster, .. } = deployment;
    let tool = if round.contender.subject == Subject::Quorate { AGENT } else { SCRIPT };
    let leader = load.perform(&Action::FindLeader)?.member;
    let mut urls = cluster.client_urls();
    urls.swap(0, leader);
    let store = Store::start()?;
    let shell = Shell::new(programs, &urls, &store, COMMAND_TIMEOUT)?;
    round.require(backup, || {
        // Neither tool should wait for what the other has left to write.
        rustix::fs::sync();
        let idle = cluster.usage()?;
        load.perform(&Action::StartPuts { member: leader, rate: PUTS_PER_SECOND })?;
        let cost = sample_of(|| shell.run(tool.backup))?;
        let slowest_put_ms = load.perform(&Action::StopPuts)?.slowest_put_ms;
        let cpu_seconds = (cluster.usage()? - idle).as_secs_f64();
        let sizes = store.objects("")?.into_iter().map(|file| Ok(file.metadata()?.len() as f64));
        let stored_bytes = Some(sizes.sum::<Result<f64>>()?);
        Ok(Sample { slowest_put_ms, cpu_seconds, stored_bytes, ..cost })
    })?;
    round.measure(restore, |_| time_restore(&shell, tool.restore))
}

/// Both tools back up the same state. The agent then also restores an hour's puts.
fn restore_with_deltas(
    setup: &mut Round<'_>,
    deployment: &Deployment,
    programs: &Programs,
    phase: Phase,
    data: &Data,
) -> Result<()> {
    setup.announce(format_args!("preparing the data ({phase})"))?;
    let store = Store::start()?;
    let shell = Shell::new(programs, &deployment.cluster.client_urls(), &store, COMMAND_TIMEOUT)?;
    shell.run(SCRIPT.backup)?;
    shell.run(AGENT.backup)?;
    let recording = Recording::write(&store, data, 1, setup.options.delta_puts.into())?;
    let to_last = AGENT.restore.replace("latest", &recording.last_state());
    for number in 1..=setup.options.rounds {
        for tool in in_order(&programs.contenders(), number) {
            let commands = if tool.subject == Subject::Quorate { &to_last } else { SCRIPT.restore };
            setup.turn(tool, number).measure(phase, |_| time_restore(&shell, commands))?;
        }
    }
    Ok(())
}

fn time_restore(shell: &Shell, commands: &str) -> Result<Sample> {
    rustix::fs::sync();
    let sample = sample_of(|| shell.run(commands))?;
    fs::remove_dir_all(shell.path("data"))?;
    Ok(sample)
}
