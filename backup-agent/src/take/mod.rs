//! Taking a backup, a file per step: `survey → select → stream → verify → prove → seal → upload`; `pipeline` runs them.

mod pipeline;
mod position;
mod prove;
mod seal;
mod select;
mod stream;
mod survey;
mod upload;
mod verify;

pub use pipeline::{TakeOptions, disputed, store_import, store_snapshot, take};
pub use position::linearizable_read;
pub use seal::{Provenance, seal};
pub use select::{Selection, rank};
pub use stream::{Streamed, stream};
pub use survey::{MemberState, Survey};
pub use upload::{ReadBack, check_stored, copy_backup, fetch};
pub(crate) use upload::{blocking, check_file};
pub(crate) use verify::file_error;
pub use verify::{SnapshotContent, compare, inspect, inspect_database, verify_against};
