//! Databases that are both corrupted and not cleanly closed. The repair on open must not lose rows silently.

use crate::{AppliedMark, Backend, BackendOptions, Batch, Keyspace, ValueLayout};
use std::fs;
use std::ops::ControlFlow;
use std::path::Path;

const ROWS: u32 = 300;

/// The applied index and the rows of the state in a directory, or the reason why it is rejected.
fn content(directory: &Path, options: BackendOptions) -> Result<(u64, u32), String> {
    let backend = Backend::open(directory, options);
    let backend = backend.map_err(|error| error.to_string())?;
    let mut count = 0;
    let visit = &mut |_: &[u8], _: &[u8]| {
        count += 1;
        ControlFlow::Continue(())
    };
    backend.scan(Keyspace::Key, &[], None, visit).map_err(|error| error.to_string())?;
    Ok((backend.applied().map_or(0, |mark| mark.index), count))
}

fn put(backend: &Backend, rows: std::ops::Range<u32>, index: u64) {
    let mut batch = Batch::applied(AppliedMark { term: 1, index, leader_member_id: 1 });
    for row in rows {
        batch.put(Keyspace::Key, row.to_be_bytes().to_vec(), vec![7; 100]);
    }
    backend.write(batch).unwrap();
    backend.flush().unwrap();
}

/// Corrupts a crashed database at each position, and optionally also corrupts one of redb's two commit slots. The
/// database must either be rejected as damaged, or open at its last or previous commit with the matching applied mark,
/// so that log replay can continue. redb 4.4 treats some of these cases as an empty database.
#[test]
fn a_damaged_database_never_opens_as_empty() {
    for quick_repair_from in [u64::MAX, 0] {
        for value_layout in [ValueLayout::Log, ValueLayout::Inline].map(Some) {
            let defaults = BackendOptions::default();
            damage_everywhere(&BackendOptions { quick_repair_from, value_layout, ..defaults });
        }
    }
}

fn damage_everywhere(options: &BackendOptions) {
    let source = tempfile::tempdir().unwrap();
    let backend = Backend::open(source.path(), options.clone()).unwrap();
    put(&backend, 0..ROWS, 1);
    put(&backend, ROWS..ROWS + 1, 2);
    // Copy the file while it is open, as a crash would leave it.
    let crashed = fs::read(source.path().join("000001.redb")).unwrap();
    let read = |name| Some((name, fs::read(source.path().join(name)).ok()?));
    let intact: Vec<_> = ["CURRENT", "000001.values"].into_iter().filter_map(read).collect();
    drop(backend);
    let mut refused = 0;
    for page in 0..crashed.len() / 4096 {
        // redb's header: the two commit slots are at 64 and 192, 128 bytes each.
        for slot in [None, Some(64), Some(192)] {
            let mut bytes = crashed.clone();
            if page > 0 {
                bytes[page * 4096..][..4096].fill(0);
            }
            if let Some(slot) = slot {
                bytes[slot..][..128].fill(0);
            }
            if bytes == crashed {
                continue;
            }
            let directory = tempfile::tempdir().unwrap();
            fs::write(directory.path().join("000001.redb"), bytes).unwrap();
            for (name, bytes) in &intact {
                fs::write(directory.path().join(name), bytes).unwrap();
            }
            match content(directory.path(), options.clone()) {
                Ok(found) => {
                    let whole = [(1, ROWS), (2, ROWS + 1)];
                    assert!(whole.contains(&found), "page {page}, slot {slot:?}: {found:?}");
                }
                Err(reason) => {
                    assert!(reason.contains("000001.redb"), "{reason}");
                    let is_foreign = reason.contains("not written by a compatible version");
                    assert!(!is_foreign, "page {page}, slot {slot:?}: {reason}");
                    refused += 1;
                }
            }
        }
    }
    assert!(refused > 10, "only {refused} corruptions were detected");
}
