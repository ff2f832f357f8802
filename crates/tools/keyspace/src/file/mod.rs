//! Keys in files: snapshots, bare databases, and the data directories of stopped members.

mod change_writer;
mod read;
mod row;
mod view;

pub use change_writer::ChangeWriter;
pub(crate) use row::Row;
pub use view::FileView;
