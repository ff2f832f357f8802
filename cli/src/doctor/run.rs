//! The arguments of `doctor`, and its steps: observe, compare hashes, evaluate, print.

use super::diagnosis::Diagnosis;
use super::other_hosts::{self, Reply, Request};
use super::session::{Format, Session, UNKNOWN};
use super::{bundle, text, upgrade};
use quorate_cluster::audit::{
    AuditOptions, Auditor, BackupSource, Comparison, Dated, FullComparison, Gap, HASH_TIMEOUT,
    Hashing, HostScope, KeyReads, examine_host_alone, measure_keys,
};
use quorate_cluster::findings::Thresholds;
use quorate_context::connection::{ConnectionFlags, Secret, unknown_etcdctl_variables};
use quorate_context::{Context, Error, Result, Ui};
use quorate_observe::{ClusterSnapshot, Collector, CollectorOptions, ONCE_INTERVAL};
use std::path::PathBuf;
use std::time::Duration;

const EXAMPLES: &str = "\
Examples:
  quorate doctor
  quorate doctor --ssh
  quorate doctor --upgrade-to 3.6
  quorate doctor --endpoints https://10.0.0.1:2379 --cacert ca.pem --bundle support.tar.gz";

/// Audits the cluster and prints each problem with its evidence and a fix
///
/// Checks data consistency, certificates, quorum, space, disks, the network, settings, access and backups. On a member's
/// host, it also examines that member's settings, files and log. It changes nothing.
///
/// An etcd member pauses while it hashes its data. With more than 64 MiB in use, doctor therefore compares
/// the hashes that etcd stored at its last compaction. Without those, it reads all keys from each voter.
///
/// Exit codes: 0 healthy, 1 warning, 2 critical, 3 unknown. Checks that could not run are listed, and do not affect the
/// exit code. Use -w json for scripts.
#[derive(clap::Args, Clone, Debug, Default)]
#[command(after_help = EXAMPLES, args_override_self = true)]
pub struct Args {
    /// Also list the members, the details of notes, and every check
    #[arg(short, long)]
    verbose: bool,
    /// Output format
    #[arg(
        short,
        long,
        visible_alias = "output",
        value_enum,
        default_value_t,
        value_name = "FORMAT"
    )]
    write_out: Format,
    /// Also examine the other members' hosts, over ssh. Name hosts, comma-separated, to add them or to choose the user
    #[arg(long, value_name = "[USER@]HOST", num_args = 0..=1, default_missing_value = "", conflicts_with = "upgrade_to")]
    ssh: Vec<String>,
    /// The config file for ssh
    #[arg(long, value_name = "FILE", requires = "ssh", hide_short_help = true)]
    ssh_config: Option<PathBuf>,
    /// Also write a support archive (.tar.gz) to this new file. It contains no keys, values or secrets
    #[arg(long, value_name = "FILE")]
    bundle: Option<PathBuf>,
    /// Check an upgrade to 3.5, 3.6, 3.7, 3.8 or quorate, and print what to do first. Run it on each member's host
    #[arg(long, value_name = "RELEASE", value_parser = upgrade::Target::parse, conflicts_with = "bundle")]
    upgrade_to: Option<upgrade::Target>,
    /// The backup agent's status file or metrics URL [default: the agent on this host]
    #[arg(long, value_name = "FILE|URL")]
    pub backup_status: Option<String>,
    /// Do not hash the members' data
    #[arg(long)]
    skip_hashes: bool,
    /// Hash the current data at any size. Each etcd member pauses in turn, possibly for many seconds
    #[arg(long, conflicts_with = "skip_hashes")]
    force_hashes: bool,
    /// If a member takes longer to hash, the remaining members are not hashed [default: 3s]
    #[arg(long, value_name = "DURATION", value_parser = quorate_input::duration)]
    hash_timeout: Option<Duration>,
    /// The members' --heartbeat-interval in milliseconds, used as a latency threshold [default: this host's, or 100]
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(u64).range(1..=50_000))]
    heartbeat_interval: Option<u64>,
    /// The members' --election-timeout in milliseconds, used as a latency threshold [default: this host's, or 1000]
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(u64).range(1..=50_000))]
    election_timeout: Option<u64>,
    /// Another host's `doctor` waits for the result, within a time limit.
    #[arg(skip)]
    is_for_other_host: bool,
}

/// Returns the verdict's exit code.
pub async fn run(args: &Args, context: &Context) -> Result<u8> {
    for variable in unknown_etcdctl_variables() {
        context.ui.warn(format!("{variable} is not a known setting"));
    }
    diagnose(args, context).await
}

/// The other side of `--ssh`.
pub async fn view(request: Request, context: &Context) -> Reply {
    let args =
        Args { skip_hashes: !request.compares_data, is_for_other_host: true, ..Args::default() };
    let mut login = ConnectionFlags::default();
    login.etcdctl.user = Some(Secret(request.user));
    login.etcdctl.password = Some(Secret(request.password));
    let context = &Context { connection: context.connection.with_flags(login), ..context.clone() };
    let session = Session::open(context).await.ok().and_then(Result::ok);
    let view =
        look(&args, context, session.as_ref(), &Thresholds::default(), HostScope::WholeHost).await;
    Reply { view: Box::new(view), program: context.place.program.clone() }
}

