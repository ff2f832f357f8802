//! Upgrades or downgrades a stopped member's storage schema, like `etcdutl migrate`. Error messages
//! match etcd's (`etcd:server/storage/schema`).

use std::sync::Arc;
use std::time::Duration;

use prost::Message;
use quorate_proto::{etcdserverpb::InternalRaftRequest, raftpb};

use super::defragment::replace;
use super::layout::DataDir;
use super::lock::{Access, FileLock};
use crate::bbolt::{BucketPlan, Changes, Database, RewritePlan};
use crate::disk::{Disk, OsDisk};
use crate::error::{Error, Result};
use crate::rows::{bucket, meta};
use crate::wal::{EntryReader, Reader, Replay};

/// Entries read from disk at a time.
const READ_BATCH: usize = 256;

/// A schema version such as `3.7`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Schema {
    /// Only major version 3 can be migrated.
    pub major: i64,
    /// 3.5 is the oldest schema that can be detected.
    pub minor: i64,
}

impl Schema {
    const V3_5: Schema = Schema { major: 3, minor: 5 };
    const V3_6: Schema = Schema { major: 3, minor: 6 };
    /// The newest supported schema.
    const NEWEST: Schema = Schema { major: 3, minor: 7 };
}

impl std::fmt::Display for Schema {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}.{}", self.major, self.minor)
    }
}

/// What a migration did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Migrated {
    /// The schema already was the target.
    UpToDate,
    /// The schema was migrated.
    Changed {
        /// The previous schema.
        from: Schema,
    },
    /// The migration was not possible, but the version was overwritten.
    Forced {
        /// Why the migration was not possible.
        why: String,
    },
}

/// Migrates a data directory's database. `is_forced` sets the version even if migration is not
/// possible.
///
/// # Errors
/// The directory is in use or unreadable, its schema is too old to detect, or it cannot be migrated
/// to `target`. It is left unchanged.
pub fn migrate(
    data_dir: &DataDir,
    target: Schema,
    is_forced: bool,
    timeout: Option<Duration>,
) -> Result<Migrated> {
    let path = data_dir.database();
    let _lock = FileLock::take(&path, Access::Exclusive, timeout)?;
    let log_minimum = oldest_schema_for_log(data_dir)?;
    let current = detect(&Database::open(&path)?)?;
    if current == target {
        return Ok(Migrated::UpToDate);
    }
    let outcome = match rejection_reason(current, target, log_minimum) {
        None => Migrated::Changed { from: current },
        Some(why) if is_forced => Migrated::Forced { why },
        Some(why) => return Err(Error::Refused(why)),
    };
    // A 3.5 database has no version row.
    let version = (target >= Schema::V3_6).then(|| format!("{target}.0").into_bytes());
    let changes = Changes::from([(meta::STORAGE_VERSION.to_vec(), version)]);
    let change = BucketPlan { drops_rows: false, changes };
    replace(&path, RewritePlan::from([(bucket::META.to_owned(), change)]))?;
    Ok(outcome)
}

/// Detects the schema of a database.
fn detect(database: &Database) -> Result<Schema> {
    let refuse = |text: &str| Err(Error::Refused(text.to_owned()));
    let meta_rows = database.bucket(bucket::META)?;
    let row = |key: &[u8]| match &meta_rows {
        Some(rows) => rows.get(key),
        None => Ok(None),
    };
    if let Some(version) = row(meta::STORAGE_VERSION)? {
        let text = String::from_utf8_lossy(&version).into_owned();
        let mut numbers = text.split('.').map(|number| number.parse().ok());
        if let (Some(Some(major)), Some(Some(minor))) = (numbers.next(), numbers.next()) {
            return Ok(Schema { major, minor });
        }
        return Err(Error::unsupported(database.path(), format!("storage version {text:?}")));
    }
    // etcd 3.5 writes the term and confState rows no later than its first snapshot.
    let has_term = row(meta::TERM)?.and_then(|term| meta::decode_number(&term)).unwrap_or(0) > 0;
    match (row(meta::CONF_STATE)?, has_term) {
        (None, true) => refuse("missing confstate information"),
        (_, false) => refuse("missing term information"),
        (Some(_), true) => Ok(Schema::V3_5),
    }
}

