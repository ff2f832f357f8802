//! Converts a key file to a database without history, so that everything that reads a snapshot reads it too.
//!
//! The file is ordered by key, and a database by revision. The pairs therefore pass through a temporary spool file.

use std::collections::HashSet;
use std::fmt;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Seek, SeekFrom, Write};
use std::path::Path;

use bytes::Bytes;
use prost::Message;
use quorate_etcd_files::Error as FileError;
use quorate_etcd_files::bbolt::{ImageWriter, Layout};
use quorate_etcd_files::rows::{Revision, bucket, meta};
use quorate_files::OwnerOnly;
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

use super::format::{Header, Pair};
use super::text;
use crate::{Error, Result};

/// What a key file says about itself.
#[derive(Clone, Debug)]
pub(crate) struct KeyFile {
    pub revision: i64,
    pub cluster_id: Option<u64>,
    pub warnings: Vec<String>,
    /// All values are empty, as after `etcdctl get --keys-only`.
    pub lacks_values: bool,
    /// It has fewer keys than it counts, as after `etcdctl get --limit`.
    pub lacks_keys: bool,
    pub is_saved_deletion: bool,
}

/// Writes the keys of the file at `path` to the new file `database`. The spool file is in `scratch`.
pub(crate) fn convert(path: &Path, database: &Path, scratch: &Path) -> Result<KeyFile> {
    let mut parsed = Parsed::new(tempfile::tempfile_in(scratch).map_err(Error::Scratch)?);
    let text = text::open(path).map_err(FileError::io("open", path))?;
    let mut json = serde_json::Deserializer::from_reader(BufReader::new(text));
    let is_saved_deletion = text::is_saved_deletion(path);
    let outcome = if is_saved_deletion {
        // A deletion always saves the values, so empty ones are real.
        parsed.has_values = true;
        let mut pairs = json.into_iter::<Pair>();
        pairs.try_for_each(|pair| {
            parsed.push(pair?).map_err(<serde_json::Error as de::Error>::custom)
        })
    } else {
        json.deserialize_map(&mut parsed).and_then(|()| json.end())
    };
    if let Err(error) = outcome {
        return Err(parsed.spool_error.map_or_else(|| invalid(path, &error), Error::Scratch));
    }
    let newest = parsed.rows.iter().map(|row| row.revision).max().unwrap_or(1);
    let converted = KeyFile {
        revision: parsed.header.revision.max(newest),
        cluster_id: Some(parsed.header.cluster_id).filter(|id| *id != 0),
        warnings: parsed.warnings(),
        lacks_values: !parsed.has_values,
        lacks_keys: parsed.count.is_some_and(|count| count > parsed.rows.len() as u64),
        is_saved_deletion,
    };
    parsed.write_database(database, converted.revision).map_err(Error::Scratch)?;
    Ok(converted)
}

fn invalid(path: &Path, error: &serde_json::Error) -> Error {
    let cause = if error.is_eof() { "the file is truncated: " } else { "" };
    // The message can quote the file.
    let reason = format!("{cause}{error}").replace(|letter| !matches!(letter, ' '..='~'), "?");
    Error::KeyFile { path: path.to_owned(), reason }
}

/// Where a pair is in the spool file.
struct Spooled {
    revision: i64,
    offset: u64,
    length: usize,
}

struct Parsed {
    header: Header,
    /// The number of keys that the cluster had in the range.
    count: Option<u64>,
    keys: HashSet<Bytes>,
    has_values: bool,
    rows: Vec<Spooled>,
    spool: BufWriter<File>,
    /// Kept apart from the parser's errors, because the key file is not at fault.
    spool_error: Option<io::Error>,
}

impl Parsed {
    fn new(spool: File) -> Self {
        Self {
            header: Header::default(),
            count: None,
            keys: HashSet::new(),
            has_values: false,
            rows: Vec::new(),
            spool: BufWriter::new(spool),
            spool_error: None,
        }
    }

    fn push(&mut self, pair: Pair) -> Result<(), String> {
        let kv = pair.decode()?;
        if !self.keys.insert(kv.key.clone()) {
            return Err(format!("the key {} occurs twice", kv.key.escape_ascii()));
        }
        self.has_values |= !kv.value.is_empty();
        let encoded = kv.encode_to_vec();
        let offset = self.rows.last().map_or(0, |row| row.offset + row.length as u64);
        self.rows.push(Spooled { revision: kv.mod_revision, offset, length: encoded.len() });
        self.spool.write_all(&encoded).map_err(|error| self.spool_error.insert(error).to_string())
    }

    fn warnings(&self) -> Vec<String> {
        let found = self.rows.len() as u64;
        let mut warnings = Vec::new();
        if let Some(count) = self.count.filter(|count| *count > found) {
            warnings.push(format!(
                "The file has only {found} of {count} keys. It was edited, or written with --limit."
            ));
        }
        if found > 0 && !self.has_values {
            warnings.push(
                "All values in the file are empty. It may have been written with --keys-only."
                    .into(),
            );
        }
        warnings
    }

    fn write_database(mut self, path: &Path, revision: i64) -> io::Result<()> {
        let spool = self.spool.into_inner().map_err(io::IntoInnerError::into_error)?;
        let mut file = File::options().write(true).create_new(true).owner_only().open(path)?;
        file.seek(SeekFrom::Start(Layout::HEAD_BYTES))?;
        let mut image = ImageWriter::new(BufWriter::new(file));
        image.begin_bucket(bucket::KEY)?;
        self.rows.sort_by_key(|row| row.revision);
        for (row, sub) in self.rows.iter().zip(0..) {
            let mut encoded = vec![0; row.length];
            quorate_files::read_exact_at(&spool, &mut encoded, row.offset)?;
            image.push(&Revision { main: row.revision, sub }.encode(), &encoded)?;
        }
        // Earlier revisions count as compacted, because the file lacks their values and deleted keys.
        image.begin_bucket(bucket::META)?;
        image.push(meta::SCHEDULED_COMPACT, &Revision { main: revision, sub: 0 }.encode())?;
        let (sink, layout) = image.finish()?;
        let mut file = sink.into_inner().map_err(io::IntoInnerError::into_error)?;
        file.rewind()?;
        file.write_all(&layout.head())
    }
}

impl<'de> Visitor<'de> for &mut Parsed {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object with `header` and `kvs`")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let mut is_empty = true;
        while let Some(field) = map.next_key::<String>()? {
            match field.as_str() {
                "header" => self.header = map.next_value()?,
                "kvs" => map.next_value_seed(Pairs(self))?,
                "count" => self.count = Some(map.next_value()?),
                // `count` says the same, and by how much.
                "more" => drop(map.next_value::<de::IgnoredAny>()?),
                other => {
                    let known = &["header", "kvs", "more", "count"];
                    return Err(de::Error::unknown_field(other, known));
                }
            }
            is_empty = false;
        }
        if is_empty { Err(de::Error::missing_field("kvs")) } else { Ok(()) }
    }
}

/// Reads `kvs` one pair at a time.
struct Pairs<'a>(&'a mut Parsed);

impl<'de> DeserializeSeed<'de> for Pairs<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_seq(self)
    }
}

impl<'de> Visitor<'de> for Pairs<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a list of keys")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        while let Some(pair) = list.next_element()? {
            self.0.push(pair).map_err(de::Error::custom)?;
        }
        Ok(())
    }
}
