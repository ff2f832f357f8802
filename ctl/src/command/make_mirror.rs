//! `make-mirror`: copy the keys of one cluster to another and keep the copy up to date.

use super::key::{RangeKind, text};
use crate::connect::{Session, connect, user_password};
use crate::failure::{Failure, Outcome};
use bytes::Bytes;
use quorate_advice::progress::Amount;
use quorate_client::proto::etcdserverpb as pb;
use quorate_client::proto::etcdserverpb::request_op::Request;
use quorate_client::proto::mvccpb::{Event, event::EventType};
use quorate_client::{Client, Config, Tls, WatchOptions};
use quorate_context::Ui;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::Instant;

/// Page size of the initial copy.
const PAGE_KEYS: i64 = 1000;

/// TTL of the lease that detects whether source and destination are the same cluster.
const PROBE_LEASE_TTL: i64 = 30;

/// How often the number of copied changes is printed.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

/// Copies keys to another cluster, then replicates changes until interrupted
#[derive(clap::Args, Debug)]
pub struct Args {
    /// Client endpoint of the destination cluster
    #[arg(value_name = "DESTINATION")]
    destination: Vec<OsString>,
    /// Mirror only keys with this prefix
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: String,
    /// Skip the initial copy and replicate the changes from this revision on
    #[arg(long, default_value = "0", value_parser = crate::cli::int)]
    rev: i64,
    /// Maximum number of changes per transaction
    #[arg(long, default_value = "128", value_parser = crate::cli::unsigned)]
    max_txn_ops: u64,
    /// Replace --prefix with this prefix at the destination
    #[arg(long, default_value = "", hide_default_value = true)]
    dest_prefix: String,
    /// Strip --prefix at the destination
    #[arg(long)]
    no_dest_prefix: bool,
    /// Client certificate for the destination (PEM)
    #[arg(long, value_name = "FILE")]
    dest_cert: Option<PathBuf>,
    /// Private key for --dest-cert (PEM)
    #[arg(long, value_name = "FILE")]
    dest_key: Option<PathBuf>,
    /// CA bundle for verifying the destination's certificates (PEM)
    #[arg(long, value_name = "FILE")]
    dest_cacert: Option<PathBuf>,
    /// Connect to the destination without TLS
    #[arg(long, default_value = "true", action = clap::ArgAction::Set)]
    dest_insecure_transport: bool,
    /// User at the destination, NAME or NAME:PASSWORD
    #[arg(long, default_value = "", hide_default_value = true)]
    dest_user: String,
    /// Password for --dest-user. Prefer the prompt: other users of this host can see arguments
    #[arg(long, default_value = "", hide_default_value = true)]
    dest_password: String,
}

pub async fn run(args: Args, session: &Session) -> Outcome {
    let [destination] = args.destination.as_slice() else {
        return Err(Failure::bad_args("make-mirror takes one destination argument"));
    };
    if !args.dest_prefix.is_empty() && args.no_dest_prefix {
        return Err(Failure::bad_args(
            "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one",
        ));
    }
    let wants_tls = args.dest_cacert.is_some() || args.dest_cert.is_some();
    let tls = (wants_tls || !args.dest_insecure_transport).then(|| Tls {
        ca: args.dest_cacert.clone(),
        cert: args.dest_cert.clone(),
        key: args.dest_key.clone(),
        ..Tls::default()
    });
    let config = Config {
        endpoints: vec![text(destination)],
        tls,
        credentials: user_password(session.ui(), &args.dest_user, &args.dest_password)?,
        ..session.client.config().clone()
    };
    let renaming = Renaming::new(&args);
    let target = connect(config).await?;
    let mirror = Mirror { source: session.client.clone(), target, renaming };
    if mirror.would_loop().await? {
        return Err(Failure::bad_args(
            "the destination is the source cluster, so mirrored keys would be copied in an endless \
             loop; use another cluster, or a --dest-prefix outside --prefix",
        ));
    }
    mirror
        .run(session.ui(), args.rev, usize::try_from(args.max_txn_ops).unwrap_or(usize::MAX))
        .await
}

/// Maps source keys to destination keys.
struct Renaming {
    from: Bytes,
    to: Bytes,
}

impl Renaming {
    fn new(args: &Args) -> Renaming {
        let to = if args.dest_prefix.is_empty() && !args.no_dest_prefix {
            &args.prefix
        } else {
            &args.dest_prefix
        };
        Renaming { from: args.prefix.clone().into(), to: to.clone().into() }
    }

    fn apply(&self, key: &[u8]) -> Bytes {
        let rest = key.strip_prefix(&self.from[..]).unwrap_or(key);
        [&self.to[..], rest].concat().into()
    }
}

