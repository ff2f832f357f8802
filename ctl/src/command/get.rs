//! `get`: reads a key, a range or a prefix.

use super::key::{RangeKind, bytes};
use crate::connect::Session;
use crate::failure::{Failure, Outcome, exit};
use crate::print::{Format, Output};
use quorate_client::proto::etcdserverpb as pb;
use quorate_client::proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use std::ffi::OsString;

/// Reads a key, or the keys in the range [KEY, RANGE_END)
#[derive(clap::Args, Debug)]
pub struct Args {
    /// Key to read, and optionally the exclusive end of a range
    #[arg(value_name = "KEY [RANGE_END]")]
    keys: Vec<OsString>,
    /// Linearizable (l), or serializable (s), which may return stale data
    #[arg(long, default_value = "l")]
    consistency: String,
    /// Sort order: ASCEND or DESCEND
    #[arg(long, default_value = "", hide_default_value = true)]
    order: String,
    /// Sort target: KEY, VERSION, CREATE, MODIFY or VALUE
    #[arg(long, default_value = "", hide_default_value = true)]
    sort_by: String,
    /// Maximum number of keys to return; 0 means no limit
    #[arg(long, default_value = "0", value_parser = crate::cli::int)]
    limit: i64,
    /// Read all keys that start with KEY
    #[arg(long)]
    prefix: bool,
    /// Read all keys greater than or equal to KEY
    #[arg(long)]
    from_key: bool,
    /// Read at this revision; 0 means the latest
    #[arg(long, default_value = "0", value_parser = crate::cli::int)]
    rev: i64,
    /// Return only the keys
    #[arg(long)]
    keys_only: bool,
    /// Return only the number of keys (requires --write-out=fields)
    #[arg(long)]
    count_only: bool,
    /// Print only the values (requires --write-out=simple)
    #[arg(long)]
    print_value_only: bool,
    /// Minimum create revision
    #[arg(long, default_value = "0", value_parser = crate::cli::int)]
    min_create_rev: i64,
    /// Maximum create revision
    #[arg(long, default_value = "0", value_parser = crate::cli::int)]
    max_create_rev: i64,
    /// Minimum modification revision
    #[arg(long, default_value = "0", value_parser = crate::cli::int)]
    min_mod_rev: i64,
    /// Maximum modification revision
    #[arg(long, default_value = "0", value_parser = crate::cli::int)]
    max_mod_rev: i64,
    /// Stream the response in chunks (etcd 3.7 and later)
    #[arg(long)]
    stream: bool,
}

pub async fn run(args: Args, session: &Session) -> Outcome {
    let (stream, value_only) = (args.stream, args.print_value_only);
    let (count_only, format) = (args.count_only, session.printer.format);
    let request = request(args)?;
    if count_only && format != Format::Fields {
        return Err(Failure::bad_args("--count-only is only for `--write-out=fields`"));
    }
    if value_only && format != Format::Simple {
        return Err(Failure::bad_args("print-value-only is only for `--write-out=simple`"));
    }
    let response = if stream && can_stream(&request) {
        read_streamed(session, request).await?
    } else {
        session.client.kv().range(request).await?
    };
    session.printer.print(&Output::Get { response, value_only })
}

/// Builds the request, also for `txn`.
pub fn request(args: Args) -> Outcome<pb::RangeRequest> {
    let mut keys = args.keys.into_iter();
    // Like etcdctl, ignore extra arguments. `del` is stricter.
    let (Some(key), range_end) = (keys.next(), keys.next()) else {
        return Err(Failure::bad_args(
            "get command needs one argument as key and an optional argument as range_end",
        ));
    };
    let kind = RangeKind::from_flags(args.prefix, args.from_key)?;
    if args.keys_only && args.count_only {
        return Err(Failure::bad_args(
            "`--keys-only` and `--count-only` cannot be set at the same time, choose one",
        ));
    }
    let serializable = is_serializable(&args.consistency)?;
    let (key, range_end) = kind.interval(bytes(key), range_end.map(bytes))?;
    let (sort_order, sort_target) = sorting(&args.order, &args.sort_by)?;
    let (min_create_revision, max_create_revision) =
        bounds("Create", args.min_create_rev, args.max_create_rev)?;
    let (min_mod_revision, max_mod_revision) = bounds("Mod", args.min_mod_rev, args.max_mod_rev)?;
    Ok(pb::RangeRequest {
        key,
        range_end,
        limit: args.limit,
        revision: args.rev.max(0),
        sort_order: sort_order as i32,
        sort_target: sort_target as i32,
        serializable,
        keys_only: args.keys_only,
        count_only: args.count_only,
        min_mod_revision,
        max_mod_revision,
        min_create_revision,
        max_create_revision,
    })
}

/// Validates revision bounds. As in etcdctl, zero or less means unbounded.
fn bounds(which: &str, min: i64, max: i64) -> Outcome<(i64, i64)> {
    let (min, max) = (min.max(0), max.max(0));
    if max > 0 && min > max {
        let text = format!("getMin{which}Rev(={min}) > getMax{which}Rev(={max})");
        return Err(Failure::new(exit::BAD_FEATURE, text));
    }
    Ok((min, max))
}

fn is_serializable(consistency: &str) -> Outcome<bool> {
    match consistency {
        "s" => Ok(true),
        "l" => Ok(false),
        other => {
            let text = format!("unknown consistency flag {}", crate::go::quote(other.as_bytes()));
            Err(Failure::new(exit::BAD_FEATURE, text))
        }
    }
}

fn sorting(order: &str, target: &str) -> Outcome<(SortOrder, SortTarget)> {
    let bad = |what: &str, value: &str| {
        Failure::new(exit::BAD_FEATURE, format!("bad sort {what} {value}"))
    };
    let sort_order = match order.to_uppercase().as_str() {
        "ASCEND" => SortOrder::Ascend,
        "DESCEND" => SortOrder::Descend,
        "" => SortOrder::None,
        _ => return Err(bad("order", order)),
    };
    let sort_target = match target.to_uppercase().as_str() {
        "CREATE" => SortTarget::Create,
        "KEY" | "" => SortTarget::Key,
        "MODIFY" => SortTarget::Mod,
        "VALUE" => SortTarget::Value,
        "VERSION" => SortTarget::Version,
        _ => return Err(bad("target", target)),
    };
    // Keys are already in ascending order, and requesting it would make the server sort them.
    match (sort_order, sort_target) {
        (SortOrder::Ascend, SortTarget::Key) => Ok((SortOrder::None, SortTarget::Key)),
        both => Ok(both),
    }
}

/// Requests that the server cannot stream fall back to a plain read, so `--stream` never changes
/// the result.
fn can_stream(request: &pb::RangeRequest) -> bool {
    request.sort_order == SortOrder::None as i32
        && request.sort_target == SortTarget::Key as i32
        && request.min_mod_revision == 0
        && request.max_mod_revision == 0
        && request.min_create_revision == 0
        && request.max_create_revision == 0
}

async fn read_streamed(session: &Session, request: pb::RangeRequest) -> Outcome<pb::RangeResponse> {
    let mut stream = session.client.kv().range_stream(request).await?;
    let mut whole = pb::RangeResponse::default();
    while let Some(piece) = stream.next().await? {
        whole.kvs.extend(piece.kvs);
        whole.header = piece.header.or(whole.header);
        whole.more |= piece.more;
        whole.count = whole.count.max(piece.count);
    }
    Ok(whole)
}
