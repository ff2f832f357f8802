//! Extends a snapshot with later changes, without rewriting it. The changes go to a second, temporary database.

use std::fs::File;
use std::io::{self, BufWriter, Seek, SeekFrom, Write};
use std::path::Path;
use std::sync::Arc;

use prost::Message;
use quorate_etcd_files::bbolt::{Database, ImageWriter, Layout};
use quorate_etcd_files::rows::{Revision, RevisionKey, bucket};
use quorate_proto::mvccpb::KeyValue;

use super::FileView;
use crate::{Error, Result};

pub struct ChangeWriter {
    image: ImageWriter<BufWriter<File>>,
    last: Revision,
}

impl ChangeWriter {
    /// The temporary file is in `scratch` and has no name, so it cannot be left behind.
    pub fn new(scratch: &Path) -> Result<Self> {
        let create = || -> io::Result<_> {
            let mut file = tempfile::tempfile_in(scratch)?;
            file.seek(SeekFrom::Start(Layout::HEAD_BYTES))?;
            let mut image = ImageWriter::new(BufWriter::new(file));
            image.begin_bucket(bucket::KEY)?;
            Ok(image)
        };
        Ok(Self { image: create().map_err(Error::Scratch)?, last: Revision::default() })
    }

    /// Adds the `KeyValue` of a watch event. Events must be in order, and later than the snapshot.
    pub fn push(&mut self, kv: &KeyValue) -> Result<()> {
        let sub = if kv.mod_revision == self.last.main { self.last.sub + 1 } else { 0 };
        self.last = Revision { main: kv.mod_revision, sub };
        let mut row_key = Vec::new();
        RevisionKey { revision: self.last, is_tombstone: kv.version == 0 }.encode_to(&mut row_key);
        self.image.push(&row_key, &kv.encode_to_vec()).map_err(Error::Scratch)
    }

    /// Returns `snapshot` with the changes, as a view at `revision`. It is correct for the keys whose changes were all
    /// pushed.
    pub fn finish(self, mut snapshot: FileView, revision: i64) -> Result<FileView> {
        let finish = || -> io::Result<_> {
            let (sink, layout) = self.image.finish()?;
            let mut file = sink.into_inner().map_err(io::IntoInnerError::into_error)?;
            file.rewind()?;
            file.write_all(&layout.head())?;
            Ok((file, layout.size()))
        };
        let (file, size) = finish().map_err(Error::Scratch)?;
        let name = Path::new("the temporary file of changes");
        snapshot.appended = Some(Database::from_file(Arc::new(file), name, size)?);
        snapshot.revision = revision;
        Ok(snapshot)
    }
}
