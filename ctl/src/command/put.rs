//! `put`: write a key.

use super::key::{bytes, lease_id};
use crate::connect::Session;
use crate::failure::{Failure, Outcome};
use crate::input::read_all;
use crate::log::log;
use crate::print::Output;
use bytes::Bytes;
use quorate_client::proto::etcdserverpb as pb;
use quorate_context::Ui;
use std::ffi::OsString;

/// Writes a key
///
/// If VALUE is omitted, it is read from stdin. Put `--` before a key or value that starts with a
/// dash: `put -- KEY -5`.
#[derive(clap::Args, Debug)]
pub struct Args {
    /// Key to write, and its value
    #[arg(value_name = "KEY [VALUE]")]
    pair: Vec<OsString>,
    /// Lease to attach the key to, in hexadecimal
    #[arg(long, default_value = "0")]
    lease: String,
    /// Print the previous key-value pair
    #[arg(long)]
    prev_kv: bool,
    /// Keep the current value
    #[arg(long)]
    ignore_value: bool,
    /// Keep the current lease
    #[arg(long)]
    ignore_lease: bool,
}

/// etcdctl's message for a missing value.
pub const NO_VALUE: &str = "put command needs 1 argument and input from stdin or 2 arguments";

pub async fn run(args: Args, session: &Session) -> Outcome {
    let response =
        session.client.kv().put(request(session.ui(), args, session.program, read_all)?).await?;
    session.printer.print(&Output::Put(response))
}

/// Builds the request, also for `txn`. Calls `read_value` if the value was omitted.
pub fn request(
    ui: &Ui,
    args: Args,
    program: &str,
    read_value: impl FnOnce() -> Outcome<Vec<u8>>,
) -> Outcome<pb::PutRequest> {
    let mut pair = args.pair.into_iter();
    let Some(key) = pair.next() else {
        return Err(Failure::bad_args(NO_VALUE));
    };
    let value = pair.next();
    let extra: Vec<String> = pair.map(|word| word.to_string_lossy().into_owned()).collect();
    if !extra.is_empty() {
        if !crate::has_etcds_name(program) {
            return Err(Failure::bad_args(
                "put takes one value, so nothing was stored. Put quotes around a value with spaces",
            ));
        }
        // etcdctl drops extra arguments silently, and so stores only the start of the value.
        let text = "extra arguments were ignored: only the first one after the key is stored. \
                    Put single quotes around a value with spaces or quotes, such as JSON";
        log(ui, "warn", text, &[("not-stored", &extra.join(" "))]);
    }
    let lease = lease_id(&args.lease, "lease ID")?;
    if args.ignore_value && value.is_some() {
        return Err(Failure::bad_args(
            "put command needs only 1 argument when 'ignore-value' is set",
        ));
    }
    let value = match value {
        _ if args.ignore_value => Bytes::new(),
        Some(value) => bytes(value),
        None => match read_value()? {
            // Probably an upstream command in the pipe failed, so keep the existing value.
            value if value.is_empty() => {
                let text =
                    "stdin was empty, so nothing was stored; to store an empty value, pass ''";
                log(ui, "warn", text, &[]);
                return Err(Failure::bad_args(NO_VALUE));
            }
            value => value.into(),
        },
    };
    Ok(pb::PutRequest {
        key: bytes(key),
        value,
        lease,
        prev_kv: args.prev_kv,
        ignore_value: args.ignore_value,
        ignore_lease: args.ignore_lease,
    })
}