struct Mirror {
    source: Client,
    target: Client,
    renaming: Renaming,
}

impl Mirror {
    /// Whether mirrored writes would be mirrored again. Cluster IDs cannot answer this, because
    /// clusters with default names share an ID. Instead, grant a lease at the destination and look
    /// for it at the source.
    async fn would_loop(&self) -> Outcome<bool> {
        if !self.renaming.to.starts_with(&self.renaming.from) {
            return Ok(false);
        }
        let granted = self.target.lease().grant(PROBE_LEASE_TTL, 0).await?;
        let found = self.source.lease().time_to_live(granted.id, false).await?;
        self.target.lease().revoke(granted.id).await?;
        Ok(found.ttl >= 0)
    }

    async fn run(&self, ui: &Ui, revision: i64, max_txn_ops: usize) -> Outcome {
        let mut copied = 0;
        // Revision 1 is the empty cluster. Like etcdctl, copy the keys instead of replaying their whole history.
        let start_revision =
            if revision > 1 { revision } else { self.copy_existing(ui, &mut copied).await? + 1 };
        let (key, range_end) = self.key_range()?;
        let options = WatchOptions { key, range_end, start_revision, ..Default::default() };
        let mut watcher = self.source.watch().start(options);
        let mut next_report = Instant::now() + REPORT_INTERVAL;
        loop {
            let message = tokio::select! {
                message = watcher.next() => message,
                () = tokio::time::sleep_until(next_report) => {
                    ui.print(copied.to_string());
                    next_report += REPORT_INTERVAL;
                    continue;
                }
            };
            let Some(message) = message else { return Ok(()) };
            self.write_events(message?.events, max_txn_ops, &mut copied).await?;
        }
    }

    fn key_range(&self) -> Outcome<(Bytes, Bytes)> {
        RangeKind::Prefix.interval(self.renaming.from.clone(), None)
    }

    /// Copies the existing keys at a single revision, and returns that revision.
    async fn copy_existing(&self, ui: &Ui, copied: &mut u64) -> Outcome<i64> {
        let (mut key, range_end) = self.key_range()?;
        let (mut revision, mut total) = (0, 0);
        let progress = ui.progress("copying", Amount::Keys(0));
        loop {
            let request = pb::RangeRequest {
                key: key.clone(),
                range_end: range_end.clone(),
                limit: PAGE_KEYS,
                revision,
                ..Default::default()
            };
            let page = self.source.kv().range(request).await?;
            if revision == 0 {
                revision = page.header.unwrap_or_default().revision;
                total = u64::try_from(page.count).unwrap_or_default();
            }
            if let Some(last) = page.kvs.last() {
                // The smallest key after the last.
                key = [&last.key[..], b"\0"].concat().into();
            }
            for kv in page.kvs {
                let key = self.renaming.apply(&kv.key);
                let put = pb::PutRequest { key, value: kv.value, ..Default::default() };
                self.target.kv().put(put).await?;
                *copied += 1;
                progress.set(*copied, total);
            }
            if !page.more {
                return Ok(revision);
            }
        }
    }

    /// Writes changes in order, one transaction per revision unless that exceeds `max_txn_ops`.
    async fn write_events(
        &self,
        events: Vec<Event>,
        max_txn_ops: usize,
        copied: &mut u64,
    ) -> Outcome {
        let mut batch: Vec<pb::RequestOp> = Vec::new();
        let mut batch_revision = 0;
        for event in events {
            let Some(kv) = event.kv else { continue };
            let ends_batch = kv.mod_revision != batch_revision || batch.len() >= max_txn_ops.max(1);
            if ends_batch && !batch.is_empty() {
                self.commit(&mut batch, copied).await?;
            }
            batch_revision = kv.mod_revision;
            let key = self.renaming.apply(&kv.key);
            let request = if event.r#type == EventType::Delete as i32 {
                let delete = pb::DeleteRangeRequest { key, ..Default::default() };
                Request::RequestDeleteRange(delete)
            } else {
                let put = pb::PutRequest { key, value: kv.value, ..Default::default() };
                Request::RequestPut(put)
            };
            batch.push(pb::RequestOp { request: Some(request) });
        }
        if batch.is_empty() { Ok(()) } else { self.commit(&mut batch, copied).await }
    }

    async fn commit(&self, batch: &mut Vec<pb::RequestOp>, copied: &mut u64) -> Outcome {
        let success = std::mem::take(batch);
        *copied += success.len() as u64;
        self.target.kv().txn(pb::TxnRequest { success, ..Default::default() }).await?;
        Ok(())
    }
}
