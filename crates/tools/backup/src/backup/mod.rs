//! Takes a backup. `pipeline` runs the steps: survey → select → stream and pack → verify → cross-check → seal → upload.

mod connect;
mod cross_check;
mod digest;
pub mod import;
pub mod included;
pub mod local_member;
mod page_cache;
mod pipeline;
mod poll;
mod position;
mod proxy;
mod quorum;
mod seal;
mod select;
mod stream;
mod survey;
mod upload;
pub mod v2_keys;

pub(crate) use cross_check::{CrossCheck, voters};
pub use cross_check::{HASH_TIMEOUT, hash_at};
pub use digest::digest_at;
pub use pipeline::{
    BackupOptions, disputed, store_import, store_snapshot, take, take_with_quorum, take_with_watch,
    within_deadline,
};
pub use position::linearizable_read;
pub use seal::{Provenance, seal};
pub use survey::StatusSurvey;
pub use upload::{ReadBack, check_stored, copy_backup};
