//! Applies changes to a database: by copying it row by row into a new file, or by appending to its own.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::path::Path;

use super::reader::Database;
use super::writer::{ImageWriter, Layout, append_file, write_file};
use crate::error::{Error, Result};

/// Rows that replace those of the source; `None` removes one.
pub type Changes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// Changes by bucket name. Unlisted buckets are copied unchanged, and missing ones are created.
pub type RewritePlan = BTreeMap<String, BucketPlan>;

/// The changes to one bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BucketPlan {
    /// Whether to drop all of the source's rows.
    pub drops_rows: bool,
    /// Rows put or removed.
    pub changes: Changes,
}

/// Writes `source`, modified by `plan`, to `file` as a new database. Does not sync. `path` is for
/// error messages.
pub fn rewrite<F: Write + Seek>(
    source: &Database,
    plan: RewritePlan,
    file: F,
    path: &Path,
) -> Result<Layout> {
    rewrite_validated(source, &plan, file, path, |_, _, _| Ok(()))
}

/// Like [`rewrite`], but first validates each copied row with `validate(bucket, key, value)`.
pub(crate) fn rewrite_validated<F: Write + Seek>(
    source: &Database,
    plan: &RewritePlan,
    file: F,
    path: &Path,
    validate: impl Fn(&str, &[u8], &[u8]) -> Result<()>,
) -> Result<Layout> {
    write_file(file, path, |image| copy(source, plan, None, &validate, (image, path)))
}

/// Like [`rewrite_validated`], into a `file` that has the source's pages. The rows of the bucket `kept`
/// are neither read nor copied, so this fails unless the plan only adds rows behind them.
pub(crate) fn append_validated(
    source: &Database,
    plan: &RewritePlan,
    file: &File,
    kept: &str,
    validate: impl Fn(&str, &[u8], &[u8]) -> Result<()>,
) -> Result<Database> {
    let removes_rows = |it: &BucketPlan| it.drops_rows || it.changes.values().any(Option::is_none);
    if plan.get(kept).is_some_and(removes_rows) {
        return Err(Error::unsupported(source.path(), "an append cannot remove rows"));
    }
    append_file(file, source, |image| {
        copy(source, plan, Some(kept), &validate, (image, source.path()))
    })
}

/// Copies the source's pages, including the free ones, to the empty `file` at `path`.
pub(crate) fn copy_pages(source: &Database, mut file: &File, path: &Path) -> Result<()> {
    let input = File::open(source.path()).map_err(Error::io("open", source.path()))?;
    io::copy(&mut input.take(source.size()), &mut file).map(drop).map_err(Error::io("write", path))
}

/// Pushes all buckets of the source and of the plan in order, with the plan's changes applied.
fn copy(
    source: &Database,
    plan: &RewritePlan,
    kept: Option<&str>,
    validate: &impl Fn(&str, &[u8], &[u8]) -> Result<()>,
    (image, path): (&mut ImageWriter<impl Write>, &Path),
) -> Result<()> {
    let mut buckets = BTreeMap::new();
    for (name, bucket) in source.buckets()? {
        let name = String::from_utf8(name.to_vec())
            .map_err(|_| Error::unsupported(source.path(), "bucket name is not valid UTF-8"))?;
        buckets.insert(name, bucket);
    }
    let failed = |error| Error::io("write", path)(error);
    let unchanged = BucketPlan::default();
    for name in BTreeSet::from_iter(buckets.keys().chain(plan.keys())) {
        let BucketPlan { drops_rows, changes } = plan.get(name).unwrap_or(&unchanged);
        let has_rows = if kept == Some(name) {
            image.continue_bucket(name).map_err(failed)?
        } else {
            image.begin_bucket(name).map_err(failed)?;
            false
        };
        let old = buckets.get(name).filter(|_| !drops_rows && !has_rows);
        let mut push = |key: &[u8], value: &[u8]| image.push(key, value).map_err(failed);
        let mut changes = changes.iter().peekable();
        for row in old.map(|bucket| bucket.rows()).transpose()?.into_iter().flatten() {
            let (key, value) = row?;
            while let Some((added, put)) = changes.next_if(|(next, _)| next[..] < key[..]) {
                put.iter().try_for_each(|value| push(added, value))?;
            }
            match changes.next_if(|(next, _)| next[..] == key[..]) {
                Some((_, put)) => put.iter().try_for_each(|new| push(&key, new))?,
                None => {
                    validate(name, &key, &value)?;
                    push(&key, &value)?;
                }
            }
        }
        for (added, put) in changes {
            put.iter().try_for_each(|value| push(added, value))?;
        }
    }
    Ok(())
}
