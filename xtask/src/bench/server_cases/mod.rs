//! The cases in which the server's design may make it slower than etcd. Each starts a new cluster.

mod bursts;
mod cases;
mod recovery;

pub use cases::run;
