//! Damages each file of a survivor in turn. The best remaining source must be recovered, and the
//! stated loss must be true.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use quorate_backup::snapshot::inspect;
use quorate_etcd_files::datadir::{self, DataDir, InitialCluster, RestoreOptions, TailPolicy};
use quorate_etcd_files::snapfile::SnapshotFile;
use quorate_storage::{Exported, StoppedError, StoppedMember};
use serde_json::Value;

use crate::support::{
    Agent, Cluster, Keys, QUORATE, client, compact, delete, get_all, put_leased, stored_keys,
    temp_dir, text,
};

const PAGE: usize = 4096;
pub const ETCD_3_4: &str = "3.4.23";
pub const ETCD_3_5: &str = "3.5.1";
const ETCD_3_7: &str = "3.7.4";

#[derive(Clone, Copy, Debug)]
enum Damage {
    Removed,
    Emptied,
    Truncated,
    FlippedByte,
    /// The page in the middle of the data, unless one is given.
    ZeroedPage(Option<usize>),
}

const DAMAGES: [Damage; 5] = [
    Damage::Removed,
    Damage::Emptied,
    Damage::Truncated,
    Damage::FlippedByte,
    Damage::ZeroedPage(None),
];

impl Damage {
    /// Replaces the file, which may be a hard link.
    fn inflict(self, path: &Path) {
        let mut bytes = fs::read(path).expect("a file");
        let mut length = bytes.len();
        let n_pages = bytes
            .chunks(PAGE)
            .rposition(|page| page != &[0; PAGE][..page.len()])
            .map_or(0, |at| at + 1);
        bytes.truncate(n_pages * PAGE);
        let (used, middle) = (bytes.len(), n_pages / 2 * PAGE);
        fs::remove_file(path).expect("removed");
        match self {
            Damage::Removed => return,
            _ if used == 0 => {}
            Damage::Emptied => length = 0,
            Damage::Truncated => length = middle.max(used / 2 % PAGE),
            // A log record's padding has no checksum, so skip zeros.
            Damage::FlippedByte if is_log(path) => {
                let offset = (middle + 10..used).step_by(8).find(|offset| bytes[*offset] != 0);
                bytes[offset.expect("a record")] ^= 1;
            }
            // A value in bbolt has no checksum, so there it is a page's number of rows.
            Damage::FlippedByte => {
                let has_header =
                    |page: &usize| bytes[page * PAGE..].starts_with(&page.to_le_bytes());
                let page = (n_pages / 2..n_pages).filter(|_| path.ends_with("db")).find(has_header);
                bytes[(page.map_or(middle, |page| page * PAGE) + 10).min(used - 1)] ^= 1;
            }
            Damage::ZeroedPage(page) => {
                let start = page.map_or(middle, |page| page * PAGE).min(used);
                bytes[start..(start + PAGE).min(used)].fill(0);
            }
        }
        fs::write(path, bytes).expect("written");
        let file = fs::File::options().write(true).open(path).expect("a file");
        file.set_len(length as u64).expect("resized");
    }
}

/// A killed sole member, what it had acknowledged, and an older backup.
struct Survivor {
    version: &'static str,
    cluster: Cluster,
    dir: tempfile::TempDir,
    keys: Keys,
    revision: i64,
    /// The revision that last put or deleted each key.
    changed: BTreeMap<Vec<u8>, i64>,
    backup_revision: i64,
}

/// The result of a recovery.
#[derive(Debug)]
struct Recovered {
    keys: Keys,
    revision: i64,
    damage: Vec<String>,
    losses: Vec<String>,
}

impl Survivor {
    async fn new(version: &'static str, is_restored: bool) -> Survivor {
        let mut survivor = Survivor::running(version, is_restored).await;
        survivor.cluster.kill(0);
        survivor
    }

