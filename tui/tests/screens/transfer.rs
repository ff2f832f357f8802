//! What `e` exports, which keys the actions of the key tree apply to, and how their dialogs look.

use quorate_cluster::plan::Progress;
use quorate_keyspace::Unit;
use quorate_keyspace::restore::{Action, Transfer};
use quorate_observe::samples;
use quorate_tui::app::Effect;
use quorate_tui::past::{
    Activity, Impact, KeySample, KeySelection, NOTHING_WRITTEN, PastQuery, PastReply, Restore,
};

use super::past::replying;
use super::session::Session;

fn after(keys: &str) -> Session {
    Session::healthy().press(keys)
}

pub fn scenes(width: u16, height: u16) -> Vec<(&'static str, Session)> {
    let live = || Session::of(samples::healthy(), width, height);
    let writes = [(Action::Delete, "/app/users/ana"), (Action::Create, "/app/people/ana")];
    let impact = Impact {
        n_writes: 2,
        n_bytes: 120,
        writes: KeySample::by_kind(writes.into_iter().map(|(write, key)| (write, key.as_bytes()))),
        undo_file: "/home/ana/restore-keys-20260314T031207.000Z.undo".into(),
        ..Impact::default()
    };
    let exporting = Activity::counting("exporting", Unit::Keys, 12_000, 30_000);
    let rename = ":write\n:rename /app/users/ /app/people/ --prefix\n";
    vec![
        ("menu_of_marked_keys", live().press(":write\n:keys /registry/\n  a")),
        ("exporting", replying(live(), PastReply::Busy(exporting), ":keys /registry/\ne")),
        ("rename", replying(live(), PastReply::Planned(impact.into()), rename)),
    ]
}

#[test]
fn e_exports_the_marked_rows_or_the_selected_one() {
    let exported = |keys| match after(keys).last_past_query() {
        Some((_, PastQuery::Export(export))) => export.selection.clone(),
        other => panic!("{other:?}"),
    };
    assert_eq!(exported(":keys /registry/\ne").describe(), "/registry/configmaps/*");
    assert_eq!(exported(":keys /registry/\n:export\n"), KeySelection::prefix("/registry/".into()));
    assert_eq!(exported(":keys /registry/\n  e").describe(), "2 prefixes");
    after("4/kube\n:export\n").shows("mark the matches to export first");
}

#[test]
fn a_change_that_wrote_nothing_offers_no_undo() {
    let stopped = |reason: &str| {
        let planned = PastReply::Planned(Impact { n_writes: 1, ..Impact::default() }.into());
        let session = replying(after(":write\n"), planned, ":copy /a /b\n").see_and_press("y");
        session.act(&[Progress::Stopped { step: 0, reason: reason.into() }])
    };
    stopped("stopped with 1 key to go").shows("not every key was written a undo this change");
    let session = stopped(NOTHING_WRITTEN).shows("nothing was written Esc close").press("a");
    assert!(matches!(session.planned(), Restore::Transfer(_)));
}

#[test]
fn new_names_follow_mv() {
    for (line, from, to) in [
        (":rename /a/b /a/c\n", "/a/b", "/a/c"),
        (":rename /a/b /c/\n", "/a/", "/c/"),
        (":rename /a/ /c/d/ --prefix\n", "/a/", "/c/d/"),
        (":keys /registry/\n  :rename /c/\n", "/registry/", "/c/"),
    ] {
        let session = after(line);
        let Restore::Transfer(keys) = session.planned() else { panic!("{line}") };
        let Transfer::Rename(names) = &keys.transfer else { panic!("{line}") };
        assert_eq!((&names.from[..], &names.to[..]), (from.as_bytes(), to.as_bytes()));
    }
    after(":rename /a/ /b --prefix\n").shows("end the new prefix with a slash");
    after(":rename '' /b/ --prefix\n").shows("needs two names");
    after(":del --marked\n").shows("select them in the key tree");
}

#[test]
fn a_partial_table_says_so() {
    let reason = |keys| {
        after(keys).effects.into_iter().find_map(|effect| match effect {
            Effect::Write { remark, .. } => remark,
            _ => None,
        })
    };
    assert_eq!(reason("e"), None);
    assert_eq!(reason("/n2\ne").as_deref(), Some("partial (filtered)"));
}

#[test]
fn a_formula_is_exported_as_text() {
    let mut cluster = samples::healthy();
    cluster.members[0].name = "=1+1".into();
    let (_, csv) = Session::new(cluster, 80, 24).press("e").written.remove(0);
    assert!(csv.contains("\n'=1+1,"), "{csv}");
}
