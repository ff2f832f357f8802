//! Benchmarks reading and writing bbolt files against raw disk throughput. Also reports peak memory
//! and CPU seconds per GiB, which are more stable than throughput on a busy host. When run as root,
//! each read starts with a cold page cache. With `ETCDUTL=PROGRAM`, checks the results against
//! etcdutl 3.6 or later.
//!
//! `cargo run --release -p quorate-etcd-files --example file_figures -- [MiB] [DIR] [COPY_DIR]`

#![allow(clippy::unwrap_used, reason = "a benchmark fails by panicking")]

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use quorate_etcd_files::bbolt::{Database, rewrite, write_file};
use quorate_etcd_files::rows::{Revision, bucket};
use quorate_etcd_files::snapfile;

/// Value size, typical of Kubernetes objects.
const VALUE_BYTES: usize = 1000;
/// Number of distinct keys, which are overwritten repeatedly.
const KEYS: u64 = 200_000;
/// File size per 1,000 bytes of rows, at three rows per page.
const FILE_BYTES_PER_1000: u64 = 1_241;
/// Chunk size of the raw I/O baseline, the same as the bbolt writer's buffer.
const CHUNK_BYTES: usize = 1 << 20;

/// This process's CPU time in 10 ms ticks, and its peak memory in MiB.
fn usage() -> (u64, u64) {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap();
    let after_name = stat.rsplit_once(')').unwrap().1;
    let ticks = after_name.split_whitespace().skip(11).take(2);
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    let peak: u64 = peak.trim().trim_end_matches(" kB").parse().unwrap();
    (ticks.map(|ticks| ticks.parse::<u64>().unwrap()).sum(), peak / 1024)
}

fn measured<T>(name: &str, bytes: u64, work: impl FnOnce() -> T) -> T {
    let ((before, _), start) = (usage(), Instant::now());
    let result = work();
    let ((after, peak), elapsed) = (usage(), start.elapsed().as_secs_f64());
    let (gib, cpu) = (bytes as f64 / f64::from(1 << 30), (after - before) as f64 / 100.0);
    println!(
        "{name:<28} {:>7.0} MB/s, {:>5.2} CPU s/GiB, 8 GiB in {:>4.0} CPU s; peak memory {peak} MiB",
        bytes as f64 / 1e6 / elapsed,
        cpu / gib,
        cpu / gib * 8.0
    );
    result
}

/// Receives the key and value of each row.
type Sink<'a> = dyn FnMut(&[u8], &[u8]) -> io::Result<()> + 'a;

fn generate_rows(sink: &mut Sink<'_>, n_rows: u64) -> io::Result<()> {
    let mut value = vec![b'v'; VALUE_BYTES];
    for main in 2..n_rows + 2 {
        let key = Revision { main: main as i64, sub: 0 }.encode();
        let name = format!("/registry/pods/{:016x}", main % KEYS);
        // An encoded `mvccpb.KeyValue`: key, create revision, mod revision, version, value.
        let mut pair = vec![0x0a, name.len() as u8];
        pair.extend(name.as_bytes());
        pair.extend([0x10, 2, 0x18, 2, 0x20, 1, 0x2a, 0xe8, 0x07]);
        value[0] = main as u8;
        pair.extend(&value);
        sink(&key, &pair)?;
    }
    Ok(())
}

fn main() {
    let mut arguments = std::env::args().skip(1);
    let mib: u64 = arguments.next().map_or(1024, |mib| mib.parse().unwrap());
    let dir = arguments.next().map_or_else(std::env::temp_dir, PathBuf::from);
    let copy = arguments.next().map_or_else(|| dir.clone(), PathBuf::from);
    let [dir, copy] = [(dir, "db"), (copy, "copy")].map(|(dir, what)| {
        let dir = dir.join(format!("file-figures-{}-{what}", std::process::id()));
        fs::create_dir(&dir).unwrap();
        dir
    });
    measure_raw_disk(&dir.join("plain"), mib << 20);
    let path = dir.join("db");
    let row_bytes = VALUE_BYTES as u64 + 71;
    let n_rows = (mib << 20) * 1000 / FILE_BYTES_PER_1000 / row_bytes;
    measured("write", mib << 20, || {
        let file = File::create(&path).unwrap();
        write_file(&file, &path, |image| {
            image.begin_bucket(bucket::KEY).unwrap();
            generate_rows(&mut |key, value| image.push(key, value), n_rows).unwrap();
            image.begin_bucket(bucket::META).unwrap();
            Ok(())
        })
        .unwrap();
        file.sync_all().unwrap();
    });
    let bytes = fs::metadata(&path).unwrap().len();
    measure_reads(&path, bytes, &copy.join("db"));
    fs::remove_dir_all(&dir).unwrap();
    fs::remove_dir_all(&copy).unwrap();
}

/// Measures the raw disk as a baseline.
fn measure_raw_disk(path: &Path, bytes: u64) {
    let mut chunk = vec![b'v'; CHUNK_BYTES];
    measured("plain bytes: write", bytes, || {
        let mut file = File::create(path).unwrap();
        (0..bytes / CHUNK_BYTES as u64).for_each(|_| file.write_all(&chunk).unwrap());
        file.sync_all().unwrap();
    });
    measured_cold("plain bytes: read", bytes, || {
        let mut file = File::open(path).unwrap();
        while file.read(&mut chunk).unwrap() > 0 {}
    });
    fs::remove_file(path).unwrap();
}

/// Measures with a cold page cache, if permitted.
fn measured_cold<T>(name: &str, bytes: u64, work: impl FnOnce() -> T) -> T {
    // Fails unless root. The cache then stays warm, and the result excludes disk time.
    let _ = fs::write("/proc/sys/vm/drop_caches", "1");
    measured(name, bytes, work)
}

/// etcdutl's `snapshot status` output for the file.
fn status_of(etcdutl: &OsStr, path: &Path) -> String {
    let mut etcdutl = Command::new(etcdutl);
    let output = etcdutl.args(["snapshot", "status", "-w", "json"]).arg(path).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn measure_reads(path: &Path, bytes: u64, copy: &Path) {
    let database = Database::open(path).unwrap();
    let rows = measured_cold("read all rows", bytes, || {
        let rows = database.bucket(bucket::KEY).unwrap().unwrap().rows().unwrap();
        rows.map(Result::unwrap).count()
    });
    measured_cold("check", bytes, || assert_eq!(database.check().unwrap().count, 0));
    let status = || snapfile::status(&database).unwrap();
    let ours = measured_cold("status (hash, live keys)", bytes, status);
    if let Some(etcdutl) = std::env::var_os("ETCDUTL") {
        let theirs = measured_cold("status by etcdutl", bytes, || status_of(&etcdutl, path));
        let (hash, keys) = (ours.hash, ours.live_keys);
        let numbers = format!("\"hash\":{hash},\"revision\":{},\"totalKey\":{keys}", ours.revision);
        assert!(theirs.contains(&numbers), "{theirs} {numbers}");
    }
    measured_cold("rewrite (restore)", bytes, || {
        let file = File::create(copy).unwrap();
        rewrite(&database, Default::default(), &file, copy).unwrap();
        file.sync_all().unwrap();
    });
    println!("{rows} rows, {bytes} bytes");
}
