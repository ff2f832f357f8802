//! In a bucket that never removes a version, no object may keep collecting them.

use std::time::Duration;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::script::{Op, Script, seeds};
use super::store::{MemoryStore, Versioning};
use super::world::World;
use crate::catalogue::notes::Notes;
use crate::format::lease::lease_object;
use crate::store::{SnapshotStore, VERSIONS_MAX};

const LEASE: &str = "c0/lease.json";

fn versioned_world(configure: impl FnOnce(&mut Versioning)) -> World {
    let script = Script { seed: 0, keep_last: 3, keep_deltas_seconds: 6 * 3600, ops: Vec::new() };
    let world = World::new(&script, 1);
    configure(world.store.contents().versioning.insert(Versioning::default()));
    world
}

/// The same bucket, as a process that has just started sees it.
fn reopen(store: &MemoryStore) -> MemoryStore {
    MemoryStore::new(store.bucket().clone())
}

/// The most versions of any object whose name contains `part`.
fn most_versions(store: &MemoryStore, part: &str) -> u32 {
    let contents = store.contents();
    let counts = contents.versioning.iter().flat_map(|versioning| &versioning.counts);
    counts.filter(|(name, _)| name.contains(part)).map(|(_, n)| *n).max().expect("an object")
}

async fn run(world: &mut World, ops: &[Op]) {
    for op in ops {
        Box::pin(world.run(op)).await.expect("no fault");
    }
}

async fn renew(store: &dyn SnapshotStore, content: impl ToString) -> bool {
    let name = lease_object("c0");
    let previous = store.observe(&name).await.expect("read");
    store.replace(&name, content.to_string().into(), previous.as_ref()).await.expect("written")
}

/// The lease is renewed every 10 s, and the checkpoint every 30 s. There is a delta every 5 minutes, and every hour a
/// backup, a prune, and a note from another process.
#[tokio::test(start_paused = true)]
#[ignore = "long"]
async fn versions_stop_growing_in_a_month() {
    let (mut world, agent) = (versioned_world(|_| {}), 0);
    for day in 0..30 {
        for tick in 0..8640 {
            run(&mut world, &[Op::Wait { seconds: 9 }]).await;
            assert!(renew(&world.store, tick).await);
            if tick % 30 == 0 {
                run(&mut world, &[Op::Trickle(vec![vec![(0, Some(day))]])]).await;
            } else if tick % 3 == 0 {
                world.write_checkpoint(agent).await.expect("written");
            }
            if tick % 360 == 0 {
                run(&mut world, &[Op::Compact { keep: 50 }, Op::Backup { agent }, Op::Prune]).await;
                Notes::default().write(&reopen(&world.store), "c0").await.expect("written");
            }
        }
        // The last one is the delete marker.
        assert_eq!(most_versions(&world.store, ""), VERSIONS_MAX + 1, "day {day}");
        let names = world.store.bucket().list().await.expect("listed");
        assert!(names.iter().filter(|object| object.name.contains("/state/")).count() < 10);
    }
    world.store = reopen(&world.store);
    run(&mut world, &[Op::Stop { agent }, Op::Record { agent }, Op::Restore { seed: 0 }]).await;
    assert!(world.catalogue(agent).await.expect("a catalogue").timelines().eq(["c0"]));
}

#[tokio::test(start_paused = true)]
async fn deltas_that_cannot_be_deleted_are_merged_once() {
    let mut world = versioned_world(|versioning| versioning.may_delete = false);
    let deltas = Op::Trickle(vec![vec![(0, Some(0))]; 70]);
    run(&mut world, &[deltas, Op::Backup { agent: 0 }, Op::Prune, Op::Prune]).await;
    assert!(world.catalogue(0).await.unwrap().deltas().any(|delta| delta.last > delta.after + 1));
    assert_eq!(most_versions(&world.store, "/deltas/"), 1);
}

