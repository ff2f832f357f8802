//! A month in the life of a healthy cluster must raise no alarm, and must not grow the store.

use std::sync::Arc;

use jiff::SignedDuration;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::cluster::FIRST_LEASED_KEY;
use super::oracle::Verdict;
use super::script::{Op, Script, Txn, seeds};
use super::world::World;
use crate::catalogue::Catalogue;
use crate::health::{Health, Limits, Offer};
use crate::resolve::{Target, Window, resolve, restorable_revision, windows};
use crate::snapshot::History;
use crate::store::SnapshotStore;

const N_AGENTS: usize = 3;
const DAY: i64 = 24 * 3600;
const STEPS_PER_DAY: i64 = 3;

/// One step's transactions. `workload` is 0 for none, 1 for a few, 2 for constant overwrites, and 3 for leased keys.
fn writes(rng: &mut StdRng, workload: u64) -> Vec<Txn> {
    let value = Some(rng.random::<u8>());
    match workload {
        0 => Vec::new(),
        1 => (0..rng.random_range(0..3))
            .map(|key| vec![(key, value.filter(|roll| *roll > 50))])
            .collect(),
        // No row outlives two compactions.
        2 => (0..18).map(|n| vec![(n % 12, value)]).collect(),
        _ => vec![
            (0..20).map(|n| (FIRST_LEASED_KEY + n, value.filter(|roll| *roll > 127))).collect(),
        ],
    }
}

/// Returns the script, and whether the recorder ever reconnects. Any 48 consecutive seeds cover every combination.
fn month(seed: u64) -> (Script, bool) {
    let mut rng = StdRng::seed_from_u64(seed);
    let (workload, compaction) = (seed % 4, seed / 4 % 4);
    let (has_deltas, reconnects) = (!seed.is_multiple_of(3), seed % 3 > 1);
    let (mut ops, mut agent) =
        (vec![Op::Write((0..12).map(|key| vec![(key, Some(0))]).collect())], 0);
    ops.push(Op::Backup { agent });
    for step in 1..=30 * STEPS_PER_DAY {
        ops.extend(has_deltas.then_some(Op::Record { agent }));
        ops.push(Op::Wait { seconds: DAY / STEPS_PER_DAY });
        // A recorder keeps confirming its position while the cluster is idle.
        ops.extend(has_deltas.then_some(Op::Record { agent }));
        match rng.random_range(0..16) {
            // To the recorder, a member's restart, upgrade or defragmentation is a lost connection.
            0 if reconnects => ops.push(Op::Stop { agent }),
            1 if reconnects => {
                ops.push(Op::Write(writes(&mut rng, workload)));
                ops.push(Op::Kill { agent, after_checkpoint: rng.random() });
                agent = (agent + 1) % N_AGENTS;
            }
            // Elections and lease grants.
            2 => ops.push(Op::RaftEntries(rng.random_range(1..50))),
            3 => ops.extend([Op::Outage { after: rng.random_range(0..2) }, Op::Backup { agent }]),
            // After an outage that outlasts the lease, all agents work until one of them is elected.
            4 if reconnects || !has_deltas => {
                for agent in 0..N_AGENTS {
                    ops.extend(has_deltas.then_some(Op::Record { agent }));
                    ops.extend([Op::Write(writes(&mut rng, workload)), Op::Backup { agent }]);
                }
                agent = rng.random_range(0..N_AGENTS);
                ops.extend(
                    (0..N_AGENTS).filter(|other| *other != agent).map(|agent| Op::Stop { agent }),
                );
            }
            _ => {}
        }
        let txns = writes(&mut rng, workload);
        // The compaction modes: never, periodic, by revision count, and up to the current revision.
        let keep = [None, Some(txns.len() as i64), Some(5), Some(0)][compaction as usize];
        ops.push(Op::Write(txns));
        ops.extend(keep.map(|keep| Op::Compact { keep }));
        ops.extend((has_deltas && rng.random()).then_some(Op::Record { agent }));
        ops.push(Op::Heal);
        if step % STEPS_PER_DAY == 0 {
            ops.extend([Op::Backup { agent }, Op::Prune]);
        }
    }
    ops.push(Op::Restore { seed });
    (
        Script { seed, keep_last: rng.random_range(1..=3), keep_deltas_seconds: 2 * DAY, ops },
        reconnects,
    )
}

fn all_windows(catalogue: &Catalogue) -> Vec<Window> {
    catalogue.timelines().flat_map(|timeline| windows(catalogue, timeline)).collect()
}

