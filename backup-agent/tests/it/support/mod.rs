//! Test support: the real servers that the tests run against, and helpers that run the agent.

mod agent;
mod chat;
mod etcd;
mod fault_proxy;
mod files;
mod hook;
mod instance_role;
mod keys;
mod observed;
mod pod;
mod running;
mod s3;
mod stage;
mod strict_s3;

pub use agent::{Agent, RunOutput, assert_shows};
pub use chat::{Chat, ChatFault, ChatService};
pub use etcd::{Cluster, QUORATE, free_ports, server_binary, tool};
pub use fault_proxy::{FaultyS3Proxy, ProxyFault, response};
pub use files::{flip_a_bit, stored_keys, temp_dir, unpack, write_age_key, write_script};
pub use hook::Hook;
pub use instance_role::start_instance_role;
pub use keys::{
    Keys, PASSWORD, client, client_with, compact, compact_all, delete, delete_prefix, get_all,
    n_keys, pairs, put, put_leased, put_many, root_client,
};
pub use observed::{Inbox, Observed, YEARLY};
pub use pod::Pod;
pub use running::Running;
pub use s3::{
    ACCESS_KEY, BUCKET, Fault, NEXT_KEYS, S3Server, SECRET_KEY, credentials, key_files, s3_options,
};
pub use stage::Stage;
pub use strict_s3::StrictS3;

/// A path as a command-line argument.
pub fn text(path: &std::path::Path) -> &str {
    path.to_str().expect("text")
}
