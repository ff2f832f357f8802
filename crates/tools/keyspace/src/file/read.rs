//! Lists the keys and changes of a file. Rows are ordered by revision, so each list takes one scan.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use quorate_etcd_files::rows::{Revision, bucket, meta};
use quorate_etcd_files::snapfile::compact_revision;
use quorate_proto::mvccpb::KeyValue;

use super::FileView;
use crate::stash::Stash;
use crate::{Change, Entry, Error, Progress, Result, Selection};

const SMALL_VALUE_BYTES: usize = 256;

impl FileView {
    /// Small values go into `stash`, because looking one up again would cost more than copying it.
    pub(crate) fn entries(
        &self,
        selection: &Selection,
        mut stash: Option<&mut Stash>,
        progress: &Progress,
    ) -> Result<Vec<Entry>> {
        if self.revision < self.oldest_complete_revision()? {
            return Err(Error::Compacted(self.revision));
        }
        let mut entries = BTreeMap::new();
        self.scan_selected(selection, progress, |at, kv| {
            // Version 0 marks a deletion.
            if kv.version == 0 {
                entries.remove(&kv.key);
            } else {
                let mut entry = Entry { sub_revision: at.sub, ..Entry::of(kv) };
                if let Some(stash) = &mut stash
                    && kv.value.len() <= SMALL_VALUE_BYTES
                {
                    stash.keep(&mut entry, &kv.value)?;
                }
                entries.insert(entry.key.clone(), entry);
            }
            Ok(())
        })?;
        Ok(entries.into_values().collect())
    }

    pub(crate) fn value(&self, entry: &Entry) -> Result<Option<Bytes>> {
        let row = Revision { main: entry.mod_revision, sub: entry.sub_revision }.encode();
        for database in std::iter::once(&self.database).chain(&self.appended) {
            let Some(rows) = database.bucket(bucket::KEY)? else { continue };
            if let Some(encoded) = rows.get(&row)? {
                return Ok(Some(decode(encoded)?)
                    .filter(|kv| kv.key == entry.key)
                    .map(|kv| kv.value));
            }
        }
        Ok(None)
    }

    /// Visits the selected changes after revision `after`. Returns `after`, or the compaction
    /// revision if that is later.
    pub(crate) fn changes(
        &self,
        selection: &Selection,
        after: i64,
        progress: &Progress,
        mut visit: impl FnMut(Change<'_>),
    ) -> Result<i64> {
        let after = after.max(self.oldest_complete_revision()?);
        self.scan_selected(selection, progress, |at, kv| {
            if at.main > after {
                visit(Change::of(kv, at.main));
            }
            Ok(())
        })?;
        Ok(after)
    }

    /// Visits the selected rows up to the view's revision.
    fn scan_selected(
        &self,
        selection: &Selection,
        progress: &Progress,
        mut visit: impl FnMut(Revision, &KeyValue) -> Result<()>,
    ) -> Result<()> {
        for database in std::iter::once(&self.database).chain(&self.appended) {
            Self::scan(database, progress, |row| {
                if row.at.revision.main <= self.revision && selection.contains(row.key) {
                    visit(row.at.revision, &decode(row.encoded.clone())?)?;
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Includes a compaction that is only scheduled, because it may already have removed rows.
    fn oldest_complete_revision(&self) -> Result<i64> {
        let meta_rows = self.database.bucket(bucket::META)?;
        let scheduled =
            meta_rows.map(|rows| rows.get(meta::SCHEDULED_COMPACT)).transpose()?.flatten();
        let scheduled = scheduled.and_then(|value| Revision::decode(&value)).unwrap_or_default();
        Ok(compact_revision(&self.database)?.max(scheduled.main))
    }
}

fn decode(encoded: Bytes) -> Result<KeyValue> {
    KeyValue::decode(encoded).map_err(|_| Error::Inconsistent("a row is not a key-value pair"))
}