    /// A restored member's log lacks its first keys, as that of any long-lived cluster does.
    async fn running(version: &'static str, is_restored: bool) -> Survivor {
        let cluster = Cluster::start_with(version, 1, &["--snapshot-count=100"]).await;
        let dir = temp_dir();
        let (keys, changed) = Default::default();
        let mut survivor =
            Survivor { version, cluster, dir, keys, revision: 0, changed, backup_revision: 0 };
        survivor.write(0..50).await;
        if is_restored {
            // etcd 3.5.1 can acknowledge a write before it logs it. A linearizable read waits for that.
            get_all(&survivor.cluster.client().await).await;
            survivor.cluster.kill(0);
            let (file, restored) = (survivor.path("first.db"), survivor.path("restored"));
            export(survivor.data_dir(), None, &file).expect("an export");
            restore(&file, &restored, "http://127.0.0.1:2380");
            survivor.cluster = Cluster::boot(version, &restored, "m1").await;
        }
        survivor.write(50..70).await;
        let (endpoints, backup) = (survivor.cluster.endpoints(), survivor.path("backup.db"));
        let store = Agent::with_directory(&survivor.path("store"));
        store.with("--endpoints", &endpoints).backup(&["now"]).await.ok();
        // The export is rejected while the member commits the last writes to its database.
        let deadline = Instant::now() + Duration::from_secs(30);
        while let Err(error) = export(survivor.data_dir(), None, &backup) {
            assert!(error.is_in_use() && Instant::now() < deadline, "a live export: {error}");
        }
        survivor.backup_revision = survivor.revision;
        survivor.write(70..90).await;
        let client = client(&endpoints).await;
        compact(&client, survivor.revision).await;
        survivor.write(90..130).await;
        // Let the member commit its database, so that only the last writes are pending.
        tokio::time::sleep(Duration::from_millis(1500)).await;
        survivor.write(130..133).await;
        (survivor.keys, survivor.revision) = get_all(&client).await;
        survivor
    }

    /// Each round creates a key. Some also overwrite or delete an old one, or use a lease.
    async fn write(&mut self, rounds: std::ops::Range<usize>) {
        let client = self.cluster.client().await;
        let key = |number: usize| format!("key/{number:03}");
        for round in rounds {
            let lease = if round % 10 == 0 { round as i64 } else { 0 };
            if lease != 0 {
                client.lease().grant(600, lease).await.expect("a lease");
            }
            for number in [round, round / 2].into_iter().take(if round % 3 == 0 { 2 } else { 1 }) {
                // Some values span several pages.
                let length = if round % 40 == 7 { 9000 } else { 300 };
                let value = format!("{round}-{}", "v".repeat(length));
                self.revision = put_leased(&client, &key(number), &value, lease).await;
                self.changed.insert(key(number).into(), self.revision);
            }
            if round % 4 == 1 {
                self.revision = delete(&client, &key(round / 3)).await;
                self.changed.insert(key(round / 3).into(), self.revision);
            }
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn data_dir(&self) -> &Path {
        &self.cluster.members[0].data_dir
    }

    /// Makes `copy` a copy of the data directory, in an otherwise empty directory. Returns its files.
    fn copy(&self) -> Vec<PathBuf> {
        let _ = fs::remove_dir_all(self.path("case"));
        link_tree(self.data_dir(), &self.path("case/copy"))
    }

    /// Exports the copy. Returns `None` if nothing can be recovered.
    async fn export(&self, backup: Option<&Path>) -> Option<Recovered> {
        let (copy, file) = (self.path("case/copy"), self.path("case/export.db"));
        let _ = fs::remove_file(&file);
        let Exported { rescued, lost, findings, .. } = match export(&copy, backup, &file) {
            Err(error) if error.to_string().contains("nothing can be recovered") => return None,
            exported => exported.expect("an export"),
        };
        let revision = inspect(&file).await.expect("a valid snapshot").revision;
        assert_eq!(revision, rescued.revision);
        let losses = lost.into_iter().chain(findings.missing).collect();
        Some(Recovered { keys: keys_in(&file), revision, damage: findings.damage, losses })
    }

    /// Recovers from the copy and the store. Also returns whether the copy was chosen.
    async fn recover(&self) -> (Recovered, bool) {
        // A recovery adds its result to the store.
        link_tree(&self.path("store"), &self.path("case/store"));
        let agent = Agent::with_directory(&self.path("case/store"))
            .with("--from-data-dir", text(&self.path("case/copy")))
            .recovering_into(&self.path("case"))
            // An unknown name has no client URL, so the recovery ends without a start.
            .with("--initial-cluster", "new=http://127.0.0.1:2380");
        let done = agent.run(&["recover", "--yes", "--output", "json"]).await.ok().json();
        let lines =
            |list: &Value| -> Vec<String> { serde_json::from_value(list.clone()).expect("lines") };
        let source = &done["sources"]["sources"][0];
        let recovered = Recovered {
            keys: keys_in(&self.path("case/new/member/snap/db")),
            revision: done["report"]["revision"].as_i64().expect("a revision"),
            damage: lines(&done["plan"]["found"]),
            losses: lines(&done["report"]["lost"]),
        };
        assert_eq!(source["revision"], recovered.revision, "{done}");
        (recovered, source["origin"].get("data_dir").is_some())
    }

    /// Every key that differs from the truth must be covered by a stated loss.
    fn check(&self, recovered: &Recovered, case: &str) {
        let Recovered { keys, revision, losses, .. } = recovered;
        let is_cut =
            losses.iter().any(|line| revisions_in(line).is_none() && !line.starts_with("key \""));
        assert!(*revision == self.revision || !losses.is_empty(), "{case}: revision {revision}");
        // A replayed write that changes nothing lowers the revisions of all later ones.
        let is_shifted = losses.iter().any(|line| line.contains("a recent write changed nothing"));
        let pair_in = |keys: &Keys, key: &[u8]| {
            keys.get(key)
                .map(|(value, revision)| (value.clone(), (!is_shifted).then_some(*revision)))
        };
        let differs = |key: &[u8]| pair_in(keys, key) != pair_in(&self.keys, key);
        for (key, changed) in self.changed.iter().filter(|(key, _)| differs(key)) {
            let name = format!("{:?}", String::from_utf8_lossy(key));
            let covers = |line: &String| {
                line.contains(&name)
                    || revisions_in(line).is_some_and(|range| range.contains(changed))
            };
            let is_stated = (is_cut && changed > revision) || losses.iter().any(covers);
            assert!(is_stated, "{case}: {name} of revision {changed} is wrong, but {losses:#?}");
        }
        assert!(keys.keys().all(|key| self.changed.contains_key(key)), "{case}: an unknown key");
    }
}

/// The range in a line such as `revisions 4 to 9: ...`.
fn revisions_in(line: &str) -> Option<std::ops::RangeInclusive<i64>> {
    let (range, _) = line.strip_prefix("revision")?.split_once(':')?;
    let numbers: Vec<i64> = range.split(' ').filter_map(|word| word.parse().ok()).collect();
    Some(*numbers.first()?..=if range.ends_with("later") { i64::MAX } else { *numbers.last()? })
}

fn link_tree(from: &Path, to: &Path) -> Vec<PathBuf> {
    fs::create_dir_all(to).expect("a directory");
    let mut files = Vec::new();
    for entry in fs::read_dir(from).expect("a directory").flatten() {
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            files.extend(link_tree(&entry.path(), &target));
        } else if target.extension().is_none_or(|extension| extension != "tmp") {
            fs::hard_link(entry.path(), &target).expect("a link");
            files.push(target);
        }
    }
    files.sort();
    files
}

pub fn keys_in(path: &Path) -> Keys {
    let database = SnapshotFile::open(path).and_then(|file| file.database()).expect("a database");
    let keys = stored_keys(&database).into_iter().filter(|(key, _)| !key.is_empty());
    keys.map(|(key, kv)| (key, (kv.value.to_vec(), kv.mod_revision))).collect()
}

/// Exports a member, which may be running, as `recover` does.
pub fn export(
    data_dir: &Path,
    backup: Option<&Path>,
    file: &Path,
) -> Result<Exported, StoppedError> {
    let member = StoppedMember::new(data_dir, None, None).ignoring_lock();
    member.salvage(TailPolicy::KeepTail, backup, true, file)
}

pub fn restore(file: &Path, data_dir: &Path, peer_url: &str) {
    let options = RestoreOptions {
        data_dir: DataDir::new(data_dir, None),
        name: "m1".into(),
        initial_cluster: InitialCluster::parse(&format!("m1={peer_url}")).expect("a cluster"),
        initial_cluster_token: "restored".into(),
        peer_urls: vec![peer_url.into()],
        skip_hash_check: false,
        bump_revision: None,
        bump_index: None,
    };
    datadir::restore(file, &options).expect("restored");
}

fn is_log(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "wal")
}

