//! S3 as a store: one bucket, one prefix, any provider. `store` implements the interface with the other modules.

mod bucket;
mod client;
mod conditional;
mod delete_markers;
mod listing;
mod lock;
mod store;
mod upload;

pub use bucket::S3Store;