/// Processes take turns, some after many generations.
#[tokio::test(start_paused = true)]
async fn every_process_reads_the_last_write() {
    for seed in seeds(8) {
        let mut rng = StdRng::seed_from_u64(seed);
        let first = versioned_world(|it| it.may_delete = seed.is_multiple_of(2)).store;
        let mut stores = [reopen(&first), reopen(&first), reopen(&first)];
        let mut last = Bytes::new();
        for _ in 0..40 {
            let store = &mut stores[rng.random_range(0..3)];
            let seen = store.observe(LEASE).await.unwrap();
            assert_eq!(seen.clone().map(|it| it.bytes).unwrap_or_default(), last, "seed {seed}");
            for _ in 0..[1, VERSIONS_MAX - 1, VERSIONS_MAX][rng.random_range(0..3)] {
                last = rng.random::<u64>().to_string().into();
                store.put_bytes(LEASE, last.clone()).await.unwrap();
                tokio::time::advance(Duration::from_secs(rng.random_range(0..2))).await;
            }
            assert!(!store.replace(LEASE, "stale".into(), seen.as_ref()).await.unwrap());
            match rng.random_range(0..8) {
                0 => *store = reopen(&first),
                1 => drop(store.sweep_unfinished(jiff::Timestamp::MIN).await.unwrap()),
                _ => {}
            }
            let listed = reopen(&first).list().await.unwrap();
            assert_eq!(listed, [store.stat(LEASE).await.unwrap().unwrap()], "seed {seed}");
        }
        assert!(most_versions(&first, "/state/") <= VERSIONS_MAX + 1);
    }
}

#[tokio::test(start_paused = true)]
async fn only_one_agent_starts_a_generation() {
    let one = versioned_world(|_| {}).store;
    for n in 0..VERSIONS_MAX {
        assert!(renew(&one, n).await);
    }
    let other = reopen(&one);
    let (one_wins, other_wins) = tokio::join!(renew(&one, "one"), renew(&other, "other"));
    assert_ne!(one_wins, other_wins);
}

#[tokio::test(start_paused = true)]
async fn the_stores_own_limit_ends_a_generation() {
    let active = versioned_world(|versioning| versioning.limit = 12).store;
    for n in 0..12 {
        assert!(renew(active.bucket(), n).await);
    }
    for n in 12..50 {
        assert!(renew(&active, n).await);
    }
    let standby = reopen(&active);
    assert!(!renew(&standby, "taken").await, "the original only looks expired");
    assert_eq!(standby.get_bytes(LEASE, 100).await.unwrap(), "49");
}

/// A process that has just started knows no generation, and the store accepts its write to the original.
#[tokio::test(start_paused = true)]
async fn an_original_that_is_not_full_can_become_current_again() {
    let active = versioned_world(|versioning| versioning.limit = 12).store;
    for n in 0..20 {
        assert!(renew(&active, n).await);
    }
    active.contents().versioning.as_mut().unwrap().limit = u32::MAX;
    assert!(renew(&reopen(&active), "taken").await);
    assert_eq!(active.get_bytes(LEASE, 100).await.unwrap(), "taken");
}

#[tokio::test(start_paused = true)]
async fn a_full_original_is_read_only_once() {
    let store = versioned_world(|_| {}).store;
    for n in 0..=VERSIONS_MAX {
        assert!(renew(&store, n).await);
    }
    assert!(renew(&store, "last").await);
    // No agent does this. Another read of the original would find it newer than the generation.
    store.bucket().put_bytes(LEASE, "unseen".into()).await.unwrap();
    assert_eq!(store.get_bytes(LEASE, 100).await.unwrap(), "last");
}

#[tokio::test(start_paused = true)]
async fn generations_start_again_in_an_emptied_bucket() {
    let before = versioned_world(|_| {}).store;
    for n in 0..4 * VERSIONS_MAX {
        assert!(renew(&before, n).await);
    }
    before.contents().objects.clear();
    let after = reopen(&before);
    for n in 0..=VERSIONS_MAX {
        assert!(renew(&after, n).await);
    }
    assert_eq!(before.get_bytes(LEASE, 100).await.unwrap(), VERSIONS_MAX.to_string());
}