async fn prune_and_check(world: &mut World, script: &Script, reconnects: bool) -> Verdict {
    let before = world.catalogue(0).await.map_err(|error| error.to_string())?;
    // Beyond `--keep-last`, `--keep-deltas` keeps a base backup for each restorable time window that it covers, and
    // spares: the backup after the oldest base, and one more with `--keep-last 1`, where the gaps that pruning leaves
    // look like clock jumps and delay expiry.
    let cutoff = before.read_at().as_second() - script.keep_deltas_seconds;
    let is_covered = |window: &Window| window.has_deltas && window.until.as_second() >= cutoff;
    let n_bases = all_windows(&before).into_iter().filter(is_covered).count();
    let n_spare = if script.keep_last == 1 { 2 } else { 1 };
    let n_extra = n_bases + before.deltas().next().map_or(0, |_| n_spare);
    Box::pin(world.run(&Op::Prune)).await?;
    let catalogue = world.catalogue(0).await.map_err(|error| error.to_string())?;
    let current = catalogue.current_timeline(&world.cluster_id).ok_or("no timeline")?;
    let all = all_windows(&catalogue);
    let is_refused = |revision| resolve(&catalogue, None, &Target::Revision(revision)).is_err();
    let faults = [
        (world.n_notifications > 0, "a notification was sent"),
        (catalogue.key_loss(current).is_some(), "a backup was pinned"),
        (restorable_revision(&catalogue, current) != world.data.revision(), "the store is behind"),
        (catalogue.backups.len() > script.keep_last as usize + n_extra, "too many backups"),
        (
            catalogue.deltas().any(|delta| delta.until.as_second() < cutoff - 10 * DAY),
            "deltas do not expire",
        ),
        (!reconnects && current != world.cluster_id, "a timeline was started"),
        (
            all.iter().any(|window| is_refused(window.from) || is_refused(window.to)),
            "a revision was refused",
        ),
    ];
    faults.iter().find(|fault| fault.0).map_or(Ok(()), |fault| Err(fault.1.to_owned()))
}

/// Runs the health check of the `check` command, with its default limits.
async fn check(world: &mut World) -> Verdict {
    let store: Arc<dyn SnapshotStore> = Arc::new(world.store.clone());
    let catalogue = world.catalogue(0).await.map_err(|error| error.to_string())?;
    let health = Box::pin(Health::assess(&store, &catalogue, None, Limits::default(), None)).await;
    if let Ok(health) = &health {
        let offer = Offer::of(&catalogue, &health.newest.cluster_id, &world.keys, None);
        offer.restorable.ok_or("`status` offers nothing")?;
    }
    health.and_then(Health::into_result).map_err(|error| format!("check failed: {error}"))
}

#[tokio::test]
async fn a_healthy_month_is_quiet() {
    for (script, reconnects) in seeds(48).map(month) {
        let mut world = World::new(&script, N_AGENTS);
        for (at, op) in script.ops.iter().enumerate() {
            let mut verdict = match op {
                Op::Prune => prune_and_check(&mut world, &script, reconnects).await,
                _ => Box::pin(world.run(op)).await,
            };
            // Every step ends with `Heal`.
            if matches!(op, Op::Heal | Op::Prune | Op::Stop { .. } | Op::Kill { .. }) {
                verdict = verdict.and(check(&mut world).await);
            }
            verdict.unwrap_or_else(|what| panic!("{}", script.failure(at, &what)));
        }
        Box::pin(world.run(&Op::Wait { seconds: 2 * DAY })).await.expect("waited");
        check(&mut world).await.expect_err("no agent has worked for two days");
    }
}

/// Backups are daily, so the ages are below, near and far above their interval.
#[tokio::test]
async fn deltas_cover_their_age_limit_and_then_expire() {
    let ages = [DAY / 2, DAY, 2 * DAY, 7 * DAY];
    for (keep_last, age) in (1..=3).flat_map(|n| ages.map(|age| (n, age))) {
        let script = Script { seed: 0, keep_last, keep_deltas_seconds: age, ops: Vec::new() };
        let mut world = World::new(&script, 1);
        for day in 0..40 {
            let (wait, write) = (Op::Wait { seconds: DAY }, Op::Trickle(vec![vec![(0, Some(0))]]));
            for op in [wait, write, Op::Backup { agent: 0 }, Op::Prune] {
                Box::pin(world.run(&op)).await.expect("no fault");
            }
            let case = format!("keep-last {keep_last}, keep-deltas {age}, day {day}");
            let catalogue = world.catalogue(0).await.expect("a catalogue");
            let ago = |seconds| catalogue.read_at() - SignedDuration::from_secs(seconds);
            if day * DAY >= age {
                let plan = resolve(&catalogue, None, &Target::Time(ago(age))).expect(&case);
                assert_eq!(plan.last_revision(), world.data.revision(), "{case}");
            }
            assert!(catalogue.backups.len() <= keep_last.max(2) as usize + 2, "{case}");
            assert!(catalogue.deltas().all(|delta| delta.until > ago(2 * age + DAY)), "{case}");
        }
    }
}

#[tokio::test]
async fn pruning_does_not_hide_a_stopped_recorder() {
    let script = Script { seed: 0, keep_last: 1, keep_deltas_seconds: DAY, ops: Vec::new() };
    let (mut world, agent) = (World::new(&script, 1), 0);
    let write = || Op::Write(vec![vec![(0, Some(0))]; 3]);
    let stop = [write(), Op::Record { agent }, Op::Stop { agent }, Op::Wait { seconds: DAY }];
    let new_timeline = [write(), Op::Compact { keep: 0 }, Op::Backup { agent }, Op::Prune];
    for op in stop.iter().chain(&new_timeline) {
        Box::pin(world.run(op)).await.expect("no fault");
    }
    assert!(world.catalogue(0).await.expect("a catalogue").timelines().eq(["c0.2"]));
    let failure = check(&mut world).await.expect_err("the recorder has stopped");
    assert!(failure.contains("no changes have been recorded"), "{failure}");
}
