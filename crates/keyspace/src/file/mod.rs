//! Keys in files: snapshots, bare databases, and the data directories of stopped members.

mod row;
mod view;

pub(crate) use row::Row;
pub use view::FileView;
