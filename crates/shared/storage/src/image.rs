//! Writes a view of the state as a bbolt file, for client snapshots, lagging followers and exports.
//!
//! Rows are copied unchanged. Quorate's private `meta` rows are omitted, so that etcd finds no unexpected ones.

use super::{Keyspace, PRIVATE_META_PREFIX, RowVisitor, StorageError, View};
use quorate_etcd_files::bbolt::{ImageWriter, Layout};
use std::io::{self, BufWriter, Write};
use std::ops::ControlFlow;
use std::sync::Arc;

const WRITE_BUFFER_BYTES: usize = 256 * 1024;

/// A bbolt image of a view. Its size is known before the first byte is written: the layout depends only on the keys and
/// the lengths of the values, so a first pass computes it from those.
pub struct Image {
    view: Arc<dyn View>,
    layout: Layout,
}

impl Image {
    /// Computes the size and layout of the view's image.
    ///
    /// # Errors
    /// The view cannot be read.
    pub fn new(view: Arc<dyn View>) -> io::Result<Image> {
        let mut zeros = Vec::new();
        let scan_placeholders = |keyspace, visit: &mut RowVisitor<'_>| {
            view.scan_lengths(keyspace, &mut |key, len| {
                zeros.resize(zeros.len().max(len), 0);
                visit(key, &zeros[..len])
            })
        };
        let (_, layout) = write_buckets(view.as_ref(), io::sink(), scan_placeholders)?;
        Ok(Image { view, layout })
    }

    /// Size of the whole image, in bytes.
    pub fn size(&self) -> u64 {
        self.layout.size()
    }

    /// Writes the image sequentially.
    ///
    /// # Errors
    /// The view cannot be read, or writing to `out` fails.
    pub fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut out = BufWriter::with_capacity(WRITE_BUFFER_BYTES, out);
        out.write_all(&self.layout.head())?;
        let scan =
            |keyspace, visit: &mut RowVisitor<'_>| self.view.scan(keyspace, &[], None, visit);
        let (mut out, layout) = write_buckets(self.view.as_ref(), out, scan)?;
        if layout != self.layout {
            return Err(io::Error::other("the rows differ between two reads of the same view"));
        }
        out.flush()
    }
}

fn has_rows(view: &dyn View, keyspace: Keyspace) -> io::Result<bool> {
    let mut has_rows = false;
    let mut visit = |_: &[u8], _: &[u8]| {
        has_rows = true;
        ControlFlow::Break(())
    };
    view.scan(keyspace, &[], None, &mut visit).map_err(io::Error::other)?;
    Ok(has_rows)
}

/// Writes a bucket for each keyspace of `view`, with the rows that `scan` visits.
fn write_buckets<W: Write>(
    view: &dyn View,
    sink: W,
    mut scan: impl FnMut(Keyspace, &mut RowVisitor<'_>) -> Result<(), StorageError>,
) -> io::Result<(W, Layout)> {
    let mut image = ImageWriter::new(sink);
    for keyspace in Keyspace::ALL {
        if keyspace.is_optional() && !has_rows(view, keyspace)? {
            continue;
        }
        image.begin_bucket(keyspace.name())?;
        let mut failed = Ok(());
        let mut visit = |key: &[u8], value: &[u8]| {
            if keyspace == Keyspace::Meta && key.starts_with(PRIVATE_META_PREFIX) {
                return ControlFlow::Continue(());
            }
            match image.push(key, value) {
                Ok(()) => ControlFlow::Continue(()),
                Err(error) => {
                    failed = Err(error);
                    ControlFlow::Break(())
                }
            }
        };
        scan(keyspace, &mut visit).map_err(io::Error::other)?;
        failed?;
    }
    image.finish()
}
