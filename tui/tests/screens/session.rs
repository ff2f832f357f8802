//! A simulated session on canned data: tests press keys, and queries are answered from this file.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use crossterm::event::KeyCode;
use quorate_cluster::plan::Progress;
use quorate_keyspace::usage::{Breakdown, LargeKey, Node, Part, Size, Usage, VersionedKey};
use quorate_observe::{ClusterSnapshot, MemberId, Quorum, Value, samples};
use quorate_tui::app::{App, Effect, Message, Settings, World, update};
use quorate_tui::past::PastReply;
use quorate_tui::query::{
    Auth, Change, Deleted, Entry, Found, Grant, KeyRow, KeyValue, Lease, Leases, Matches,
    PrefixPart, PrefixSize, Query, Reply, Role, User, WatchUpdate,
};
use quorate_tui::style::{Appearance, Colours, ThemeName};
use quorate_tui::workers::BackupSource;
use ratatui::buffer::Buffer;

use super::golden_file::{draw, rows};

/// A key that holds a Kubernetes Secret, under OpenShift's prefix.
pub const SECRET_KEY: &str = "/kubernetes.io/secrets/default/token";

pub struct Session {
    pub app: App,
    pub copied: Vec<String>,
    /// The name and content of each exported file.
    pub written: Vec<(String, String)>,
    /// If set, every query fails with this error.
    pub error: Option<String>,
    /// If set, the next query about the past gets this reply.
    pub past_reply: Option<PastReply>,
    /// If set, these are the versions of every key, newest first.
    pub values: Vec<Vec<u8>>,
    /// All effects so far.
    pub effects: Vec<Effect>,
}

impl From<App> for Session {
    fn from(app: App) -> Self {
        let (copied, written, values, effects) = Default::default();
        Self { app, copied, written, error: None, past_reply: None, values, effects }
    }
}

/// Rounds before the displayed snapshot, so that the charts have history.
const ROUNDS: u64 = 90;

impl Session {
    /// A session that saw a healthy cluster for a while, and then `cluster`.
    pub fn of(cluster: ClusterSnapshot, width: u16, height: u16) -> Self {
        Self::after(ROUNDS, cluster, width, height)
    }

    /// A healthy cluster on a small terminal.
    pub fn healthy() -> Self {
        Self::new(samples::healthy(), 80, 24)
    }

    /// A session that has just begun.
    pub fn new(cluster: ClusterSnapshot, width: u16, height: u16) -> Self {
        Self::after(0, cluster, width, height)
    }

    fn after(rounds: u64, cluster: ClusterSnapshot, width: u16, height: u16) -> Self {
        let end = samples::moment();
        let begin = end - Duration::from_secs(rounds + 1);
        let look = Appearance::new(ThemeName::Dark, Colours::Many, true);
        let backup = ["quorate", "backup", "now", "--store", "s3://backups/prod-eu"];
        let settings = Settings {
            name: Some("prod-eu".into()),
            backup: backup.map(str::to_owned).into(),
            backup_source: Some(BackupSource::File("status.json".into())),
            ..Settings::new(vec!["127.0.0.1:2379".into(), "127.0.0.1:22379".into()])
        };
        let mut app = App::new(World::new(settings, look, begin));
        update(&mut app, Message::Resized(width, height));
        if cluster.round > 0 && cluster.cluster_id.last().is_some() {
            for round in 1..=rounds {
                app.world.now += Duration::from_secs(1);
                let at = app.world.now;
                let snapshot = ClusterSnapshot { at, ..past(round, &cluster) };
                update(&mut app, Message::Snapshot(Arc::new(snapshot)));
            }
        }
        app.world.now = end;
        let taken = end - Duration::from_mins(42);
        app.world.note_backup(Ok(Some(taken)));
        let round = if cluster.round > 0 { rounds + 1 } else { 0 };
        let last = ClusterSnapshot { round, at: end, ..cluster };
        update(&mut app, Message::Snapshot(Arc::new(last)));
        app.into()
    }

