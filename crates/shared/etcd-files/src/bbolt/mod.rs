//! The bbolt file, format version 2: reader, structural check, streaming writer.
//!
//! bbolt 1.3 to 1.5 (etcd 3.4 to 3.7) all write this format. [`crate::rows`] interprets the
//! buckets. Files are written from sorted rows, either whole or by appending one transaction. No page
//! is updated in place, and no freelist is written.

mod builder;
mod check;

mod page;
mod reader;
mod rewrite;
mod salvage;
#[cfg(test)]
mod tests;
mod tree;
mod writer;

pub(crate) use check::Visitor;
pub use check::{Check, Finding};
pub use page::PAGE_SIZE;
pub use reader::{Bucket, Database, Row, Rows};
pub use rewrite::{BucketPlan, Changes, RewritePlan, rewrite};
pub(crate) use rewrite::{append_validated, copy_pages, rewrite_validated};
pub(crate) use salvage::{Gap, Readable};
pub use writer::{ImageWriter, Layout, append_file, write_file};
