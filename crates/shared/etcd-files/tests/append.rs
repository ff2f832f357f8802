//! Compares copying and appending with the rewrite, on generated databases and logs of real etcd.

// Test helpers fail by panicking too.
#![allow(clippy::unwrap_used)]

mod support;

use std::fs;
use std::path::Path;

use quorate_etcd_files::bbolt::{Database, PAGE_SIZE, Row};
use quorate_etcd_files::datadir::{
    DataDir, FreePages, InitialCluster, NewDataDir, RestoreOptions, Survivor, TailPolicy, Verified,
    restore,
};
use quorate_etcd_files::rescue::{Salvage, SalvageOptions, rescue};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use support::{Etcd, PEER_URL, run};

/// Flags that keep nearly all changes in the log only.
const NEVER_FLUSH: [&str; 2] = ["--backend-batch-interval=1h", "--backend-batch-limit=1000000"];

/// Ends with puts, which do not make etcd flush its database.
fn write_randomly(etcd: &Etcd, random: &mut StdRng, n_changes: usize, value_bytes: usize) {
    let lease = etcd.ctl(&["lease", "grant", "7200"]).split(' ').nth(1).unwrap().to_owned();
    for n_left in (0..n_changes).rev() {
        let key = format!("key-{}", random.random_range(0..20));
        let value = "v".repeat(random.random_range(1..value_bytes));
        match random.random_range(0..6) {
            0 if n_left > 3 => etcd.ctl(&["del", &key]),
            1 => etcd.ctl(&["put", &key, &value, "--lease", &lease]),
            _ => etcd.ctl(&["put", &key, &value]),
        };
    }
}

/// A killed member with a dense database, and more writes in its log.
fn generate(version: &'static str, data: &Path, random: &mut StdRng) {
    let etcd = Etcd::start(version, data, &[]);
    etcd.ctl(&["role", "add", "reader"]);
    etcd.ctl(&["user", "add", "ana", "--no-password"]);
    etcd.ctl(&["user", "grant-role", "ana", "reader"]);
    write_randomly(&etcd, random, 40, 100_000);
    etcd.ctl(&["compact", "--physical", "5"]);
    etcd.ctl(&["defrag"]);
    etcd.kill();
    let etcd = Etcd::start(version, data, &NEVER_FLUSH);
    write_randomly(&etcd, random, 12, 3000);
    etcd.kill();
}

fn options(data: &Path, bump_revision: Option<u64>) -> RestoreOptions {
    RestoreOptions {
        data_dir: DataDir::new(data, None),
        name: "m1".into(),
        initial_cluster: InitialCluster::parse(&format!("m1={PEER_URL}")).unwrap(),
        initial_cluster_token: "restored".into(),
        peer_urls: vec![PEER_URL.into()],
        skip_hash_check: false,
        bump_revision,
        bump_index: None,
    }
}

fn restore_by_rewriting(source: &DataDir, options: &RestoreOptions) {
    let file = options.data_dir.root().with_extension("db");
    let rescued = rescue(&Survivor::open(source).unwrap(), TailPolicy::KeepTail, &file).unwrap();
    assert!(rescued.entries > 0, "the log has nothing that the database lacks");
    restore(&file, options).unwrap();
}

fn restore_by_appending(source: &DataDir, options: &RestoreOptions) {
    let new = NewDataDir::begin(options).unwrap();
    let file = new.scratch().join("db");
    let how = SalvageOptions { scratch: new.scratch(), omits_digest: true, ..Default::default() };
    let salvage = Salvage::open(source, how).unwrap();
    let exported = salvage.export(TailPolicy::KeepTail, false, &file).unwrap();
    let status_hash = exported.rescued.inspection.status.hash;
    new.finish(Verified { path: &file, status_hash, free_pages: FreePages::Keep }, options)
        .unwrap();

    let pages = 2 * PAGE_SIZE..Database::open(&source.database()).unwrap().size() as usize;
    let [old, new] = [source, &options.data_dir].map(|dir| fs::read(dir.database()).unwrap());
    assert!(new.get(pages.clone()) == old.get(pages), "the database was rewritten");
}

fn all_rows(data_dir: &DataDir) -> Vec<(Vec<u8>, Vec<Row>)> {
    let buckets = Database::open(&data_dir.database()).unwrap().buckets().unwrap();
    let rows = buckets.into_iter().map(|(name, bucket)| {
        (name.to_vec(), bucket.rows().unwrap().map(Result::unwrap).collect())
    });
    rows.collect()
}

/// The keys, leases, users and HashKV that a server has on this data, after a write and a restart.
fn served(version: &'static str, data_dir: &DataDir) -> Vec<String> {
    Etcd::start(version, data_dir.root(), &[]).put("after", "the restore");
    let etcd = Etcd::start(version, data_dir.root(), &[]);
    let hash = etcd.ctl(&["endpoint", "hashkv", "-w", "json"]);
    let hash: serde_json::Value = serde_json::from_str(&hash).unwrap();
    let mut leases = Vec::from_iter(etcd.ctl(&["lease", "list"]).lines().map(str::to_owned));
    leases.sort();
    let keys = etcd.ctl(&["get", "", "--prefix"]);
    vec![
        keys,
        leases.concat(),
        etcd.ctl(&["user", "get", "ana"]),
        hash[0]["HashKV"]["hash"].to_string(),
    ]
}

fn compare(version: &'static str, seed: u64) {
    let temp = tempfile::tempdir().unwrap();
    let source = DataDir::new(&temp.path().join("source"), None);
    generate(version, source.root(), &mut StdRng::seed_from_u64(seed));
    for bump in [None, Some(1000)] {
        let [rewritten, appended] = ["rewritten", "appended"]
            .map(|name| options(&temp.path().join(format!("{name}{}", bump.unwrap_or(0))), bump));
        restore_by_rewriting(&source, &rewritten);
        restore_by_appending(&source, &appended);
        let case = format!("{version}, seed {seed}, bump {bump:?}");
        assert!(all_rows(&appended.data_dir) == all_rows(&rewritten.data_dir), "{case}");
        // This runs bbolt's own check.
        let database = appended.data_dir.database();
        run("3.6.18", "etcdutl", &["snapshot", "status", database.to_str().unwrap()]);
        assert!(
            served(version, &appended.data_dir) == served(version, &rewritten.data_dir),
            "{case}"
        );
    }
}

#[test]
fn appending_equals_rewriting() {
    compare("3.6.18", 0);
}

#[test]
#[ignore = "long"]
fn appending_equals_rewriting_on_every_release() {
    for (seed, version) in (1..).zip(["3.4.23", "3.5.1", "3.6.18", "3.7.4"]) {
        compare(version, seed);
    }
}