    pub fn buffer(&self) -> Buffer {
        let (width, height) = self.app.world.size;
        draw(&self.app, width, height)
    }

    pub fn rows(&self) -> Vec<String> {
        rows(&self.buffer()).collect()
    }

    /// The words on the screen, without borders and line breaks.
    pub fn text(&self) -> String {
        self.rows().join(" ").replace('│', " ").split_whitespace().collect::<Vec<_>>().join(" ")
    }

    #[track_caller]
    pub fn shows(self, text: &str) -> Self {
        assert!(self.text().contains(text), "{text:?} is missing: {:#?}", self.rows());
        self
    }

    #[track_caller]
    pub fn lacks(self, text: &str) -> Self {
        assert!(!self.text().contains(text), "{text:?} is shown: {:#?}", self.rows());
        self
    }

    /// The ID of the latest query to the cluster.
    pub fn last_query(&self) -> u64 {
        let id = |effect: &Effect| match effect {
            Effect::Ask { query_id, .. } => Some(*query_id),
            _ => None,
        };
        self.effects.iter().rev().find_map(id).expect("a query")
    }

    /// Presses keys, with a newline as Enter. Queries are answered immediately.
    pub fn press(mut self, keys: &str) -> Self {
        key_presses(keys).for_each(|message| self.send(message));
        self
    }

    /// Delivers an external message.
    pub fn on_reply(mut self, message: Message) -> Self {
        self.send(message);
        self
    }

    pub fn on_snapshot(self, cluster: ClusterSnapshot) -> Self {
        self.on_reply(Message::Snapshot(cluster.into()))
    }

    /// Reports progress for the latest action.
    pub fn act(mut self, progress: &[Progress]) -> Self {
        let id = self.app.world.jobs.last().expect("an action was started").id;
        for progress in progress {
            self.send(Message::Operation { id, progress: progress.clone() });
        }
        // Clear the message, as the next key press would.
        self.app.notice = None;
        self
    }

    /// Draws the screen, as the real loop does between keys, and presses more keys.
    pub fn see_and_press(self, keys: &str) -> Self {
        self.buffer();
        self.press(keys)
    }

    /// One of `values`. Each has its version as its revision.
    fn version(&self, key: Vec<u8>, revision: i64) -> Found {
        let newest = self.values.len() as i64;
        let version = if revision == 0 { newest } else { revision };
        let value = self.values[(newest - version) as usize].clone();
        let size = value.len() as u64;
        Found::Value(KeyValue {
            key,
            value,
            size,
            version,
            mod_revision: version,
            ..KeyValue::default()
        })
    }

    fn send(&mut self, message: Message) {
        let mut waiting = VecDeque::from([message]);
        while let Some(message) = waiting.pop_front() {
            for effect in update(&mut self.app, message) {
                self.effects.push(effect.clone());
                match effect {
                    Effect::AskPast { query_id, query, .. } => {
                        let reply = self.past_reply.take().map(Reply::Past);
                        let reply = reply.unwrap_or_else(|| super::past::answer(query_id, query));
                        let reply = self.error.clone().map_or(Ok(reply), Err);
                        waiting.push_back(Message::Answer { query_id, reply });
                    }
                    Effect::Ask { query_id, question: Query::Value { key, revision }, .. }
                        if !self.values.is_empty() =>
                    {
                        let reply = Ok(Reply::Value(self.version(key, revision)));
                        waiting.push_back(Message::Answer { query_id, reply });
                    }
                    Effect::Ask { query_id, question, .. } => {
                        let replies = answer(&question).into_iter();
                        let replies =
                            replies.map(|reply| self.error.clone().map_or(Ok(reply), Err));
                        waiting.extend(replies.map(|reply| Message::Answer { query_id, reply }));
                    }
                    Effect::Copy(text) => self.copied.push(text),
                    Effect::Write { path, content, .. } => {
                        let content = String::from_utf8_lossy(&content).into_owned();
                        self.written.push((path.display().to_string(), content));
                    }
                    _ => {}
                }
            }
        }
    }
}

