//! Where backups are kept: the interface every store fulfils, and the stores (a directory, S3).

mod directory;
mod directory_write;
mod location;
mod pins_across;
mod s3;
mod s3_client;
mod s3_conditional;
mod s3_hidden;
mod s3_lock;
mod s3_upload;
mod several;
mod snapshot_store;
mod spec;

pub use directory::{DirectoryStore, unreadable_directory};
pub use location::{S3Checksum, S3Options, STORE_TIMEOUT, StoreLocation, open_store};
pub use pins_across::PinsAcrossStores;
pub use s3::S3Store;
pub use s3_lock::{LockMode, ObjectLock};
pub use several::SeveralStores;
pub use snapshot_store::{
    ObjectFacts, Observed, Place, SnapshotStore, StoredObject, check_name, places,
};
pub use spec::{StoreList, StoreSpec};
