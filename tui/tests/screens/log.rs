//! The log of this host's member.

use quorate_host::examination::{Examined, Level, LogEntry, MemberLog};
use quorate_observe::{ClusterSnapshot, HostMember, Sighting, samples};
use quorate_tui::app::{Effect, Message};
use quorate_tui::query::Reply;

use super::session::Session;

pub fn reply(n_lines: usize) -> Reply {
    let entry = |number: usize| {
        let (level, text, name, value) = match number % 5 {
            4 => (
                Level::Warning,
                "apply request took too long",
                "request",
                "key:\"/a\x1b[2J\"".into(),
            ),
            _ => (
                Level::Info,
                "finished scheduled compaction",
                "compact-revision",
                format!("{number}00"),
            ),
        };
        LogEntry {
            at: Some(samples::moment()),
            level,
            text: text.into(),
            fields: vec![(name.into(), value)],
        }
    };
    let entries = (1..=n_lines).map(entry).collect();
    Reply::Log(MemberLog { source: "the journal of etcd.service".into(), entries }.into())
}

/// A healthy cluster, seen from the host of `n1`.
pub fn on_a_host() -> ClusterSnapshot {
    let mut cluster = samples::healthy();
    let local = HostMember {
        id: Some(samples::IDS[0]),
        is_meant: true,
        sighting: Sighting::Responds,
        examined: Examined { name: "n1".into(), ..Examined::default() },
        ..HostMember::default()
    };
    cluster.audit.host.get_or_insert_default().members.push(local);
    cluster
}

pub fn opened(width: u16, height: u16) -> Session {
    Session::new(on_a_host(), width, height).press("l")
}

#[test]
fn the_log_follows_unless_it_is_scrolled() {
    let session = opened(80, 24).shows("=3000").shows(r"/a\x1b[2J");
    let query_id = session.last_query();
    let grown = |n_lines| Message::Answer { query_id, reply: Ok(reply(n_lines)) };
    let session = session.on_reply(grown(31)).shows("=3100").press("k").shows("paused");
    let session = session.on_reply(grown(90)).shows("=3000").press("G").shows("=9000");
    assert!(session.press("\x1b").effects.contains(&Effect::Forget(query_id)));
}

#[test]
fn only_this_hosts_log_can_be_read() {
    opened(80, 24).press("\x1bjl").shows("n2 was not found on this host").shows("LOG of n1");
}

#[test]
fn the_same_key_expands_a_folder() {
    opened(80, 24).press("4jl").shows("configmaps/");
}
