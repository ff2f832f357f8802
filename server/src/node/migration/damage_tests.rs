//! A damaged etcd directory is rejected on every attempt, before anything is moved.

use super::tests::{etcd_data_dir, options, original};
use super::{Layout, migrate};
use crate::node::incomplete::reject_missing_database;
use quorate_etcd_files::disk::OsDisk;
use std::sync::Arc;

/// Replaces all occurrences of `from` in etcd's database. bbolt's data pages have no checksums.
fn patch(layout: &Layout, from: &[u8], to: &[u8]) {
    let path = layout.member().join("snap").join("db");
    let mut bytes = std::fs::read(&path).unwrap();
    let found: Vec<_> =
        (0..bytes.len() - from.len()).filter(|at| bytes[*at..].starts_with(from)).collect();
    assert!(!found.is_empty(), "{from:?} is not in the database");
    for at in found {
        bytes[at..at + to.len()].copy_from_slice(to);
    }
    std::fs::write(&path, bytes).unwrap();
}

/// Asserts that the migration fails twice with the same message and changes nothing.
fn refused(layout: &Layout) -> String {
    let was = original(&layout.member(), None);
    let refuse = || {
        let error = migrate(layout, &options(Arc::new(OsDisk))).unwrap_err().to_string();
        assert_eq!(original(&layout.member(), None), was, "{error}");
        assert!(!layout.is_in_progress() && layout.is_etcd_dir(), "{error}");
        assert!(error.contains("Nothing was changed"), "{error}");
        error
    };
    let first = refuse();
    assert_eq!(refuse(), first);
    first
}

/// The error names the row's bucket and key.
#[test]
fn corrupt_row_is_rejected_before_the_rename() {
    let revision = [&2_u64.to_be_bytes()[..], b"_"].concat();
    let cases: [(&[u8], &[u8], &str); 3] = [
        (b"\x0a\x01k\x10\x02", b"\x0e", "row 00000000000000025f0000000000000000 of bucket key"),
        (&revision, b"\0\0\0\0\0\0\0\x02-", "row 00000000000000022d0000000000000000 of bucket key"),
        (b"\x0a\x04root", b"\x0e", "row 726f6f74 of bucket authUsers"),
    ];
    for (from, to, named) in cases {
        let dir = tempfile::tempdir().unwrap();
        let layout = etcd_data_dir(dir.path(), None);
        patch(&layout, from, to);
        let error = refused(&layout);
        assert!(error.contains(named), "{error}");
    }
}

/// A WAL that ends before the database's applied index has lost entries, possibly acknowledged ones.
#[test]
fn truncated_wal_is_rejected_before_the_rename() {
    let dir = tempfile::tempdir().unwrap();
    let layout = etcd_data_dir(dir.path(), None);
    patch(
        &layout,
        &[&b"consistent_index"[..], &3_u64.to_be_bytes()].concat(),
        &[&b"consistent_index"[..], &9_u64.to_be_bytes()].concat(),
    );
    let error = refused(&layout);
    assert!(error.contains("the log ends at entry 3"), "{error}");
    assert!(error.contains("applied up to entry 9"), "{error}");
}

/// No new database may be created next to the WAL, so that the operator can restore etcd's.
#[test]
fn wal_without_database_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let layout = etcd_data_dir(dir.path(), None);
    let check = || reject_missing_database(&layout.data_dir().wal(), &layout.data_dir().snap());
    let (db, moved_db) = (layout.member().join("snap").join("db"), dir.path().join("db"));
    std::fs::rename(&db, &moved_db).unwrap();
    let was = original(&layout.member(), None);
    let error = check().unwrap_err().to_string();
    assert!(error.contains("requires a database at entry 3"), "{error}");
    assert_eq!(original(&layout.member(), None), was);
    std::fs::rename(&moved_db, &db).unwrap();
    migrate(&layout, &options(Arc::new(OsDisk))).unwrap();
    assert!(!layout.is_etcd_dir());
    check().unwrap();
}