/// The cluster and this host. A member that is down may be the very reason why there is no endpoint or certificate to use.
async fn look(
    args: &Args,
    context: &Context,
    session: Option<&Session>,
    thresholds: &Thresholds,
    scope: HostScope,
) -> ClusterSnapshot {
    match session {
        Some(session) => observe(args, session, thresholds, scope).await,
        None => examine_host_alone(scope, &context.place).await,
    }
}

async fn with_other_hosts(
    ui: &Ui,
    args: &Args,
    own: ClusterSnapshot,
    session: Option<&Session>,
) -> Result<ClusterSnapshot> {
    let mut request = Request {
        compares_data: own.members.is_empty() && !args.skip_hashes,
        ..Request::default()
    };
    if let Some(quorate_client::Credentials::Password { user, password }) =
        session.and_then(|it| it.client.config().credentials.clone())
    {
        request = Request { user, password, ..request };
    }
    other_hosts::examine(ui, own, &args.ssh, args.ssh_config.clone(), &request).await
}

async fn diagnose(args: &Args, context: &Context) -> Result<u8> {
    let ui = &context.ui;
    let bundle = args.bundle.as_deref().map(bundle::Bundle::prepare).transpose()?;
    let [heartbeat, election] =
        [args.heartbeat_interval, args.election_timeout].map(|ms| ms.map(Duration::from_millis));
    let thresholds = Thresholds::for_timeouts(heartbeat, election);
    let scope = match &context.connection {
        connection if connection.flags().is_local() => HostScope::Local,
        connection if connection.is_named() => HostScope::Cluster,
        _ => HostScope::WholeHost,
    };
    let session = Box::pin(Session::open(context)).await?;
    let mut cluster =
        Box::pin(look(args, context, session.as_ref().ok(), &thresholds, scope)).await;
    if !args.ssh.is_empty() {
        cluster = Box::pin(with_other_hosts(ui, args, cluster, session.as_ref().ok())).await?;
    }
    let diagnosis = Diagnosis::of(&cluster, &thresholds);
    // Without a member list, the usual report says why the cluster cannot be checked.
    if let (Some(target), Ok(session)) =
        (args.upgrade_to.filter(|_| !cluster.members.is_empty()), &session)
    {
        return upgrade::run(target, diagnosis, session, args.write_out).await;
    }
    let config = match session {
        Ok(session) => session.client.config().clone(),
        Err(failure) if diagnosis.report.findings.is_empty() && cluster.members.is_empty() => {
            return Err(failure);
        }
        Err(failure) => {
            ui.note(failure.message);
            quorate_client::Config::default()
        }
    };
    ui.print(match args.write_out {
        Format::Json => serde_json::to_string(&diagnosis)
            .map_err(|error| Error::new(UNKNOWN, format!("cannot encode the report: {error}")))?,
        Format::Simple => text::for_terminal(&diagnosis, args.verbose, ui),
    });
    if let Some(bundle) = bundle {
        let path = bundle.write(&cluster, &thresholds, &config, scope).await?;
        ui.note(format!("Wrote the support archive {}", path.display()));
    }
    Ok(diagnosis.exit_code)
}

/// Collects the cluster snapshot. Hashing and reading keys come last, because they would distort the latencies and
/// could be mistaken for a stall.
async fn observe(
    args: &Args,
    session: &Session,
    thresholds: &Thresholds,
    host: HostScope,
) -> ClusterSnapshot {
    let polling = CollectorOptions {
        config: session.client.config().clone(),
        interval: ONCE_INTERVAL,
        timeout: session.timeout,
        metrics_urls: session.metrics_urls.clone(),
        place: session.context.place.clone(),
    };
    let audit = AuditOptions {
        hashing: Hashing::Never,
        key_reads: KeyReads::Never,
        backup: args.backup_status.as_deref().map(BackupSource::named),
        state_dir: None,
        host,
    };
    let auditor = Auditor::start(polling, &audit);
    let collector = auditor.collector();
    let mut cluster = ClusterSnapshot::clone(&*auditor.examine_with_links().await);
    session.context.ui.show_library_progress();
    // Of the hosts that `--ssh` examines, only those whose view may give the verdict are asked to read data.
    if !(args.is_for_other_host && args.skip_hashes) {
        cluster.audit.key_usage = Box::pin(measure_keys(&session.client, &cluster)).await;
    }
    let result = compare_data(args, session, collector, &cluster, thresholds).await;
    cluster.audit.data = Some(Dated { at: cluster.at, result });
    cluster
}

/// Compares the members' hashes. If that is not done, the result holds a `Gap`: why the data was
/// not checked, and what to do about it.
async fn compare_data(
    args: &Args,
    session: &Session,
    collector: &Collector,
    cluster: &ClusterSnapshot,
    thresholds: &Thresholds,
) -> Comparison {
    if args.skip_hashes {
        return Gap::new("hashes were not compared", "Run again without --skip-hashes.").into();
    }
    let state_dir = quorate_files::user_state_dir();
    let comparison = FullComparison {
        client: &session.client,
        snapshots: &collector.snapshots(),
        thresholds,
        is_forced: args.force_hashes,
        may_take_long: !args.is_for_other_host,
        limit: args.hash_timeout.unwrap_or(HASH_TIMEOUT),
        state_dir: state_dir.as_deref(),
    };
    Box::pin(comparison.run(cluster)).await
}
