//! Writes the keys that gets and ranges read, so that their order on disk is unrelated to their key order.

use anyhow::Result;
use quorate_proto::etcdserverpb::kv_client::KvClient;
use quorate_proto::etcdserverpb::request_op::Request;
use quorate_proto::etcdserverpb::{RequestOp, TxnRequest};
use rand::seq::SliceRandom;
use rand::{SeedableRng, rngs::StdRng};

use crate::bench::operation::{READ_KEYS, connect, key, put, value};

/// Batching only shortens the setup. The rows are stored in the same order as after single puts.
const PUTS_PER_TXN: usize = 100;

/// Writes all keys in random order, and then overwrites a random half of them.
pub async fn preload(urls: &[String]) -> Result<()> {
    let mut kv = KvClient::new(connect(urls, 1).await?.remove(0));
    let mut random = StdRng::seed_from_u64(0);
    let mut order: Vec<u64> = (0..READ_KEYS).collect();
    for count in [order.len(), order.len() / 2] {
        order.shuffle(&mut random);
        for batch in order[..count].chunks(PUTS_PER_TXN) {
            let puts = batch.iter().map(|&n| Request::RequestPut(put(key("read", n), value(), 0)));
            let success = puts.map(|put| RequestOp { request: Some(put) }).collect();
            kv.txn(TxnRequest { success, ..TxnRequest::default() }).await?;
        }
    }
    Ok(())
}
