//! The store interface and its backends: a directory and S3.

mod availability;
pub(crate) mod cause;
mod directory;
mod directory_write;
pub(crate) mod download;
pub(crate) mod generations;
mod location;
mod multi_store;
mod options;
mod read_ahead;
mod s3;
mod search;
mod shared_pins;
mod snapshot_store;
mod spec;

pub use availability::{RESPONSE_TIMEOUT, healthy_first, mark_unresponsive, while_responsive};
pub use directory::{DirectoryStore, unreadable_directory};
pub use download::{Cache, Checksum, repeat_if_damaged};
pub use generations::VERSIONS_MAX;
pub use location::{StoreLocation, open_store};
pub use multi_store::MultiStore;
pub use options::{
    AccessKeys, LOCK_DAYS_MAX, LockMode, ObjectLock, S3Checksum, S3Options, STORE_TIMEOUT,
};
pub use read_ahead::{REQUESTS_MAX, ReadAhead, delete_all};
pub use s3::{AwsSettings, DETAILS, FoundKeys, KeyOrigin, S3Store, http_client};
pub use shared_pins::PinsAcrossStores;
pub use snapshot_store::{
    ObjectFacts, Observed, Replica, RequiredSetting, SnapshotStore, StoredObject, check_name,
    replicas,
};
pub use spec::{StoreList, StoreSpec};