/// The table, through `recover`. With an intact and complete log, no damage loses anything.
async fn recover_from_each_damage(version: &'static str) {
    let survivor = Survivor::new(version, false).await;
    let files = survivor.copy();
    let (intact, is_chosen) = survivor.recover().await;
    assert!(is_chosen && intact.losses.is_empty(), "{intact:?}");
    survivor.check(&intact, "intact");
    for (file, damage) in files.iter().flat_map(|file| DAMAGES.map(|damage| (file, damage))) {
        let case = format!("{} {damage:?}", file.display());
        survivor.copy();
        damage.inflict(file);
        let (recovered, is_chosen) = survivor.recover().await;
        survivor.check(&recovered, &case);
        assert!(is_chosen && recovered.revision > survivor.backup_revision, "{case}");
        let is_named = recovered.damage.iter().any(|line| line.contains("member/wal"));
        assert!(
            if is_log(file) { is_named } else { recovered.losses.is_empty() },
            "{case}: {:?}",
            recovered.losses
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn recover_states_the_true_loss_on_etcd_3_5() {
    recover_from_each_damage(ETCD_3_5).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn recover_states_the_true_loss_on_etcd_3_7() {
    recover_from_each_damage(ETCD_3_7).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn recover_states_the_true_loss_on_quorate() {
    recover_from_each_damage(QUORATE).await;
}

/// The same table for a member whose log is incomplete, and for each page of etcd's database. The
/// backup then fills every gap, although it is older than the compaction.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn an_export_fills_gaps_from_the_log_and_the_backup() {
    for version in
        testbed::thorough(&[ETCD_3_5, QUORATE][..], &[ETCD_3_4, ETCD_3_5, ETCD_3_7, QUORATE])
    {
        let survivor = Survivor::new(version, true).await;
        let (files, database) = (survivor.copy(), survivor.path("case/copy/member/snap/db"));
        let n_pages = fs::metadata(&database).map_or(0, |file| file.len() as usize / PAGE).min(64);
        let pages = (0..n_pages).map(|page| (&database, Damage::ZeroedPage(Some(page))));
        let (mut n_filled_by_log, mut n_filled_by_backup) = (0, 0);
        for (file, damage) in
            files.iter().flat_map(|file| DAMAGES.map(|damage| (file, damage))).chain(pages)
        {
            let case = format!("{version} {} {damage:?}", file.display());
            survivor.copy();
            damage.inflict(file);
            if let Some(alone) = survivor.export(None).await {
                survivor.check(&alone, &case);
                if alone.losses.is_empty() || is_log(file) {
                    n_filled_by_log += usize::from(*file == database && !alone.damage.is_empty());
                    continue;
                }
            } else {
                assert!(!is_log(file) && !matches!(damage, Damage::ZeroedPage(Some(_))), "{case}");
            }
            let filled =
                survivor.export(Some(&survivor.path("backup.db"))).await.expect("recovered");
            assert!(filled.losses.is_empty(), "{case}: {:?}", filled.losses);
            survivor.check(&filled, &case);
            n_filled_by_backup += 1;
            if n_filled_by_backup == 1 {
                let data_dir = survivor.path("case/new");
                restore(&survivor.path("case/export.db"), &data_dir, "http://127.0.0.1:2380");
                let member = Cluster::boot(survivor.version, &data_dir, "m1").await;
                let served = get_all(&member.client().await).await;
                assert!(served == (survivor.keys.clone(), survivor.revision), "{case}");
            }
        }
        assert!(n_filled_by_backup > 0 && (n_filled_by_log > 5 || n_pages == 0), "{version}");
    }
}

/// Without its newest meta page, the database is read as of the transaction before. Its unreferenced
/// pages then hold rows of entries that are still to be replayed.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn rows_of_a_lost_transaction_do_not_understate_the_loss() {
    let mut survivor = Survivor::running(ETCD_3_5, true).await;
    // Let the last puts become the newest transaction.
    tokio::time::sleep(Duration::from_secs(1)).await;
    survivor.cluster.kill(0);
    let database = survivor.path("case/copy/member/snap/db");
    let mut n_with_losses = 0;
    for pages in (0..2).flat_map(|meta| (2..64).map(move |page| [meta, page])) {
        survivor.copy();
        pages.iter().for_each(|page| Damage::ZeroedPage(Some(*page)).inflict(&database));
        let recovered = survivor.export(None).await.expect("recovered");
        survivor.check(&recovered, &format!("pages {pages:?}"));
        n_with_losses += usize::from(!recovered.losses.is_empty());
    }
    assert!(n_with_losses > 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_with_losses_and_no_store_suggests_one() {
    let survivor = Survivor::new(ETCD_3_7, false).await;
    let agent = Agent::default()
        .with("--from-data-dir", text(&survivor.path("case/copy")))
        .recovering_into(&survivor.path("case"));
    let suggests_store =
        async || agent.run(&["recover", "--dry-run"]).await.ok().stdout.contains("add --store:");
    let files = survivor.copy();
    assert!(!suggests_store().await);
    Damage::Truncated.inflict(files.iter().find(|file| is_log(file)).expect("a segment"));
    assert!(suggests_store().await);
}

/// Damage to a record that the database has applied loses nothing.
#[tokio::test(flavor = "multi_thread")]
async fn an_export_skips_a_damaged_record_that_was_applied() {
    let survivor = Survivor::new(ETCD_3_7, false).await;
    for damage in [Damage::FlippedByte, Damage::ZeroedPage(None), Damage::ZeroedPage(Some(0))] {
        damage.inflict(survivor.copy().iter().find(|file| is_log(file)).expect("a segment"));
        let recovered = survivor.export(None).await.expect("recovered");
        assert!(
            recovered.losses.is_empty() && recovered.damage.len() == 1,
            "{damage:?}: {:?}",
            recovered.losses
        );
        survivor.check(&recovered, &format!("{damage:?}"));
    }
}
