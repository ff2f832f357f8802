//! The S3 backend, for AWS and compatible providers. `store` implements `SnapshotStore` on top of the other modules.

mod aws_settings;
mod bucket;
mod client;
mod conditional;
mod connector;
mod credentials;
mod delete_markers;
mod errors;
mod listing;
mod lock;
mod sdk_environment;
mod stall;
mod store;
mod upload;
mod versions;

pub use aws_settings::AwsSettings;
pub use bucket::S3Store;
pub use connector::http_client;
pub use credentials::{FoundKeys, KeyOrigin};
pub use errors::DETAILS;
