//! The server's Prometheus metrics. Callers hold handles, so hot paths never look up a name.
//!
//! Values kept elsewhere, such as sizes, indexes and the leader, are copied in just before each scrape. Names, types, labels and
//! buckets follow etcd's `metrics.go` files. `docs/server-reference.md` lists the metrics that are missing, and why.

mod builder;
mod disk;
mod grpc;
mod http;
mod kind;
mod lease;
mod network;
mod process;
mod server;
mod set;
mod store;
mod tls;
mod watch;

pub use disk::DiskMetrics;
pub use grpc::{ClientVersions, GrpcMetrics};
pub use http::HttpMetrics;
pub use kind::{KindTimes, RequestKind};
pub use lease::LeaseMetrics;
pub use network::{NetworkMetrics, SnapshotMetrics};
pub use server::ServerMetrics;
pub use set::{Metrics, catch_up};
pub use store::StoreMetrics;
pub use tls::TlsMetrics;
pub use watch::WatchMetrics;
