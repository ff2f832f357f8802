//! An async client for etcd and Quorate clusters.
//!
//! ```text
//! Client ── kv() watch() lease() cluster() maintenance() auth() lock()    one typed sub-client per service
//!    │  at(endpoint) → a client for one endpoint;  member(id, endpoint) → one confirmed connection to a member
//!    └─ call      retry rules, token, deadline          (one place)
//!         └─ pool     endpoints, round robin on failure
//!              └─ dial    TCP, unix sockets, TLS
//! ```
//! Guarantees for every request:
//! - A read is retried if a member is unavailable. A write is retried only if it certainly had no
//!   effect, and never if its outcome is unknown.
//! - The server's error message reaches the caller unchanged ([`ClientError::message`]).
//! - Every wait is bounded by the dial timeout, the request timeout, or dropping the future.
//!
//! The crate prints nothing and reads no files except the resolver's and those named in [`Config`].
//! Its only environment variable selects a [`relay`].

#![warn(missing_docs)]

mod auth;
mod call;
mod cluster;
mod config;
mod dial;
mod endpoint;
mod error;
mod http_get;
mod kv;
mod lease;
mod liveness;
mod lock;
mod lookup;
mod maintenance;
mod member;
mod obstacle;
mod paced_file;
mod pool;
mod preface;
pub mod relay;
mod snapshot;
mod tls;
mod watch;

pub use auth::AuthClient;
pub use call::Client;
pub use cluster::ClusterClient;
pub use config::{Config, Credentials, Patience, Tls};
pub use endpoint::Endpoint;
pub use error::{ClientError, Result};
pub use http_get::{HttpAnswer, HttpEndpoint, http_get};
pub use kv::{KvClient, RangeStream, from_key_end, prefix_end};
pub use lease::{KeepAlive, LeaseClient};
pub use lock::{ElectionClient, LockClient, Observe};
pub use maintenance::MaintenanceClient;
pub use member::{MemberClient, MemberError};
pub use obstacle::{Obstacle, diagnose, knock, try_connect};
pub use paced_file::PacedFile;
pub use quorate_proto as proto;
pub use quorate_proto::errors::EtcdError;
pub use snapshot::SnapshotStream;
pub use tonic::Code;
pub use watch::{Progress, WatchClient, WatchOptions, Watcher};
