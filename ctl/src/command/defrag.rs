//! `defrag`: reclaims disk space, one member at a time. The offline form is in `data_dir`.

use super::data_dir::DefragArgs;
use super::guard::{self, Guard};
use crate::connect::Session;
use crate::failure::{Failure, Outcome, error_text, exit};
use crate::go::format_duration;
use crate::print::Output;
use quorate_cluster::plan::{self, MinGain};
use std::time::Instant;

/// Defragments the members at --endpoints to reclaim disk space, one at a time
///
/// An etcd member blocks requests while it is defragmented. A Quorate member keeps serving.
#[derive(clap::Args, Debug)]
#[command(mut_arg("dry_run", |flag| flag.conflicts_with("data_dir")))]
pub struct Args {
    #[command(flatten)]
    pub offline: DefragArgs,
    /// Defragment all members of the cluster
    #[arg(long)]
    cluster: bool,
    #[command(flatten)]
    guard: Guard,
    /// With --guarded, skip members with less free space, in percent of the database [default with --min-mib: 40]
    #[arg(long, value_name = "PERCENT", value_parser = MinGain::parse_percent, conflicts_with = "data_dir")]
    min_percent: Option<u8>,
    /// With --guarded, skip members with less free space, in MiB [default with --min-percent: 50]
    #[arg(long, value_name = "MIB", conflicts_with = "data_dir")]
    min_mib: Option<u32>,
}

impl Args {
    fn min_gain(&self) -> Option<MinGain> {
        (self.min_percent.is_some() || self.min_mib.is_some()).then(|| MinGain {
            percent: self.min_percent.unwrap_or(MinGain::DEFAULT.percent),
            mib: self.min_mib.unwrap_or(MinGain::DEFAULT.mib),
        })
    }
}

/// Continues with the next member after a failure, which is reported in the exit code.
pub async fn run(args: Args, session: &Session) -> Outcome {
    if args.guard.is_enabled() {
        return guarded(&args, session).await;
    }
    if args.min_gain().is_some() {
        return Err(Failure::bad_args("--min-percent and --min-mib need --guarded or --dry-run"));
    }
    let mut outcome = Ok(());
    let mut reports = Vec::new();
    for endpoint in super::endpoint::endpoints(args.cluster, session).await? {
        let start = Instant::now();
        let result = async { session.client.at(&endpoint)?.maintenance().defragment().await };
        let result = result.await;
        let took = format_duration(start.elapsed());
        let mut fields = serde_json::json!({ "endpoint": endpoint, "took": took });
        match result {
            Ok(_) => {
                let text = format!("Finished defragmenting etcd member[{endpoint}]. took {took}");
                session.printer.print_text(text);
            }
            Err(error) => {
                let text = error_text(&error);
                session.ui().note(format!(
                    "Failed to defragment etcd member[{endpoint}]. took {took}. ({text})"
                ));
                fields["error"] = text.into();
                outcome = Err(Failure::silent(exit::ERROR));
            }
        }
        reports.push(fields);
    }
    let fields = vec![("defragmented", serde_json::Value::from(reports))];
    session.printer.print(&Output::Plain { lines: Vec::new(), fields })?;
    outcome
}

/// Defragments the followers first and the leader last. An etcd leader transfers leadership before it is defragmented.
/// Stops if the cluster becomes unhealthy.
async fn guarded(args: &Args, session: &Session) -> Outcome {
    let endpoints = session.endpoints();
    let chosen = (!args.cluster).then_some(endpoints.as_slice());
    let mut why_empty = None;
    let confirmed = args.guard.confirm(session, |cluster| {
        let plan = plan::defragment(cluster, chosen, args.min_gain());
        why_empty = plan.steps.is_empty().then(|| plan.title.clone());
        plan
    });
    let Some(confirmed) = confirmed.await? else { return Ok(()) };
    if let Some(reason) = why_empty {
        session.printer.print_text(format!("Nothing to do: {reason}"));
    }
    guard::run_steps(confirmed, session).await
}