/// Why the migration is not possible, or `None` if it is.
fn rejection_reason(
    current: Schema,
    target: Schema,
    log_minimum: Option<Schema>,
) -> Option<String> {
    if current.major != target.major {
        let why = "changing major storage version is not supported";
        return Some(format!("cannot create migration plan: {why}"));
    }
    // Each step is identified by the higher of its two versions.
    let first = current.min(target).minor + 1;
    let last = current.max(target).minor;
    let steps: Vec<i64> = match current < target {
        true => (first..=last).collect(),
        false => (first..=last).rev().collect(),
    };
    let unknown = |minor: &&i64| **minor < Schema::V3_6.minor || **minor > Schema::NEWEST.minor;
    if let Some(minor) = steps.iter().find(unknown) {
        let version = Schema { minor: *minor, ..target };
        return Some(format!(
            "cannot create migration plan: version \"{version}.0\" is not supported"
        ));
    }
    let log_minimum =
        log_minimum.filter(|log_minimum| target < current && target < *log_minimum)?;
    Some(format!(
        "cannot downgrade storage, WAL contains newer entries, as the target version ({target}.0) is lower than the \
         version ({log_minimum}.0) detected from WAL logs"
    ))
}

/// The oldest schema that can read the log, or `None` if every schema can. The only request type
/// added since 3.5 is `DowngradeVersionTest`.
fn oldest_schema_for_log(data_dir: &DataDir) -> Result<Option<Schema>> {
    let disk: Arc<dyn Disk> = Arc::new(OsDisk);
    let replay = Replay::read(&mut Reader::open(&disk, &data_dir.wal())?)?;
    let reader = EntryReader::open(&disk, &data_dir.wal())?;
    let first = replay.last_snapshot().map_or(0, |snapshot| snapshot.index());
    let skipped = first.saturating_sub(replay.first_index.saturating_sub(1));
    let skipped = usize::try_from(skipped).unwrap_or(usize::MAX).min(replay.entries.len());
    for run in replay.entries[skipped..].chunks(READ_BATCH) {
        for entry in reader.read_run(run)? {
            if is_downgrade_test(&entry) {
                return Ok(Some(Schema::V3_6));
            }
        }
    }
    Ok(None)
}

fn is_downgrade_test(entry: &raftpb::Entry) -> bool {
    let is_normal = entry.r#type() == raftpb::EntryType::EntryNormal;
    let data = entry.data.clone().unwrap_or_default();
    is_normal
        && InternalRaftRequest::decode(data)
            .is_ok_and(|request| request.downgrade_version_test.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn schema(minor: i64) -> Schema {
        Schema { major: 3, minor }
    }

    /// Known versions migrate in both directions. Other versions fail with etcd's messages.
    #[test]
    fn plans_match_etcd() {
        assert_eq!(rejection_reason(schema(7), schema(5), None), None);
        assert_eq!(rejection_reason(schema(5), schema(7), None), None);
        let unknown = "cannot create migration plan: version \"3.8.0\" is not supported".to_owned();
        assert_eq!(rejection_reason(schema(7), schema(9), None), Some(unknown.clone()));
        assert_eq!(rejection_reason(schema(8), schema(6), None), Some(unknown));
        let major =
            rejection_reason(schema(7), Schema { major: 4, minor: 0 }, None).unwrap_or_default();
        assert!(major.ends_with("changing major storage version is not supported"), "{major}");
    }

    /// Newer log entries block a downgrade only to releases that cannot read them.
    #[test]
    fn newer_entries_block_a_downgrade() {
        let blocked = rejection_reason(schema(7), schema(5), Some(schema(6))).unwrap_or_default();
        assert!(blocked.starts_with("cannot downgrade storage, WAL contains newer entries"));
        assert_eq!(rejection_reason(schema(7), schema(6), Some(schema(6))), None);
    }
}
