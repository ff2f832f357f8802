//! Writes the selected keys of a view to a key file. The file gets its name only once it is complete.

use std::io::{self, BufWriter, Write};
use std::path::Path;

use quorate_proto::mvccpb::KeyValue;
use tempfile::NamedTempFile;

use super::format::{Header, Pair};
use crate::view::blocking;
use crate::{Error, Progress, Result, Selection, Unit, View};

/// What an export does with a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Write,
    Skip,
    /// Fail with [`Error::Hidden`].
    Refuse,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Exported {
    pub written: u64,
    pub skipped: u64,
    pub revision: i64,
}

/// Creates a file that only its owner can read. `judge` gets each key and value. An existing file is never replaced,
/// and no file is left after an error, if no key matches, or if the future is dropped.
pub async fn export(
    view: &View,
    selection: &Selection,
    path: &Path,
    judge: impl Fn(&[u8], &[u8]) -> Verdict + Send + Sync,
    progress: &Progress,
) -> Result<Exported> {
    let failed = |source| Error::Export { path: path.to_owned(), source };
    let mut writer = Writer::create(path, header_of(view)).map_err(failed)?;
    let mut skipped = 0;
    let mut push = |kv: &KeyValue| match judge(&kv.key, &kv.value) {
        Verdict::Write => writer.push(kv).map_err(failed),
        Verdict::Skip => {
            skipped += 1;
            Ok(())
        }
        Verdict::Refuse => Err(Error::Hidden(kv.key.clone())),
    };
    match view {
        View::Live(live) => {
            live.try_scan(selection, progress, push).await?;
        }
        View::File(_) => {
            let entries = view.entries(selection, progress).await?;
            for (entry, done) in entries.iter().zip(1..) {
                push(&entry.with_value(view.value(entry).await?))?;
                progress.report(Unit::Keys, done, entries.len() as u64);
                // Reading a file never waits, so the export could not be cancelled otherwise.
                tokio::task::yield_now().await;
            }
        }
    }
    let written = writer.written;
    if written + skipped > 0 {
        let file = blocking(move || writer.finish()).await.map_err(failed)?;
        file.persist_noclobber(path).map_err(|error| failed(error.error))?;
    }
    Ok(Exported { written, skipped, revision: view.revision() })
}

fn header_of(view: &View) -> Header {
    let header = match view {
        View::Live(live) => live.header.into(),
        View::File(file) => {
            Header { cluster_id: file.cluster_id().unwrap_or(0), ..Header::default() }
        }
    };
    Header { revision: view.revision(), ..header }
}

struct Writer {
    file: BufWriter<NamedTempFile>,
    written: u64,
}

impl Writer {
    fn create(path: &Path, header: Header) -> io::Result<Self> {
        if path.symlink_metadata().is_ok() {
            return Err(io::Error::new(io::ErrorKind::AlreadyExists, "it exists already"));
        }
        let path = std::path::absolute(path)?;
        let mut builder = tempfile::Builder::new();
        builder.prefix("quorate-keys-").suffix(".partial");
        let file = builder.tempfile_in(path.parent().unwrap_or(&path))?;
        let mut file = BufWriter::with_capacity(1 << 20, file);
        file.write_all(br#"{"header":"#)?;
        serde_json::to_writer(&mut file, &header)?;
        Ok(Self { file, written: 0 })
    }

    fn push(&mut self, kv: &KeyValue) -> io::Result<()> {
        self.file.write_all(if self.written == 0 { br#","kvs":["# } else { b"," })?;
        self.written += 1;
        Ok(serde_json::to_writer(&mut self.file, &Pair::of(kv))?)
    }

    fn finish(mut self) -> io::Result<NamedTempFile> {
        if self.written > 0 {
            write!(self.file, r#"],"count":{}"#, self.written)?;
        }
        self.file.write_all(b"}\n")?;
        let file = self.file.into_inner().map_err(io::IntoInnerError::into_error)?;
        file.as_file().sync_all()?;
        Ok(file)
    }
}
