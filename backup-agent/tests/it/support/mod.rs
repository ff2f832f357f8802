//! Test support: the real servers that the tests run against, and helpers that run the agent.

mod agent;
mod chat;
mod etcd;
mod fault_proxy;
mod hook;
mod instance_role;
mod observed;
mod pod;
mod running;
mod s3;
mod strict_s3;

pub use agent::{Agent, RunOutput};
pub use chat::{Chat, ChatFault, ChatService};
pub use etcd::{Cluster, QUORATE, client, free_ports, get_all, put_many, server_binary, tool};
pub use fault_proxy::{FaultyS3Proxy, ProxyFault};
pub use hook::Hook;
pub use instance_role::start_instance_role;
pub use observed::{Inbox, Observed, YEARLY};
pub use pod::Pod;
pub use running::Running;
pub use s3::{ACCESS_KEY, BUCKET, Fault, NEXT_KEYS, S3Server, SECRET_KEY, credentials, key_files};
pub use strict_s3::StrictS3;

/// A path as a command-line argument.
pub fn text(path: &std::path::Path) -> &str {
    path.to_str().expect("text")
}
