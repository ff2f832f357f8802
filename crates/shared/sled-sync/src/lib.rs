//! Makes sled 0.34.7's `flush` durable. This is the workspace's only unsafe code; do not add anything else here.
//!
//! On Linux, sled's `flush` calls `sync_file_range`, which neither flushes the drive's cache nor persists a new file length. A
//! power loss can therefore lose flushed data. This crate defines its own `sync_file_range`, which calls `fdatasync`, and the
//! linker prefers it to the C library's.
//!
//! Because this relies on the linker, code that opens a sled database must check that [`n_syncs`] increases during the first
//! flush. On other systems sled already syncs the whole file.

#[cfg(target_os = "linux")]
use std::ffi::{c_int, c_uint};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

static N_SYNCS: AtomicU64 = AtomicU64::new(0);
static IS_SKIPPING: AtomicBool = AtomicBool::new(false);

/// Whether this system needs the override.
pub const IS_NEEDED: bool = cfg!(target_os = "linux");

/// The number of times that sled has synced in this process.
pub fn n_syncs() -> u64 {
    N_SYNCS.load(Ordering::SeqCst)
}

/// Turns all later sled syncs into no-ops (`--unsafe-no-fsync`). This cannot be undone.
pub fn skip_syncs() {
    IS_SKIPPING.store(true, Ordering::SeqCst);
}

#[cfg(target_os = "linux")]
unsafe extern "C" {
    fn fdatasync(descriptor: c_int) -> c_int;
}

/// Overrides the C library's function, and syncs the whole file instead of a range. The return value and `errno` are those of
/// `fdatasync(2)`.
///
/// # Safety
/// Any arguments are safe: none is dereferenced, and an invalid descriptor yields `EBADF`.
#[cfg(target_os = "linux")]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn sync_file_range(
    descriptor: c_int,
    _offset: i64,
    _length: i64,
    _flags: c_uint,
) -> c_int {
    N_SYNCS.fetch_add(1, Ordering::SeqCst);
    if IS_SKIPPING.load(Ordering::SeqCst) {
        return 0;
    }
    // SAFETY: `fdatasync` takes an integer and accesses no memory. It returns an error for an invalid descriptor.
    unsafe { fdatasync(descriptor) }
}