pub fn key_presses(keys: &str) -> impl Iterator<Item = Message> {
    let code = |key| match key {
        '\n' => KeyCode::Enter,
        '\t' => KeyCode::Tab,
        '\x1b' => KeyCode::Esc,
        letter => KeyCode::Char(letter),
    };
    keys.chars().map(move |key| Message::Key(code(key).into()))
}

/// A healthy cluster with members `n1`, `n2` and so on.
pub fn healthy_with(n_members: usize) -> ClusterSnapshot {
    let member = |at: usize| {
        let mut member = samples::member(if at < 3 { at } else { 1 });
        if at >= 3 {
            member.id = MemberId(member.id.0.rotate_left(4 * at as u32));
            member.name = format!("n{}", at + 1);
            member.endpoint = Some(format!("http://127.0.0.1:{}", 23790 + at * 10));
        }
        member
    };
    ClusterSnapshot {
        members: (0..n_members).map(member).collect(),
        quorum: Value::Known(Quorum { voters: n_members, up: n_members }),
        ..samples::healthy()
    }
}

/// A healthy snapshot of the members of `now`, with values that vary from round to round.
fn past(round: u64, now: &ClusterSnapshot) -> ClusterSnapshot {
    let mut cluster = ClusterSnapshot { round, ..healthy_with(now.members.len()) };
    let wave = |period: u64| (round % period).abs_diff(period / 2) as f64 / (period / 2) as f64;
    let puts = 700.0 + 600.0 * wave(46) + 150.0 * wave(8);
    cluster.puts_per_second = Value::Known(puts);
    for (at, (member, now)) in cluster.members.iter_mut().zip(&now.members).enumerate() {
        let ms = |ms: f64| Value::Known(Duration::from_secs_f64(ms / 1e3));
        let spike = if (58..62).contains(&round) && at == 0 { 14.0 } else { 0.0 };
        member.name.clone_from(&now.name);
        member.fsync_p99 = ms(1.5 + 2.0 * wave(46) + 2.0 * (at % 3) as f64 + spike);
        member.linearizable_read = ms(0.8 + 0.5 * at as f64 + wave(14 + 6 * at as u64));
        member.puts_per_second = Value::Known(puts);
        let mut load = samples::load();
        load.methods.values_mut().for_each(|method| method.per_second *= 0.6 + 0.5 * wave(34));
        member.load = Value::Known(load);
        member.db_size = Value::Known((400 << 20) + round * (150 << 10));
    }
    cluster
}

pub fn folder(prefix: &str, n_keys: u64) -> Entry {
    Entry::Folder { prefix: prefix.into(), n_keys }
}

pub fn key(name: &[u8], mod_revision: i64) -> Entry {
    Entry::Key(KeyRow { key: name.into(), version: 3, mod_revision, ..KeyRow::default() })
}

