//! Every screen and dialog, each reached by the key presses and external events that lead to it.

use quorate_cluster::plan::Progress;
use quorate_observe::samples;
use quorate_tui::actions::LoggedState::{Begun, Done};
use quorate_tui::actions::{Entry, Head, Interrupted};
use quorate_tui::app::Playing;

use super::session::Session;

/// Scenes reached by keys alone, from the overview of a cluster with a dead member.
pub const BY_KEYS: [(&str, &str); 42] = [
    ("members", ""),
    ("member", "G\n"),
    ("findings", "2"),
    ("finding", "2j\n"),
    ("charts", "3"),
    ("chart", "3\n[["),
    ("keys", "4"),
    ("tree", "4j\nj\njj\nj"),
    ("search", "4/kube\n\n"),
    ("search_values", "4/kube\nVj"),
    ("tree_prefix", "4j\nj"),
    ("value_search", ":key /registry/configmaps/kube-system/coredns\n/10.20\n"),
    ("completion", ":key /registry/\t"),
    ("menu_of_dead_member", "Ga"),
    ("space", "4\t\n"),
    ("key", ":key /registry/configmaps/kube-system/coredns\n"),
    ("hex", ":key /registry/configmaps/kube-system/coredns\nv"),
    ("stored", ":key /registry/configmaps/kube-system/coredns\nvv"),
    ("secret", ":key /registry/secrets/default/token\n"),
    ("deleted", ":key /gone\n"),
    ("deleted_menu", ":write\n:key /gone\na"),
    ("put_version_back", ":write\n:key /gone\na\n"),
    ("difference", ":key /registry/configmaps/kube-system/coredns\n\t"),
    ("watch", "5"),
    ("leases", "6"),
    ("auth", "7"),
    ("users", "7\t"),
    ("roles", "7\t\t"),
    ("alarms", "8"),
    ("events", "9"),
    ("menu", "a"),
    ("palette", ":member"),
    ("filter", "/n2"),
    ("help", "?"),
    ("plan", ":defrag\n"),
    ("replace", ":member-replace n3 n4 http://10.0.0.4:2380\n"),
    ("put", ":put /a b\n"),
    ("checking", ":del /nowhere\n"),
    ("backup", ":backup\n"),
    ("login", ":login root\nsecret"),
    ("notice", "d"),
    ("paused", "p"),
];

/// Scenes that also need external events.
pub fn by_events(width: u16, height: u16) -> Vec<(&'static str, Session)> {
    let healthy = || Session::of(samples::healthy(), width, height).press(":write\n");
    let done = |step, text: &str| Progress::Done { step, text: text.into(), revision: None };
    let defragmenting = || {
        let session = healthy().press(":defrag\n").see_and_press("y");
        session.act(&[
            Progress::Begun { step: 0 },
            done(0, "defragmented"),
            Progress::Begun { step: 1 },
        ])
    };
    let put = || {
        let session = healthy().press(":put /config/limit 200\n").see_and_press("y");
        let text = "written at revision 1204332".to_owned();
        let done = Progress::Done { step: 0, text, revision: Some(1_204_332) };
        session.act(&[Progress::Begun { step: 0 }, done, Progress::Ended])
    };
    let replacing = || {
        let session = Session::of(samples::one_down(), width, height).press(":write\n");
        let session = session.press(":member-replace n3 n4 http://10.0.0.4:2380\n");
        let text = "start it with an empty data directory".to_owned();
        session.see_and_press("prod-eu\n").act(&[
            done(0, "removed"),
            done(1, "added as 3c1f6a2b"),
            Progress::Waits { step: 2, text },
        ])
    };
    let stopped = Progress::Stopped { step: 1, reason: "no response within 5.0 s".into() };
    let mut protected = Session::of(samples::healthy(), width, height);
    protected.app.world.settings.is_protected = true;
    let mut interrupted = Session::new(samples::healthy(), width, height);
    interrupted.app.world.interrupted = vec![interrupted_action()];
    let mut replay = Session::of(samples::one_down(), width, height);
    let end = samples::moment();
    let span = (end - std::time::Duration::from_mins(30), end + std::time::Duration::from_mins(5));
    replay.app.world.playing = Some(Playing { span, is_running: true, speed: 4 });
    let mut note = Session::of(samples::healthy(), width, height);
    note.app.world.note = Some("In 5 seconds the leader gets a kill -9. Look at STATE.".into());
    vec![
        ("running", defragmenting()),
        ("leave", defragmenting().press("q")),
        ("failed", defragmenting().act(&[stopped])),
        ("waits", replacing()),
        ("rejoin", super::menus::replaced(width, height)),
        ("log", super::log::opened(width, height)),
        ("done", put()),
        ("put_back", put().press("a")),
        ("protected", protected.press(":write\nprod")),
        ("interrupted", interrupted.on_snapshot(samples::healthy()).press("2\n")),
        ("replay", replay),
        ("note", note),
        ("not_checked", Session::of(samples::etcd_3_4(), width, height).press("u")),
        ("finding_with_chart", Session::of(samples::nospace(), width, height).press("2")),
        ("table", healthy().press("ss")),
        ("broken_json", super::editing::broken_json(width, height)),
        ("long_error", healthy().press(":edit /binary\n")),
    ]
}

/// An interrupted action from an earlier session.
fn interrupted_action() -> Interrupted {
    let step = |name: &str| {
        (format!("defragment {name}"), format!("etcdctl --endpoints=http://{name}:2379 defrag"))
    };
    let entry = |step, state| Entry { step, state };
    Interrupted {
        path: "1773458527118-4711.jsonl".into(),
        head: Head {
            title: "defragment 3 members, one at a time".into(),
            cluster: samples::healthy()
                .cluster_id
                .last()
                .map(ToString::to_string)
                .unwrap_or_default(),
            begun: samples::moment() - std::time::Duration::from_hours(3),
            by: "mara@bastion-2".into(),
            steps: ["n2", "n3", "n1"].map(step).into(),
        },
        entries: vec![entry(0, Begun), entry(0, Done), entry(1, Begun)],
    }
}
