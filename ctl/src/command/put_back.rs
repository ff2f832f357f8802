//! `put-back`: restores deleted keys from a file saved by the dashboard or by `get -w json`.

use crate::connect::Session;
use crate::failure::{Failure, Outcome, exit};
use crate::terminal::{log, print_line};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::{StreamExt, TryStreamExt, stream};
use quorate_client::proto::etcdserverpb as pb;
use quorate_client::proto::etcdserverpb::request_op::Request;
use serde::Deserialize;
use std::path::PathBuf;

/// Maximum number of concurrent writes.
const CONCURRENCY: usize = 32;

/// Restores deleted keys from a file, skipping keys that already exist
///
/// Keys are restored without their leases.
#[derive(clap::Args, Debug)]
pub struct Args {
    /// The deleted-*.json file that the dashboard saves before `:del --prefix`, or the output of
    /// `get --prefix -w json`
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Print the number of keys in FILE without writing anything
    #[arg(long)]
    dry_run: bool,
}

/// A key-value pair in etcdctl's JSON encoding.
#[derive(Deserialize)]
struct Pair {
    key: String,
    #[serde(default)]
    value: String,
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
    let pairs = read(&args.file)?;
    let n_pairs = pairs.len();
    if args.dry_run {
        print_line(format!("{n_pairs} keys would be restored, except those that already exist"));
        return Ok(());
    }
    let written = pairs.into_iter().map(|(key, value)| async move {
        let is_new = create(session, key.clone(), value).await?;
        Ok::<_, Failure>((key, is_new))
    });
    let mut written = stream::iter(written).buffered(CONCURRENCY);
    let (mut n_written, mut n_left) = (0, 0);
    while let Some((key, is_new)) = written.try_next().await? {
        if is_new {
            n_written += 1;
        } else {
            n_left += 1;
            log(
                "warn",
                "skipped key: it already exists",
                &[("key", &String::from_utf8_lossy(&key))],
            );
        }
    }
    print_line(format!("{n_written} keys restored, {n_left} skipped"));
    Ok(())
}

/// Writes the key unless it exists. Returns whether it was written.
async fn create(session: &Session, key: Vec<u8>, value: Vec<u8>) -> Outcome<bool> {
    let put = pb::PutRequest {
        key: key.clone().into(),
        value: value.into(),
        ..pb::PutRequest::default()
    };
    let is_absent = pb::Compare {
        result: pb::compare::CompareResult::Equal as i32,
        target: pb::compare::CompareTarget::Version as i32,
        key: key.into(),
        target_union: Some(pb::compare::TargetUnion::Version(0)),
        ..pb::Compare::default()
    };
    let request = pb::TxnRequest {
        compare: vec![is_absent],
        success: vec![pb::RequestOp { request: Some(Request::RequestPut(put)) }],
        failure: Vec::new(),
    };
    Ok(session.client.kv().txn(request).await?.succeeded)
}

fn read(path: &std::path::Path) -> Outcome<Vec<(Vec<u8>, Vec<u8>)>> {
    let shown = path.display();
    let wrong = |what: String| {
        let text = format!(
            "{shown}: {what}. Pass a deleted-*.json file or the output of `get --prefix -w json`"
        );
        Failure::new(exit::INVALID_INPUT, text)
    };
    let bytes =
        std::fs::read(path).map_err(|error| Failure::new(exit::IO, format!("{shown}: {error}")))?;
    let text = quorate_input::decode(&bytes).map_err(|error| wrong(error.to_string()))?;
    let mut pairs = Vec::new();
    for document in serde_json::Deserializer::from_str(&text).into_iter() {
        match document.map_err(|error| wrong(error.to_string()))? {
            Document::Response { kvs } => pairs.extend(kvs),
            Document::Pair(pair) => pairs.push(pair),
        }
    }
    if pairs.is_empty() {
        return Err(wrong("the file contains no keys".into()));
    }
    let decode = |text: &str| STANDARD.decode(text).map_err(|error| wrong(error.to_string()));
    pairs.iter().map(|pair| Ok((decode(&pair.key)?, decode(&pair.value)?))).collect()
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
            read(&path).map_err(|failure| failure.text)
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
