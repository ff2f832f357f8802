//! Writes a snapshot for `benchmark.sh`: `sample_snapshot FILE MIB VALUE_BYTES`.
//!
//! The keys look like those of Kubernetes, in 8 resources and 100 namespaces. Every fifth row overwrites an earlier key.

use std::fs::File;
use std::path::Path;

use prost::Message;
use quorate_etcd_files::Error;
use quorate_etcd_files::bbolt::write_file;
use quorate_etcd_files::rows::{Revision, bucket};
use quorate_etcd_files::snapfile::append_digest;
use quorate_proto::mvccpb::KeyValue;

const RESOURCES: [&str; 8] =
    ["pods", "events", "secrets", "configmaps", "services", "leases", "jobs", "roles"];
/// The number of rows to write between checks of the file size.
const BATCH: i64 = 1000;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [path, mib, value_bytes] = &arguments[..] else {
        return Err("usage: sample_snapshot FILE MIB VALUE_BYTES".into());
    };
    let (path, size, value_bytes) =
        (Path::new(path), mib.parse::<u64>()? << 20, value_bytes.parse()?);
    let file = File::options().read(true).write(true).create_new(true).open(path)?;
    let mut rows = 0;
    write_file(&file, path, |image| {
        image.begin_bucket(bucket::KEY).map_err(Error::io("write", path))?;
        while rows % BATCH != 0 || file.metadata().map_err(Error::io("read", path))?.len() < size {
            let row = key_value(rows, value_bytes).encode_to_vec();
            let revision = Revision { main: rows + 2, sub: 0 }.encode();
            image.push(&revision, &row).map_err(Error::io("write", path))?;
            rows += 1;
        }
        Ok(())
    })?;
    append_digest(&file)?;
    println!(
        "{rows} rows with values of {value_bytes} bytes, {} MiB",
        file.metadata()?.len() >> 20
    );
    Ok(())
}

fn key_value(row: i64, value_bytes: usize) -> KeyValue {
    let first_row = if row % 5 == 4 { row - 4 } else { row };
    let resource = RESOURCES[first_row as usize % RESOURCES.len()];
    // Hexadecimal text, which compresses about as well as real objects do.
    let noise = |at: usize| {
        (row as u64 * 4099 + at as u64).wrapping_pow(5).wrapping_mul(0x9e37_79b9_7f4a_7c15)
    };
    KeyValue {
        key: format!("/registry/{resource}/ns-{}/{first_row:x}", first_row / 8 % 100).into(),
        value: (0..value_bytes).map(|at| b"0123456789abcdef"[(noise(at) >> 60) as usize]).collect(),
        create_revision: first_row + 2,
        mod_revision: row + 2,
        version: if first_row == row { 1 } else { 2 },
        lease: 0,
    }
}