pub fn answer(question: &Query) -> Vec<Reply> {
    match question {
        Query::Folder { prefix, .. } if prefix.is_empty() => vec![Reply::Folder(vec![
            key(b"\x00binary\xff", 7),
            folder("/registry/", 167_310),
            key("/größe".as_bytes(), 1_204_001),
            key(b"compact_rev_key", 1_204_331),
        ])],
        Query::Folder { prefix, .. } => vec![Reply::Folder(branch(prefix))],
        Query::Value { key, revision: 0 } if key.starts_with(b"/gone") => {
            vec![Reply::Value(Found::Nothing)]
        }
        Query::Value { key, .. } if key.starts_with(b"/gone") => {
            vec![Reply::Value(value(key, 1_204_000))]
        }
        Query::Value { key, .. } if key == b"/nowhere" => vec![Reply::Value(Found::Nothing)],
        Query::Deleted { key } => vec![Reply::Deleted(match value(key, 1_204_000) {
            Found::Value(value) if key.starts_with(b"/gone") => {
                Some(Deleted { value, at: 1_203_007, is_last: true })
            }
            _ => None,
        })],
        Query::Value { key, revision } => vec![Reply::Value(value(key, *revision))],
        Query::Search { text, .. } => vec![Reply::Matches(super::search::matches(text))],
        Query::SearchValues { text, .. } => {
            vec![Reply::Matches(Matches { n_hidden: 9_130, ..super::search::matches(text) })]
        }
        Query::Preview { key } => vec![Reply::Value(value(key, 0))],
        Query::PrefixSize { prefix } => vec![Reply::PrefixSize(prefix_size(prefix))],
        Query::OneLease { id } => {
            let rows = Vec::from_iter(leases().rows.into_iter().filter(|lease| lease.id == *id));
            vec![Reply::Leases(Leases { n_total: rows.len() as u64, rows })]
        }
        Query::Log { .. } => vec![super::log::reply(30)],
        Query::Usage { .. } => vec![Reply::Usage(Box::new(usage()))],
        Query::Watch { prefix, .. } if prefix == SECRET_KEY.as_bytes() => {
            let key = prefix.clone();
            let change =
                Change { revision: 1_204_000, key, is_delete: false, size: 64, version: 6 };
            vec![Reply::Watch(WatchUpdate::Changes(vec![change]))]
        }
        Query::Watch { .. } => vec![Reply::Watch(WatchUpdate::Begun), Reply::Watch(changes())],
        Query::Count { .. } => vec![Reply::Count { n_keys: 3, revision: 1_204_331 }],
        Query::Lease { .. } => vec![Reply::Lease { n_keys: 2 }],
        Query::WriteSample => vec![Reply::WriteSample(super::load::write_sample())],
        Query::Leases => vec![Reply::Leases(leases())],
        Query::Auth => vec![Reply::Auth(auth())],
    }
}

/// A small Kubernetes key tree.
fn branch(prefix: &[u8]) -> Vec<Entry> {
    match prefix {
        b"/registry/" => vec![
            folder("/registry/configmaps/", 412),
            folder("/registry/events/", 74_870),
            folder("/registry/pods/", 31_112),
            folder("/registry/secrets/", 9_130),
            folder("/registry/services/", 51_786),
        ],
        b"/registry/configmaps/" => vec![
            folder("/registry/configmaps/default/", 398),
            folder("/registry/configmaps/kube-system/", 14),
        ],
        b"/registry/configmaps/kube-system/" => vec![
            key(b"/registry/configmaps/kube-system/coredns", 1_204_001),
            key(b"/registry/configmaps/kube-system/kube-proxy", 811_023),
            key(b"/registry/configmaps/kube-system/kubeadm-config", 203),
        ],
        _ if prefix == "/城市/".as_bytes() => {
            ["/城市/上海", "/城市/北京"].map(|name| key(name.as_bytes(), 9)).into()
        }
        _ => Vec::new(),
    }
}

/// Every key has the same size.
fn prefix_size(prefix: &[u8]) -> PrefixSize {
    let part = |entry| {
        let (path, n_keys) = match entry {
            Entry::Folder { prefix, n_keys } => (prefix, n_keys),
            Entry::Key(row) => (row.key, 1),
            Entry::Gap { .. } => panic!("the branches have no gaps"),
        };
        PrefixPart { path, n_keys, bytes: n_keys * 7_640 }
    };
    let parts = Vec::from_iter(branch(prefix).into_iter().map(part));
    let n_keys = parts.iter().map(|part| part.n_keys).sum();
    PrefixSize { n_keys, bytes: n_keys * 7_640, n_unread: 0, parts }
}

