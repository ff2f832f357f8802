//! Fixed histories, for the rules that take days or an older release to show.

use bytes::Bytes;

use super::cluster::Data;
use super::oracle::{Goal, Question};
use super::script::{Op, Script, Setup};
use super::world::World;
use crate::catalogue::lease_watch::Life;
use crate::catalogue::read_parts;
use crate::catalogue::replaced::{is_known_down, replaced_clusters};
use crate::catalogue::succession::{live_clusters, replacement, second_cluster_alert};
use crate::format::delta::join;
use crate::format::lease::lease_object;
use crate::format::timeline_name::cluster_of;
use crate::health::Offer;
use crate::snapshot::History;
use crate::store::SnapshotStore;

const HOUR: i64 = 3600;
const RECORD: Op = Op::Record { agent: 0 };

fn write() -> Op {
    Op::Write(vec![vec![(0, Some(0))]])
}

impl World {
    /// A cluster `c0` with two backups, which is as many as retention keeps.
    async fn backed_up_every(hours: i64) -> Self {
        let script = Script { seed: 0, keep_last: 2, keep_deltas_seconds: HOUR, ops: Vec::new() };
        let mut world = Self::new(&script, 1);
        for _ in 0..2 {
            world.run_ops(&[write()]).await;
            world.after(hours, &["c0"]).await;
        }
        world
    }

    async fn run_ops(&mut self, ops: &[Op]) {
        for op in ops {
            Box::pin(self.run(op)).await.expect("no fault");
        }
    }

    async fn restore_as(&mut self, source: &str, id: &str) {
        let catalogue = self.catalogue(0).await.expect("a catalogue");
        catalogue.record_successor(&self.store, source, id.into()).await.expect("recorded");
        self.n_moves += 1;
    }

    /// Like `recover`, an hour after the last backup. The new cluster has the current addresses. `life` is what the
    /// source's lease has shown.
    async fn recover_as(&mut self, source: &str, id: &str, life: &Life) {
        let catalogue = self.catalogue(0).await.expect("a catalogue");
        let mut notes = catalogue.fresh_notes(&self.store, source).await;
        notes.add_successor(id.into());
        if is_known_down(&catalogue, source, life) {
            notes.replaced_by.push(id.into());
        }
        notes.write(&self.store, source).await.expect("written");
        self.after(1, &[id]).await;
        self.run_ops(&[Op::Wait { seconds: 60 }]).await;
    }

