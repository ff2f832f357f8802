//! `keys`, `get`, `diff`, `history` and `restore-keys` on random histories, compared with a model.
//!
//! `QUORATE_KEYS_SEED` repeats a run.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_client::proto::etcdserverpb::{self as pb, request_op::Request};
use quorate_client::{Client, prefix_end};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use serde_json::Value;

use crate::support::{Agent, Cluster, Keys, QUORATE, Running, compact, get_all, temp_dir, text};

/// Prefixes that are hard to quote, hard to type, or have no upper bound as a key range.
const PREFIXES: [&[u8]; 4] = [b"/a/", b"/it's $HOME/", b"-\x00\x1b[2J/", b"\xff\xff"];

struct Model {
    /// Indexed by revision.
    states: Vec<Keys>,
    random: StdRng,
    client: Client,
}

impl Model {
    fn last(&self) -> usize {
        self.states.len() - 1
    }

    fn key(random: &mut StdRng) -> Vec<u8> {
        [*PREFIXES.choose(random).expect("a prefix"), &[b'0' + random.random_range(0..8_u8)][..]]
            .concat()
    }

    /// Writes random transactions: a few puts, often with a value that the key had before, or a deletion.
    async fn write(&mut self, count: usize) {
        for _ in 0..count {
            let (mut keys, revision) = (self.states[self.last()].clone(), self.states.len() as i64);
            let mut requests = Vec::new();
            if self.random.random_bool(0.3) {
                let mut key = Self::key(&mut self.random);
                key.truncate(key.len() - usize::from(self.random.random_bool(0.3)));
                keys.retain(|known, _| !known.starts_with(&key));
                let (range_end, key) = (prefix_end(&key), key.into());
                let delete = pb::DeleteRangeRequest { key, range_end, prev_kv: false };
                requests.push(Request::RequestDeleteRange(delete));
            } else {
                for key in BTreeSet::from([(); 3].map(|()| Self::key(&mut self.random))) {
                    let size =
                        *[0, 1, 1, 1, 9, 9, 200, 90_000].choose(&mut self.random).expect("a size");
                    let value = vec![self.random.random_range(0..2_u8) * 0xfe; size];
                    keys.insert(key.clone(), (value.clone(), revision));
                    requests.push(Request::RequestPut(put(key, value)));
                }
            }
            let success = requests
                .into_iter()
                .map(|request| pb::RequestOp { request: Some(request) })
                .collect();
            self.client
                .kv()
                .txn(pb::TxnRequest { success, ..Default::default() })
                .await
                .expect("written");
            if keys != self.states[self.last()] {
                self.states.push(keys);
            }
        }
    }

    /// What became of each key that differs between two revisions.
    fn diff(&self, from: usize, to: usize) -> BTreeMap<Vec<u8>, &'static str> {
        let (old, new) = (&self.states[from], &self.states[to]);
        let change = |key: &Vec<u8>| match (old.get(key), new.get(key)) {
            (None, _) => Some((key.clone(), "added")),
            (_, None) => Some((key.clone(), "deleted")),
            (Some(old), Some(new)) => (old.0 != new.0).then(|| (key.clone(), "changed")),
        };
        old.keys().chain(new.keys()).filter_map(change).collect()
    }

    /// The keys that were deleted in these revisions.
    fn deleted(&self, revisions: impl Iterator<Item = usize>) -> Vec<Vec<u8>> {
        let changes = revisions.flat_map(|revision| self.diff(revision - 1, revision));
        changes.filter(|(_, change)| *change == "deleted").map(|(key, _)| key).collect()
    }
}

fn put(key: Vec<u8>, value: Vec<u8>) -> pb::PutRequest {
    pb::PutRequest { key: key.into(), value: value.into(), ..Default::default() }
}

fn decoded(value: &Value) -> Vec<u8> {
    STANDARD.decode(value.as_str().expect("base64")).expect("base64")
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().expect("a list").iter()
}

fn number(value: &Value) -> usize {
    value.as_u64().expect("a number") as usize
}

async fn json(agent: &Agent, arguments: &[&str], source: &[&str]) -> Value {
    agent.run(&[arguments, source, &["--output", "json"]].concat()).await.ok().json()
}