fn usage() -> Usage {
    let node = |prefix: &str, keys, live_bytes, children| Node {
        prefix: prefix.into(),
        size: Size { keys, live_bytes, history_bytes: 0 },
        children,
    };
    let resources = vec![
        node("/registry/pods/", 31_112, 310 << 20, vec![]),
        node("/registry/secrets/", 9_130, 240 << 20, vec![]),
        node("/registry/events/", 74_870, 150 << 20, vec![]),
        node("/registry/leases/", 812, 1 << 20, vec![]),
    ];
    let registry = node("/registry/", 115_924, 701 << 20, resources);
    let parts =
        vec![(Part::Live, 701 << 20), (Part::Unmeasured, 523 << 20), (Part::Free, 312 << 20)];
    Usage {
        revision: 1_204_331,
        has_history: false,
        root: node("", 115_924, 701 << 20, vec![registry]),
        largest_keys: vec![LargeKey { key: "/registry/pods/big".into(), bytes: 1 << 20 }],
        most_versions: vec![VersionedKey {
            key: "/registry/leases/a".into(),
            versions: 90_112,
            bytes: None,
        }],
        breakdown: Some(Breakdown { total_bytes: 1536 << 20, parts }),
        notes: vec![],
    }
}

/// Two versions of a text value. Older history is compacted.
fn value(key: &[u8], revision: i64) -> Found {
    let (mod_revision, version, text) = match revision {
        0 => (
            1_204_001,
            7,
            "Corefile: |\n  .:53 {\n    forward . 10.20.0.2 10.20.0.3\n    cache 30\n  }\n",
        ),
        1_204_000 => (1_190_771, 6, "Corefile: |\n  .:53 {\n    forward . 10.20.0.2\n  }\n"),
        _ => return Found::Compacted,
    };
    let secret =
        format!(r#"{{"apiVersion":"v1","kind":"Secret","data":{{"a":"hunter{version}"}}}}"#);
    let value: Vec<u8> = match key {
        b"/binary" => vec![0xff],
        _ if key == SECRET_KEY.as_bytes() => secret.into(),
        // A Secret in JSON, encrypted with aescbc and the key `0123456789abcdef`.
        b"/kubernetes.io/secrets/default/encrypted" => {
            include_bytes!("encrypted_secret.bin").into()
        }
        _ => text.into(),
    };
    Found::Value(KeyValue {
        key: key.into(),
        size: value.len() as u64,
        value,
        create_revision: 812,
        mod_revision,
        version,
        lease: 0,
        is_local: false,
    })
}

fn changes() -> WatchUpdate {
    let change = |revision, key: &str, is_delete, version| Change {
        revision,
        key: key.into(),
        is_delete,
        size: 512,
        version,
    };
    WatchUpdate::Changes(vec![
        change(1_204_332, "/registry/pods/default/web-7c9d-x2k4p", true, 0),
        change(1_204_333, "/registry/events/default/web-7c9d.18a3f0c2b1", false, 1),
        change(1_204_334, "/registry/leases/kube-system/kube-scheduler", false, 1_204),
    ])
}

fn leases() -> Leases {
    let lease = |id, left, keys: &[&str]| Lease {
        id,
        left,
        granted: 3600,
        keys: keys.iter().map(|key| key.as_bytes().to_vec()).collect(),
        n_more_keys: 0,
    };
    Leases {
        n_total: 3,
        rows: vec![
            lease(0x694d_9a1f_0c22_e007, 9, &["/registry/masterleases/10.20.0.11"]),
            lease(0x694d_9a1f_0c22_e011, 14, &["/registry/masterleases/10.20.0.12"]),
            lease(0x694d_9a1f_0c1f_0003, 3480, &["/registry/events/a", "/registry/events/b"]),
        ],
    }
}

fn auth() -> Auth {
    let grant = |key: &str, end: &[u8], may_write| Grant {
        key: key.into(),
        end: end.into(),
        may_read: true,
        may_write,
    };
    let user = |name: &str, roles: &[&str]| User {
        name: name.into(),
        roles: roles.iter().map(|role| (*role).to_owned()).collect(),
    };
    Auth {
        is_on: Some(true),
        users: vec![
            user("root", &["root"]),
            user("apiserver", &["kube"]),
            user("backup", &["reader"]),
            user("old-ci", &[]),
        ],
        roles: vec![
            Role { name: "kube".into(), grants: vec![grant("/registry/", b"/registry0", true)] },
            Role { name: "reader".into(), grants: vec![grant("\0", b"\0", false)] },
            Role { name: "root".into(), grants: vec![] },
        ],
    }
}
