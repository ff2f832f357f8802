//! Finds out whether a member runs, whatever its supervisor reports.

use quorate_etcd_files::datadir::DataDir;
use quorate_storage::StoppedMember;

/// Whether a server holds the lock on the data.
pub fn is_in_use(data_dir: &DataDir) -> bool {
    StoppedMember::new(data_dir.root(), Some(&data_dir.wal()), None).is_in_use()
}