/// `source` can read every revision from `first` on.
async fn check_reads(model: &mut Model, agent: &Agent, source: &[&str], first: usize) {
    let last = model.last();
    let [from, to] = [(); 2].map(|()| model.random.random_range(first..=last));
    let (revision, to_revision) = (format!("--revision={from}"), format!("--to-revision={to}"));
    let prefix = *PREFIXES.choose(&mut model.random).expect("a prefix");

    let listed =
        json(agent, &["backup", "keys", "--hex", &hex::encode(prefix), &revision], source).await;
    let row = |entry: &Value| {
        (
            decoded(&entry["key_base64"]),
            number(&entry["size_bytes"]),
            number(&entry["mod_revision"]),
        )
    };
    let expected = model.states[from].iter().filter(|(key, _)| key.starts_with(prefix));
    let expected = expected.map(|(key, (value, at))| (key.clone(), value.len(), *at as usize));
    assert_eq!(
        Vec::from_iter(list(&listed["keys"]).map(row)),
        Vec::from_iter(expected),
        "{source:?}"
    );

    if let Some((key, (value, _))) =
        model.states[from].iter().max_by_key(|(_, (value, _))| value.len())
    {
        let read =
            json(agent, &["backup", "get", "--hex", &hex::encode(key), &revision], source).await;
        assert!(decoded(&read["value_base64"]) == *value, "{source:?}");
    }

    let diff = json(agent, &["backup", "diff", "--values", &revision, &to_revision], source).await;
    let mut changes = BTreeMap::new();
    for change in list(&diff["changes"]) {
        let key = decoded(&change["key_base64"]);
        for (side, at) in [("old", from), ("new", to)] {
            let value = change[side].get("value_base64").map(decoded);
            assert!(
                value.as_ref() == model.states[at].get(&key).map(|(value, _)| value),
                "{source:?}"
            );
        }
        changes.insert(key, change["change"].as_str().expect("a word"));
    }
    assert_eq!(changes, model.diff(from, to), "{source:?}");
}

/// The history must account for every change after `compacted`, and the undo command printed for an event must plan to
/// restore exactly that event's keys.
async fn check_history(model: &mut Model, agent: &Agent, source: &[&str], compacted: usize) {
    let history = json(agent, &["history", "", "--limit=9999"], source).await;
    assert_eq!(number(&history["complete_after_revision"]), compacted, "{source:?}");
    let (deletions, writes): (Vec<_>, Vec<_>) =
        list(&history["events"]).partition(|event| event["change"] == "deleted");
    let written = |revision: usize| {
        let keys = model.states[revision].iter().filter(move |(_, (_, at))| *at == revision as i64);
        let before = &model.states[revision - 1];
        keys.map(move |(key, _)| (revision, key.clone(), !before.contains_key(key)))
    };
    let write = |event: &&Value| {
        (
            number(&event["first_revision"]),
            decoded(&event["key_base64"]),
            event["change"] == "created",
        )
    };
    let visible = compacted + 1..=model.last();
    assert_eq!(
        Vec::from_iter(writes.iter().map(write)),
        Vec::from_iter(visible.clone().flat_map(written))
    );
    let count: usize = deletions.iter().map(|deletion| number(&deletion["keys"])).sum();
    assert_eq!(count, model.deleted(visible).len(), "{source:?}");

    let sample =
        [deletions.first(), deletions.choose(&mut model.random), writes.choose(&mut model.random)];
    for event in sample.into_iter().flatten() {
        let (first, last) = (number(&event["first_revision"]), number(&event["last_revision"]));
        let (keys, kind) = match event["change"].as_str() {
            Some("deleted") => (model.deleted(first..=last), vec!["deleted"]),
            Some("created") => (vec![decoded(&event["key_base64"])], vec!["added"]),
            _ => (vec![decoded(&event["key_base64"])], vec!["changed", "deleted"]),
        };
        assert_eq!(keys.len(), number(&event["keys"]), "{event}");
        let mut expected = model.diff(first - 1, model.last());
        expected.retain(|key, change| keys.contains(key) && kind.contains(change));
        let command =
            format!("{} --dry-run --output json", event["undo"].as_str().expect("a command"));
        let plan = Agent::shell(&command).await.ok().json();
        let planned = list(&plan["plan"]["steps"]).map(|step| decoded(&step["key_base64"]));
        assert_eq!(Vec::from_iter(planned), Vec::from_iter(expected.into_keys()), "{command}");
    }
}

