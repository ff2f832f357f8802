//! `compaction`: discards old revisions.

use super::key::text;
use crate::connect::Session;
use crate::failure::{Failure, Outcome, exit};
use crate::print::Output;
use quorate_client::proto::etcdserverpb::CompactionRequest;
use std::ffi::OsString;

/// Discards the history of all keys before a revision
#[derive(clap::Args, Debug)]
pub struct Args {
    /// Revision to compact to; it remains readable
    #[arg(value_name = "REVISION")]
    revision: Vec<OsString>,
    /// Wait until the old revisions are removed from disk
    #[arg(long)]
    physical: bool,
}

pub async fn run(args: Args, session: &Session) -> Outcome {
    let [revision] = args.revision.as_slice() else {
        return Err(Failure::bad_args("compaction command needs 1 argument"));
    };
    let revision = crate::go::parse_int(&text(revision), 10)
        .map_err(|cause| Failure::new(exit::ERROR, cause))?;
    let request = CompactionRequest { revision, physical: args.physical };
    // No timeout: a physical compaction takes time proportional to the history.
    let client =
        if args.physical { session.client.with_timeout(None) } else { session.client.clone() };
    client.kv().compact(request).await?;
    session.printer.print(&Output::Plain {
        lines: vec![format!("compacted revision {revision}")],
        fields: vec![("compactedRevision", revision.into()), ("physical", args.physical.into())],
    })
}
