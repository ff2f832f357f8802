//! `put-back`: restores deleted keys from a file saved by the dashboard or by `get -w json`.

use crate::connect::Session;
use crate::failure::{Failure, Outcome, exit};
use crate::log::log;
use crate::print::Output;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::{StreamExt, TryStreamExt, stream};
use quorate_client::EtcdError;
use quorate_client::proto::etcdserverpb as pb;
use quorate_client::proto::etcdserverpb::request_op::Request;
use serde::Deserialize;
use std::path::PathBuf;

/// Maximum number of concurrent writes.
const CONCURRENCY: usize = 32;

/// Restores deleted keys from a file, skipping keys that already exist
///
/// A key is attached to its lease again. If that lease has expired, the key would have been
/// deleted with it, so it is skipped.
#[derive(clap::Args, Debug)]
pub struct Args {
    /// The deleted-*.json file that the dashboard saves before `:del --prefix`, or the output of
    /// `get --prefix -w json`
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Print the number of keys in FILE without writing anything
    #[arg(long)]
    dry_run: bool,
    /// Restore all keys without leases, so that they never expire
    #[arg(long)]
    without_leases: bool,
}

/// A key-value pair in etcdctl's JSON encoding.
#[derive(Deserialize)]
struct Pair {
    key: String,
    #[serde(default)]
    value: String,
    #[serde(default)]
    lease: i64,
}

/// The result of restoring one key.
#[derive(Clone, Copy)]
enum Restored {
    Written,
    AlreadyExists,
    LeaseExpired,
}

/// One JSON document in the file: a single pair, or a whole range response.
#[derive(Deserialize)]
#[serde(untagged)]
enum Document {
    Response { kvs: Vec<Pair> },
    Pair(Pair),
}

/// Parses the whole file before writing, so a truncated file cannot cause a partial restore.
pub async fn run(args: Args, session: &Session) -> Outcome {
    let puts = read(&args.file)?;
    if args.dry_run {
        let n_keys = puts.len();
        let line = format!(
            "{n_keys} keys would be restored, except those that already exist or whose lease has expired"
        );
        let fields = vec![("keys", n_keys.into())];
        return session.printer.print(&Output::Plain { lines: vec![line], fields });
    }
    let without_leases = args.without_leases;
    let results = puts.into_iter().map(|put| async move {
        let (key, lease) = (put.key.clone(), if without_leases { 0 } else { put.lease });
        Ok::<_, Failure>((key, create(session, pb::PutRequest { lease, ..put }).await?))
    });
    let mut results = stream::iter(results).buffered(CONCURRENCY);
    let (mut n_written, mut n_existing, mut n_expired) = (0_u64, 0_u64, 0_u64);
    while let Some((key, restored)) = results.try_next().await? {
        let skipped = |message| {
            log(session.ui(), "info", message, &[("key", &String::from_utf8_lossy(&key))])
        };
        match restored {
            Restored::Written => n_written += 1,
            Restored::AlreadyExists => {
                n_existing += 1;
                skipped("skipped key: it already exists");
            }
            Restored::LeaseExpired => {
                n_expired += 1;
                skipped("skipped key: its lease has expired");
            }
        }
    }
    let n_skipped = n_existing + n_expired;
    let mut lines = vec![format!("{n_written} keys restored, {n_skipped} skipped")];
    if n_expired > 0 {
        lines.push("To restore keys whose lease has expired as permanent keys, run this again with --without-leases.".into());
    }
    let fields = vec![
        ("restored", n_written.into()),
        ("skipped", n_skipped.into()),
        ("leaseExpired", n_expired.into()),
    ];
    session.printer.print(&Output::Plain { lines, fields })
}

/// Writes the key unless it exists.
async fn create(session: &Session, put: pb::PutRequest) -> Outcome<Restored> {
    let is_absent = pb::Compare {
        result: pb::compare::CompareResult::Equal as i32,
        target: pb::compare::CompareTarget::Version as i32,
        key: put.key.clone(),
        target_union: Some(pb::compare::TargetUnion::Version(0)),
        ..pb::Compare::default()
    };
    let request = pb::TxnRequest {
        compare: vec![is_absent],
        success: vec![pb::RequestOp { request: Some(Request::RequestPut(put)) }],
        failure: Vec::new(),
    };
    match session.client.kv().txn(request).await {
        Ok(response) if response.succeeded => Ok(Restored::Written),
        Ok(_) => Ok(Restored::AlreadyExists),
        Err(error) if error.etcd() == Some(EtcdError::LeaseNotFound) => Ok(Restored::LeaseExpired),
        Err(error) => Err(error.into()),
    }
}

fn read(path: &std::path::Path) -> Outcome<Vec<pb::PutRequest>> {
    let shown = path.display();
    let invalid = |what: String| {
        let text = format!(
            "{shown}: {what}. Pass a deleted-*.json file or the output of `get --prefix -w json`"
        );
        Failure::new(exit::INVALID_INPUT, text)
    };
    let bytes =
        std::fs::read(path).map_err(|error| Failure::new(exit::IO, format!("{shown}: {error}")))?;
    let text = quorate_input::decode(&bytes).map_err(|error| invalid(error.to_string()))?;
    let mut pairs = Vec::new();
    for document in serde_json::Deserializer::from_str(&text).into_iter() {
        match document.map_err(|error| invalid(error.to_string()))? {
            Document::Response { kvs } => pairs.extend(kvs),
            Document::Pair(pair) => pairs.push(pair),
        }
    }
    if pairs.is_empty() {
        return Err(invalid("the file contains no keys".into()));
    }
    let decode = |text: &str| STANDARD.decode(text).map_err(|error| invalid(error.to_string()));
    let put = |pair: &Pair| {
        let (key, value) = (decode(&pair.key)?.into(), decode(&pair.value)?.into());
        Ok(pb::PutRequest { key, value, lease: pair.lease, ..pb::PutRequest::default() })
    };
    pairs.iter().map(put).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Both formats yield the same pairs, and a truncated file is an error.
    #[test]
    fn both_kinds_of_files_are_read() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("deleted.json");
        let of = |text: &str| {
            std::fs::write(&path, text).unwrap();
            let pair = |put: pb::PutRequest| (put.key.to_vec(), put.value.to_vec());
            let puts = read(&path).map_err(|failure| failure.text)?;
            Ok::<Vec<_>, String>(puts.into_iter().map(pair).collect())
        };
        let expected = Ok(vec![(b"a".to_vec(), b"1".to_vec()), (b"b".to_vec(), Vec::new())]);
        let lines = "{\"key\":\"YQ==\",\"value\":\"MQ==\",\"lease\":0}\r\n{\"key\":\"Yg==\",\"value\":\"\"}\r\n";
        assert_eq!(of(lines), expected);
        let response = "{\"header\":{},\"kvs\":[{\"key\":\"YQ==\",\"value\":\"MQ==\"},{\"key\":\"Yg==\"}],\"count\":2}\n";
        assert_eq!(of(response), expected);
        assert!(of(&lines[..50]).unwrap_err().contains("deleted.json"));
        assert!(of("").unwrap_err().contains("no keys"));
    }
}