/// Restores everything while another client writes, and then undoes the restore.
async fn check_restore(model: &mut Model, agent: &Agent, revision: usize, undo_file: &Path) {
    let (is_done, mut foreign) = (AtomicBool::new(false), Keys::new());
    let contended = [(); 6].map(|()| Model::key(&mut model.random));
    let mut overwritten = Vec::new();
    let writer = async {
        for (count, key) in
            contended.iter().cycle().enumerate().take_while(|_| !is_done.load(Relaxed))
        {
            let value = format!("foreign {count}").into_bytes();
            let request = pb::PutRequest { prev_kv: true, ..put(key.clone(), value.clone()) };
            let response = model.client.kv().put(request).await.expect("a put");
            let previous =
                foreign.insert(key.clone(), (value, response.header.expect("a header").revision));
            let found = response.prev_kv.map(|kv| kv.mod_revision);
            overwritten.extend(previous.map(|(_, at)| at).filter(|at| Some(*at) != found));
            // With this pause, some writes of the plan succeed and others conflict.
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    };
    let restore = async {
        let flags = [
            "restore-keys",
            "--all-keys",
            "--overwrite",
            "--delete-extra",
            "--yes",
            "--output=json",
        ];
        let more = ["--revision", &revision.to_string(), "--undo-file", text(undo_file)];
        let output = agent.run(&[&flags[..], &more].concat()).await;
        is_done.store(true, Relaxed);
        output
    };
    let ((), output) = tokio::join!(writer, restore);
    let report = output.json();
    assert_eq!(output.code, if list(&report["result"]["skipped"]).count() > 0 { 10 } else { 0 });
    let planned_at = report["plan"]["revision"].as_i64().expect("a revision");
    let values =
        |keys: Keys| BTreeMap::from_iter(keys.into_iter().map(|(key, (value, _))| (key, value)));

    assert!(overwritten.iter().all(|at| *at <= planned_at), "{overwritten:?}: {report}");
    let now = get_all(&model.client).await.0;
    let later = foreign.clone().into_iter().filter(|(_, (_, at))| *at > planned_at);
    let mut expected = model.states[revision].clone();
    expected.extend(later);
    assert!(values(now) == values(expected), "{report}");

    let undo = format!(
        "{} --yes --undo-file {}.2",
        report["result"]["undo"].as_str().expect("a command"),
        text(undo_file)
    );
    let undone = Agent::shell(&format!("{undo} --output json")).await;
    let has_conflicts = list(&undone.json()["plan"]["skipped"]).count() > 0;
    undone.fails(if has_conflicts { 10 } else { 0 });
    let mut expected = model.states[model.last()].clone();
    expected.extend(foreign);
    assert!(values(get_all(&model.client).await.0) == values(expected), "{report}");
}

async fn random_history(version: &str, seed: u64) {
    println!("QUORATE_KEYS_SEED={seed}");
    let directory = temp_dir();
    let limits = ["--max-txn-ops=5", "--max-request-bytes=300000"];
    let mut cluster = Cluster::start_with(version, 1, &limits).await;
    let (client, random) = (cluster.client().await.with_timeout(None), StdRng::seed_from_u64(seed));
    let mut model = Model { states: vec![Keys::new(); 2], random, client };
    let agent = Agent::with_directory(&directory.path().join("store"));
    let online = agent.at(&cluster);

    model.write(15).await;
    let compacted = model.last();
    compact(&model.client, compacted as i64).await;
    model.write(15).await;
    let (base, mut recorder) = (model.last(), Running::recorder(&online, "100ms"));
    agent.wait_for_backups(1).await;
    agent.wait_recording().await;
    model.write(40).await;
    agent.wait_recorded(model.last() as i64).await;
    recorder.terminate();
    let file = directory.path().join("snapshot.db");
    agent.backup(&["fetch", "--revision", &model.last().to_string(), text(&file)]).await.ok();

    for (source, first) in
        [(&[][..], base), (&["--live"], compacted), (&["--from-file", text(&file)], compacted)]
    {
        check_reads(&mut model, &online, source, first).await;
        check_history(&mut model, &online, source, compacted).await;
    }
    check_reads(&mut model, &online, &["--from-backup=latest"], compacted).await;
    let too_old = online.backup(&["keys", "--from-backup=latest", "--revision=2"]).await.fails(4);
    assert!(too_old.stderr.contains("revision 2 has been compacted"), "{}", too_old.stderr);
    check_restore(&mut model, &online, base, &directory.path().join("undo")).await;

    // The last write is only in the log of the killed member.
    model.client.kv().put(put(b"last".into(), b"write".into())).await.expect("a put");
    cluster.kill(0);
    let stopped = ["--from-data-dir", text(&cluster.members[0].data_dir)];
    assert_eq!(
        online.backup(&[&["get", "last", "--raw"], &stopped[..]].concat()).await.ok().stdout,
        "write"
    );
    check_reads(&mut model, &online, &stopped, compacted).await;
}

async fn random_histories(version: &str, first_seed: u64) {
    let given = std::env::var("QUORATE_KEYS_SEED").ok().map(|seed| seed.parse().expect("a number"));
    let first = given.unwrap_or(first_seed);
    for seed in first..first + testbed::thorough(1, 4) {
        Box::pin(random_history(version, seed)).await;
    }
}

#[tokio::test]
#[ignore = "long"]
async fn on_etcd_3_5() {
    random_histories("3.5.1", 100).await;
}

#[tokio::test]
#[ignore = "long"]
async fn on_etcd_3_7() {
    random_histories("3.7.4", 200).await;
}

#[tokio::test]
#[ignore = "long"]
async fn on_quorate() {
    random_histories(QUORATE, 300).await;
}