    async fn renew_lease(&mut self, cluster: &str, reach: &str) {
        let lease = Bytes::from(format!(r#"{{"reach":"{reach}","is_released":false}}"#));
        self.store.contents().now = self.now;
        self.store.put_bytes(&lease_object(cluster), lease).await.expect("written");
    }

    /// The replacement of `c0`, and whether `c0` serves beside it.
    async fn fate_of_original(&mut self) -> Option<(String, bool)> {
        let catalogue = self.catalogue(0).await.expect("a catalogue");
        let heir = replacement(&catalogue, "c0")?.cluster_id.clone();
        Some((heir, replaced_clusters(&catalogue)[0].is_back))
    }

    /// Waits, and lets the agents of these clusters back up and prune. Returns the live clusters, and each backup's.
    async fn after(&mut self, hours: i64, clusters: &[&str]) -> [String; 2] {
        self.run_ops(&[Op::Wait { seconds: hours * HOUR }]).await;
        for id in clusters {
            self.run_agent_of(id, &self.data.clone()).await.expect("a backup");
        }
        let catalogue = self.catalogue(0).await.expect("a catalogue");
        let backups = catalogue.backups.iter().map(|backup| cluster_of(&backup.cluster_id));
        [live_clusters(&catalogue).join(" "), Vec::from_iter(backups).join(" ")]
    }
}

#[tokio::test]
async fn retention_crosses_a_replacement_once_the_original_is_overdue() {
    let mut world = World::backed_up_every(1).await;
    world.restore_as("c0", "c1").await;
    assert_eq!(world.after(1, &["c1"]).await, ["c1", "c0 c0 c1"]);
    assert_eq!(world.after(25, &["c1"]).await, ["c1", "c0 c0 c1 c1"]);
    assert_eq!(world.after(2, &["c1"]).await, ["c1", "c1 c1"]);
}

#[tokio::test]
async fn a_copy_deletes_nothing_between_the_weekly_backups_of_its_original() {
    let mut world = World::backed_up_every(7 * 24).await;
    world.restore_as("c0", "c1").await;
    for day in 1..=28 {
        let clusters: &[&str] = if day % 7 == 0 { &["c0", "c1"] } else { &["c1"] };
        let [live, backups] = world.after(24, clusters).await;
        assert_eq!(backups.matches("c0").count(), 2, "day {day}");
        assert!(day < 7 || live == "c0 c1", "day {day}");
    }
    // The copy has become a separate installation. It must not hide that the original has stopped.
    world.after(60 * 24, &["c1"]).await;
    assert_eq!(world.after(24, &["c1"]).await, ["c0 c1", "c0 c0 c1 c1"]);
}

#[tokio::test]
async fn a_copy_of_the_volumes_never_replaces_its_original() {
    let mut world = World::backed_up_every(1).await;
    let catalogue = world.catalogue(0).await.expect("a catalogue");
    catalogue.record_copy(&world.store, "c1").await.expect("recorded");
    world.n_moves += 1;
    assert_eq!(world.after(1, &["c1"]).await, ["c0 c1", "c0 c0 c1"]);
    assert_eq!(world.after(100, &["c1"]).await, ["c0 c1", "c0 c0 c1 c1"]);
}

#[tokio::test]
async fn a_short_overlap_ends_with_the_cluster_that_continues() {
    for (continues, backups) in [("c1", "c1 c1"), ("c0", "c1 c0 c0")] {
        let mut world = World::backed_up_every(1).await;
        world.restore_as("c0", "c1").await;
        assert_eq!(world.after(1, &["c1", "c0"]).await[0], "c0 c1");
        assert_eq!(world.after(20, &[continues]).await[0], "c0 c1");
        assert_eq!(world.after(20, &[continues]).await, [continues, backups]);
    }
}

#[tokio::test]
async fn a_running_agent_keeps_the_original_live_until_it_loses_its_cluster() {
    for (reach, live) in [("quorum", "c0 c1"), ("nothing", "c1")] {
        let mut world = World::backed_up_every(1).await;
        world.restore_as("c0", "c1").await;
        world.after(1, &["c1"]).await;
        world.after(0, &[]).await;
        let lease = Bytes::from(format!(r#"{{"reach":"{reach}","is_released":false}}"#));
        world.store.put_bytes(&lease_object("c0"), lease).await.expect("written");
        assert_eq!(world.after(0, &[]).await[0], live);
    }
}

#[tokio::test]
async fn a_replaced_cluster_that_returns_raises_the_alarm_and_displaces_nothing() {
    let mut world = World::backed_up_every(1).await;
    world.recover_as("c0", "c1", &Life::Unknown).await;
    world.renew_lease("c1", "quorum").await;
    world.renew_lease("c0", "member_without_quorum").await;
    assert_eq!(world.fate_of_original().await, Some(("c1".into(), false)));

    assert_eq!(world.after(1, &["c0", "c0", "c0"]).await[1], "c1 c0 c0");
    world.renew_lease("c1", "quorum").await;
    world.renew_lease("c0", "quorum").await;
    assert_eq!(world.fate_of_original().await, Some(("c1".into(), true)));
    assert_eq!(world.after(0, &[]).await[0], "c1");

    // The old hosts lose power again.
    world.after(1, &[]).await;
    world.renew_lease("c1", "quorum").await;
    assert_eq!(world.fate_of_original().await, Some(("c1".into(), false)));
    assert_eq!(world.after(0, &[]).await[0], "c1");
}

#[tokio::test]
async fn a_lease_that_lags_behind_a_rollback_raises_no_alarm() {
    let mut world = World::backed_up_every(1).await;
    world.after(1, &["c1"]).await;
    world.restore_as("c0", "c1").await;
    for (seconds, is_back) in [(5, false), (30, true)] {
        world.run_ops(&[Op::Wait { seconds }]).await;
        world.renew_lease("c0", "quorum").await;
        assert_eq!(world.fate_of_original().await, Some(("c1".into(), is_back)));
    }
}

#[tokio::test]
async fn a_new_timeline_of_a_replaced_cluster_does_not_become_the_latest() {
    let mut world = World::backed_up_every(1).await;
    world.recover_as("c0", "c1", &Life::Unknown).await;
    world.run_agent_of("c0", &Data::empty()).await.expect("a backup");
    assert_eq!(world.after(0, &[]).await[0], "c0.2 c1");
}

#[tokio::test]
async fn a_replacement_that_was_given_up_raises_no_alarm() {
    let mut world = World::backed_up_every(1).await;
    world.recover_as("c0", "c1", &Life::Unknown).await;
    world.renew_lease("c1", "nothing").await;
    world.renew_lease("c0", "quorum").await;
    assert_eq!(world.fate_of_original().await, Some(("c1".into(), false)));
    assert_eq!(world.after(27, &["c0"]).await[0], "c0");
    assert_eq!(world.fate_of_original().await, None);
}

#[tokio::test]
async fn a_recovery_at_other_addresses_replaces_only_a_cluster_that_was_down() {
    for (lease, life, hours_ago, is_replaced) in [
        (Some("quorum"), Life::Serving { agent: "m1".into() }, 0, false),
        (None, Life::Unknown, 1, false),
        (Some("quorum"), Life::Silent, 1, true),
        (Some("nothing"), Life::Silent, 0, true),
    ] {
        let mut world = World::backed_up_every(1).await;
        if let Some(reach) = lease {
            world.renew_lease("c0", reach).await;
        }
        world.after(hours_ago, &[]).await;
        world.n_moves += 1;
        world.recover_as("c0", "c1", &life).await;
        world.renew_lease("c0", "quorum").await;
        let expected = is_replaced.then(|| ("c1".to_owned(), true));
        assert_eq!(world.fate_of_original().await, expected, "{lease:?}, {hours_ago} h ago");
    }
}

#[tokio::test]
async fn a_chain_of_recoveries_leads_to_the_last_that_was_not_undone() {
    let mut world = World::backed_up_every(1).await;
    world.recover_as("c0", "c1", &Life::Unknown).await;
    world.renew_lease("c1", "nothing").await;
    world.n_moves += 1;
    world.recover_as("c1", "c2", &Life::Silent).await;
    for id in ["c2", "c1"] {
        assert_eq!(world.fate_of_original().await, Some((id.into(), false)));
        let catalogue = world.catalogue(0).await.expect("a catalogue");
        assert_eq!(replacement(&catalogue, id), None);
        let mut notes = catalogue.notes(id).clone();
        notes.undone = Some(world.now);
        notes.write(&world.store, id).await.expect("written");
    }
    assert_eq!(world.fate_of_original().await, None);
}

#[tokio::test]
async fn a_copy_is_no_replacement_even_at_the_same_addresses() {
    let mut world = World::backed_up_every(1).await;
    let catalogue = world.catalogue(0).await.expect("a catalogue");
    catalogue.record_copy(&world.store, "c1").await.expect("recorded");
    world.recover_as("c0", "c1", &Life::Unknown).await;
    assert_eq!(world.fate_of_original().await, None);
}

#[tokio::test]
async fn a_second_restore_replaces_the_first_but_keeps_its_backups() {
    let mut world = World::backed_up_every(1).await;
    for id in ["c1", "c2"] {
        world.restore_as("c0", id).await;
        assert_eq!(world.after(1, &[id]).await[0], id);
    }
    assert_eq!(world.after(48, &["c2"]).await, ["c2", "c1 c2 c2"]);
}

#[tokio::test]
async fn an_unrecorded_restore_is_recognised_by_its_data_and_deletes_nothing() {
    let mut world = World::backed_up_every(1).await;
    world.n_moves += 1;
    world.run_ops(&[write()]).await;
    world.after(1, &["c1"]).await;
    assert_eq!(world.after(48, &["c1"]).await, ["c1", "c0 c0 c1 c1"]);
}

#[tokio::test]
async fn another_cluster_at_the_same_addresses_replaces_nothing_and_raises_an_alert() {
    let mut world = World::backed_up_every(1).await;
    let first = world.run_backup(0, "c1".into(), &Data::empty(), true).await.expect("a backup");
    assert_eq!(world.after(0, &[]).await, ["c0 c1", "c0 c0 c1"]);
    let catalogue = world.catalogue(0).await.expect("a catalogue");
    assert_eq!(catalogue.key_loss("c1"), None);
    assert!(second_cluster_alert(&catalogue, &first).is_some());
}

#[tokio::test]
async fn status_names_the_time_in_which_no_agent_watched() {
    let mut world = World::backed_up_every(1).await;
    let (stop, wait) = (Op::Stop { agent: 0 }, Op::Wait { seconds: HOUR });
    // Neither a short restart nor an outage without changes is a gap.
    world
        .run_ops(&[RECORD, stop.clone(), write(), RECORD, stop.clone(), wait.clone(), RECORD])
        .await;
    let outage_began = world.now;
    world.run_ops(&[stop, write(), wait, RECORD, write(), RECORD]).await;
    let catalogue = world.catalogue(0).await.expect("a catalogue");
    let gaps = Offer::of(&catalogue, "c0", &world.keys, None).any_time.expect("a period").gaps;
    let [gap] = gaps[..] else { panic!("{gaps:?}") };
    assert!(gap.since <= outage_began && gap.until.duration_since(outage_began).as_secs() >= HOUR);
}

/// Older releases merged deltas whatever their keys.
#[tokio::test]
async fn a_merged_delta_of_two_keys_needs_only_the_key_of_the_applied_changes() {
    let script = Script { seed: 0, keep_last: 2, keep_deltas_seconds: HOUR, ops: Vec::new() };
    let (mut world, change_key) = (World::new(&script, 1), Op::Setup(Setup::ChangeKey));
    world.run_ops(&[change_key.clone(), write(), RECORD]).await;
    let old_key = world.newest_key.clone();
    world.run_ops(&[change_key, write(), RECORD]).await;
    let catalogue = world.catalogue(0).await.expect("a catalogue");
    let (names, mut parts) = (Vec::from_iter(catalogue.deltas().cloned()), Vec::new());
    for name in &names {
        parts.extend(read_parts(&world.store, name).await.expect("a delta"));
        world.store.delete(&name.object).await.expect("deleted");
    }
    let (name, bytes) = join(&names, parts);
    let object = name.object.replace(&format!(".{}", name.key_id().expect("a key")), "");
    world.store.put_bytes(&object, bytes.into()).await.expect("written");

    let mut catalogue = world.catalogue(0).await.expect("a catalogue");
    let question = Question { scope: None, goal: Goal::Revision(3) };
    let (data, base) =
        world.restore(&catalogue, &question, &world.newest_key).await.expect("restored");
    assert_eq!((data.revision(), base.snapshot.revision), (3, 2));
    catalogue.exclude(&base.snapshot.object);
    let error = world.restore(&catalogue, &question, &old_key).await.expect_err("no key");
    assert!(error.to_string().contains("cannot be decrypted"), "{error}");
}
