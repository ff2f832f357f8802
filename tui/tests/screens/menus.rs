//! Menus offer what fits the situation, and lead to a command that works.

use quorate_cluster::audit::{Dated, Gap, GapKind};
use quorate_cluster::plan::Progress;
use quorate_host::examination::BackupService;
use quorate_observe::agent_json::Stored;
use quorate_observe::{ClusterSnapshot, Value, samples};
use quorate_tui::app::{App, Effect, Settings, World};

use super::session::Session;

fn open(cluster: ClusterSnapshot) -> Session {
    Session::new(cluster, 80, 24)
}

pub fn replaced(width: u16, height: u16) -> Session {
    let session = Session::new(samples::one_down(), width, height).press(":write\nGa\n");
    let done = Progress::Done { step: 0, text: "removed".into(), revision: None };
    session.see_and_press("prod-eu\n").act(&[done, Progress::Ended])
}

#[test]
fn the_remedy_comes_first() {
    open(samples::no_quorum()).press("Ga").shows("▸ start the recovery wizard").lacks("defragment");
    open(samples::nospace()).press("a").shows("▸ reclaim space and disarm");
    open(samples::healthy())
        .press("a")
        .shows("▸ show details")
        .lacks("disarm")
        .lacks("make leader");
}

#[test]
fn an_open_menu_follows_the_cluster() {
    let session = open(samples::healthy()).press("aj").shows("▸ defragment");
    session.on_snapshot(samples::nospace()).shows("reclaim space and disarm").lacks("▸ reclaim");
}

#[test]
fn an_edit_that_would_be_refused_says_why() {
    let mut session = open(samples::healthy());
    session.values = vec![b"k8s\0\n\x15\n\x07apps/v1\x12\nDeployment".to_vec()];
    session.press(":key /registry/deployments/a/b\na").shows("it is binary: use kubectl edit");
    open(samples::nospace()).press(":key /a\na").shows("alarm NOSPACE blocks writes");
    open(samples::healthy())
        .press(":key /a\na")
        .shows("type :write first")
        .press(":write\na")
        .shows("▸ edit");
}

#[test]
fn a_replacement_ends_with_rejoin() {
    let copied = replaced(80, 24).shows("quorate rejoin").press("c").copied;
    assert!(copied[0].starts_with("sudo quorate rejoin"), "{copied:?}");
}

/// `rejoin` would refuse after the removal, which cannot be undone.
#[test]
fn a_replacement_waits_for_a_learner() {
    let mut cluster = samples::one_down();
    let mut learner = super::session::healthy_with(4).members.remove(3);
    learner.is_learner = true;
    cluster.members.push(learner);
    open(cluster).press(":member-replace n3\n").shows("BLOCKED: n4 is a learner");
}

/// A session without a profile, on a member's host that has no status file.
fn without_profile(service: BackupService) -> Session {
    let mut cluster = super::log::on_a_host();
    let gap = Gap { reason: String::new(), remedy: String::new(), kind: GapKind::NotApplicable };
    cluster.audit.backup = Some(Dated { at: cluster.at, result: Err(gap) });
    cluster.audit.host.iter_mut().for_each(|host| host.backup_service = service);
    let look = super::appearance(quorate_tui::style::ThemeName::Dark, true);
    let world = World::new(Settings::new(Vec::new()), look, cluster.at);
    Session::from(App::new(world)).on_snapshot(cluster)
}

#[test]
fn the_backup_tile_shows_what_would_be_lost() {
    let with = |n_behind: i64, change: fn(&mut ClusterSnapshot)| {
        let mut cluster = samples::healthy();
        let revision = cluster.revision.known().expect("a revision") - n_behind;
        let complete_at = cluster.at - std::time::Duration::from_secs(8);
        let backup = cluster.audit.backup.as_mut().expect("a lookup");
        backup.result.as_mut().expect("a status").stored = Some(Stored { revision, complete_at });
        change(&mut cluster);
        open(cluster)
    };
    with(0, |_| {}).shows("BACKUP no loss");
    with(30, |_| {}).shows("BACKUP loses 8s");
    with(-30, |_| {}).shows("BACKUP 12m old");
    with(0, |cluster| cluster.is_serving = Value::Known(false)).shows("BACKUP 12m old");
    with(0, |cluster| cluster.revision = Value::unknown("no response")).shows("BACKUP 12m old");
}

#[test]
fn a_backup_needs_no_profile() {
    let session = without_profile(BackupService::NotFound).shows("BACKUP none here: run setup");
    session.press(":backup\n").shows("run sudo quorate backup setup");
    let session =
        without_profile(BackupService::Down).shows("BACKUP ▲ stopped").press(":backup\ny");
    let Some(Effect::RunExternal(program)) = session.effects.last() else { panic!("no backup") };
    assert!(program.join(" ").ends_with("quorate backup now"), "{program:?}");
}
