//! A demo step: a prefix is deleted by mistake, found in the backups, and restored while the load continues.

use std::time::Duration;

use quorate_advice::Flag;
use quorate_client::proto::etcdserverpb::request_op::Request;
use quorate_client::proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use quorate_client::proto::mvccpb::KeyValue;
use quorate_client::{Client, prefix_end};
use serde::Deserialize;

use super::deadline::Deadline;
use super::error::{DemoError, Result};
use super::members::keys;
use super::tools::Tools;

pub const ORDERS: &str = "/shop/orders/";
const CUSTOMERS: &str = "/shop/customers/";
/// Few enough to create all orders in one transaction.
const N_ORDERS: usize = 120;
/// Between two runs of `history`, while the deletion is not yet in a delta.
const HISTORY_PAUSE: Duration = Duration::from_millis(500);

/// With as many customers as orders, the mistake never deletes most keys. The agent would report that until an operator
/// acknowledges it.
pub async fn create_shop(client: &Client) -> Result<()> {
    create(client, CUSTOMERS, |n| format!(r#"{{"points":{}}}"#, n % 17)).await?;
    create(client, ORDERS, |n| format!(r#"{{"customer":{},"items":{}}}"#, 1000 + n, 1 + n % 5))
        .await
}

async fn create(client: &Client, prefix: &str, value_of: fn(usize) -> String) -> Result<()> {
    let put = |number: usize| {
        let key = format!("{prefix}{}", 1000 + number).into();
        let put = PutRequest { key, value: value_of(number).into(), ..PutRequest::default() };
        RequestOp { request: Some(Request::RequestPut(put)) }
    };
    let success = (0..N_ORDERS).map(put).collect();
    client.kv().txn(TxnRequest { success, ..TxnRequest::default() }).await?;
    Ok(())
}

/// Deletes all keys under a prefix, and returns the revision of the deletion.
pub async fn delete_prefix(client: &Client, prefix: &'static str) -> Result<i64> {
    let range_end = prefix_end(prefix.as_bytes());
    let delete = DeleteRangeRequest { key: prefix.into(), range_end, ..Default::default() };
    Ok(client.kv().delete(delete).await?.header.unwrap_or_default().revision)
}

pub struct Mistake {
    deleted: Vec<KeyValue>,
}

impl Mistake {
    pub async fn make(client: &Client) -> Result<Self> {
        let deleted = keys(client, ORDERS, 0).await?;
        delete_prefix(client, ORDERS).await?;
        Ok(Self { deleted })
    }

    pub async fn is_repaired(&self, client: &Client) -> Result<bool> {
        let found = keys(client, ORDERS, 0).await?;
        let found = found.iter().map(|kv| (&kv.key, &kv.value));
        Ok(found.eq(self.deleted.iter().map(|kv| (&kv.key, &kv.value))))
    }
}

#[derive(Deserialize)]
struct History {
    events: Vec<Deletion>,
}

#[derive(Deserialize)]
struct Deletion {
    keys: u64,
    undo: String,
}

pub struct Repair {
    pub n_keys: u64,
    /// What was run, as the user would type it.
    pub commands: [String; 2],
}

/// Finds the deletion with `history`, and undoes it with `restore-keys`.
pub async fn find_and_restore(tools: &Tools) -> Result<Repair> {
    let store = tools.store_flag();
    let history = ["history", "/shop/", Flag::Deletions.as_ref(), &store];
    let deadline = Deadline::new("the deletion to appear in the backups");
    let deletion = loop {
        if let Some(deletion) = tools.run_json::<History>(&history).await?.events.pop() {
            break deletion;
        }
        deadline.pause().await?;
        tokio::time::sleep(HISTORY_PAUSE).await;
    };
    // Run the command that `history` suggests: only it knows whether the earlier state is in the deltas or a full backup.
    let mut words = shlex::split(&deletion.undo).unwrap_or_default();
    let Some(start) = words.iter().position(|word| word == "restore-keys") else {
        let message = "the history of the deletion has no restore-keys command";
        return Err(DemoError::failed(format!("{message}: {}", deletion.undo)));
    };
    // It omits what our variables supply, but a pasted command must not fall back on the host's own cluster.
    for (name, flag) in
        [(Flag::Store, tools.store_flag()), (Flag::Endpoints, tools.endpoints_flag())]
    {
        if !words.iter().any(|word| word.starts_with(&name.to_string())) {
            words.push(flag);
        }
    }
    let restore = Vec::from_iter(words[start..].iter().map(String::as_str));
    let undo_file = format!("{}={}", Flag::UndoFile, tools.dir.join("orders.undo").display());
    tools.run(&[&restore[..], &[&undo_file, Flag::Yes.as_ref()]].concat()).await?;
    Ok(Repair { n_keys: deletion.keys, commands: [tools.shown(&history), tools.shown(&restore)] })
}
