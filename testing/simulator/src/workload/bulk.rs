//! Large writes at a known rate, which fill disks and links. They use a key that no other client reads.

use quorate_proto::etcdserverpb::PutRequest;
use quorate_proto::etcdserverpb::kv_client::KvClient;
use tonic::Status;

use super::clients::traced;
use crate::cluster::{Channel, Machine, call};
use crate::scenario::SHORT_TIMEOUT;
use crate::world;
use crate::world::random::pick;

const WRITES_PER_SECOND: u64 = 20;

pub(super) async fn run(machines: Vec<&'static Machine>, bytes_per_second: u64) {
    loop {
        world::sleep(1000 / WRITES_PER_SECOND).await;
        drop(put_bulk(pick(&machines), bytes_per_second / WRITES_PER_SECOND).await);
    }
}

pub async fn put_bulk(machine: &'static Machine, bytes: u64) -> Result<(), Status> {
    let value = vec![b'x'; bytes as usize].into();
    let mut client = KvClient::new(Channel(machine));
    let put = client.put(PutRequest { key: "bulk".into(), value, ..Default::default() });
    traced(machine, format!("put {bytes} bytes"), call(SHORT_TIMEOUT, put), |_| "ok")
        .await
        .map(drop)
}
