//! The database of a member that was restored from a snapshot. The real restore works only on the real file system.

use anyhow::Result;
use prost::Message;
use quorate_etcd_files::datadir::InitialCluster;
use quorate_etcd_files::rows::{Revision, member_key};
use quorate_proto::mvccpb::KeyValue;
use quorate_server::config::Config;
use quorate_server::storage::{AppliedMark, Backend, BackendOptions, Batch, Keyspace};

/// Writes the members, and one key that is in no log entry. Blocks.
pub(super) fn write_database(
    config: &Config,
    options: BackendOptions,
    cluster: &InitialCluster,
) -> Result<()> {
    let index = cluster.members.len() as u64;
    let mut batch = Batch::applied(AppliedMark { term: 1, index, leader_member_id: 0 });
    for member in &cluster.members {
        batch.put(Keyspace::Members, member_key(member.id), member.to_json());
    }
    let pair = KeyValue {
        key: "restored".into(),
        create_revision: 2,
        mod_revision: 2,
        version: 1,
        ..Default::default()
    };
    batch.put(Keyspace::Key, Revision { main: 2, sub: 0 }.encode().to_vec(), pair.encode_to_vec());
    let backend = Backend::open(&config.state_path().join("state"), options)?;
    backend.write(batch)?;
    backend.flush()?;
    Ok(backend.close()?)
}
