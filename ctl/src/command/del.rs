//! `del`: deletes a key, a range or a prefix.

use super::key::{RangeKind, bytes};
use crate::connect::Session;
use crate::failure::{Failure, Outcome};
use crate::go::quote;
use crate::print::Output;
use quorate_client::proto::etcdserverpb as pb;
use quorate_context::Ui;
use std::ffi::OsString;
use std::time::Duration;

/// How long the user has to cancel a range deletion, as in etcdctl.
const CANCEL_DELAY: Duration = Duration::from_secs(2);

/// Deletes a key, or the keys in the range [KEY, RANGE_END)
#[derive(clap::Args, Debug)]
pub struct Args {
    /// Key to delete, and optionally the exclusive end of a range
    #[arg(value_name = "KEY [RANGE_END]")]
    keys: Vec<OsString>,
    /// Delete all keys that start with KEY
    #[arg(long)]
    prefix: bool,
    /// Print the deleted key-value pairs
    #[arg(long)]
    prev_kv: bool,
    /// Delete all keys greater than or equal to KEY
    #[arg(long)]
    from_key: bool,
    /// Confirm that RANGE_END is intended, which skips the warning and the 2s delay
    #[arg(long)]
    range: bool,
}

pub async fn run(args: Args, session: &Session) -> Outcome {
    let response = session.client.kv().delete(request(session.ui(), args)?).await?;
    session.printer.print(&Output::Del(response))
}

/// Builds the request, also for `txn`. A user who passes two keys may not mean a range, so without
/// `--range` this prints a warning and pauses.
pub fn request(ui: &Ui, args: Args) -> Outcome<pb::DeleteRangeRequest> {
    let mut keys = args.keys.into_iter();
    let (Some(key), range_end, None) = (keys.next(), keys.next(), keys.next()) else {
        return Err(Failure::bad_args(
            "del command needs one argument as key and an optional argument as range_end",
        ));
    };
    let kind = RangeKind::from_flags(args.prefix, args.from_key)?;
    let (key, range_end) = (bytes(key), range_end.map(bytes));
    let to_warn = range_end.as_ref().filter(|_| !args.range).map(|end| (quote(&key), quote(end)));
    let (key, range_end) = kind.interval(key, range_end)?;
    if let Some((first, end)) = to_warn {
        ui.note(format!(
            "Warning: Keys between {first} and {end} will be deleted. Please interrupt the command within next 2 seconds to \
             cancel. You can provide `--range` flag to avoid the delay."
        ));
        std::thread::sleep(CANCEL_DELAY);
    }
    Ok(pb::DeleteRangeRequest { key, range_end, prev_kv: args.prev_kv })
}
