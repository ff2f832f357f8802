//! Looks up the last backup in the backup agent's status file, in its metrics, or in the store.

use std::path::{Path, PathBuf};
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use quorate_advice::{Place, Step};
use quorate_client::{Config, http_get};
use quorate_host::installation::AgentPod;

use super::{BackupStatus, Gap, GapKind};
use crate::backups::BackupStore;
use quorate_advice::text::printable;
use quorate_observe::agent_json::{Checked, StatusSummary, Stored, cluster_of};
use quorate_observe::{ClusterId, without_user};

/// Generous, because the store may be remote.
const STORE_TIMEOUT: Duration = Duration::from_secs(30);

const METRICS_TIMEOUT: Duration = Duration::from_secs(3);

/// Where the packaged systemd unit writes the status, and the variable that overrides it.
const STATUS_FILE: &str = "/run/quorate-backup-agent/status.json";
const STATUS_FILE_VARIABLE: &str = "QUORATE_BACKUP_STATUS_FILE";

/// Set in the agent's pod.
const METRICS_ADDRESS_VARIABLE: &str = "QUORATE_BACKUP_METRICS_ADDRESS";

/// Set in the pods of the Helm chart.
const CHART_URL_VARIABLE: &str = "QUORATE_KUBECTL_BACKUP_URL";

/// A running agent rewrites its status file every 10 s.
const STATUS_STALE_AFTER: SignedDuration = SignedDuration::from_mins(2);

const PASS_BACKUP_STATUS: &str = "Pass the status file or metrics URL of this cluster's backup agent: \
    --backup-status for `doctor`, or backup-status in a dashboard profile.";

/// Where to get the time of the last backup.
#[derive(Debug, Clone)]
pub enum BackupSource {
    /// The file of the agent's `--status-file`.
    File(PathBuf),
    /// The URL of the agent's `--metrics-address`.
    Page(String),
    Store(BackupStore),
}

impl BackupSource {
    /// `status` is the value of `--backup-status`, or of a profile's `backup-status`.
    pub fn named(status: &str) -> Self {
        if status.contains("://") {
            Self::Page(status.to_owned())
        } else {
            Self::File(status.into())
        }
    }

    /// Returns the status, and the ID of the backed-up cluster if the source reveals it.
    async fn read(
        &self,
        cluster: Option<ClusterId>,
    ) -> Result<(BackupStatus, Option<ClusterId>), String> {
        match self {
            Self::File(path) => {
                let text = tokio::fs::read_to_string(path).await;
                let text = text.map_err(|error| error.to_string())?;
                parse_status(self.label(), &text, Timestamp::now())
            }
            Self::Page(url) => {
                let page = http_get(&Config::default(), url, "/metrics", METRICS_TIMEOUT).await;
                let page = page.map_err(|error| error.message())?;
                let mut status = parse_metrics(self.label(), &page.text())?;
                add_reasons(&mut status, url).await;
                Ok((status, None))
            }
            Self::Store(store) => {
                Ok((check(self.label(), store, cluster, STORE_TIMEOUT).await?, None))
            }
        }
    }

    fn label(&self) -> String {
        match self {
            Self::File(path) => path.display().to_string(),
            Self::Page(url) => without_user(url),
            Self::Store(_) => "the backup store".into(),
        }
    }
}

/// Reads the backup status from `source` or, if none is given, from the agent on this host.
pub(super) async fn look_up(
    source: Option<&BackupSource>,
    cluster: Option<ClusterId>,
    place: &Place,
) -> Result<BackupStatus, Gap> {
    let source = source.cloned().or_else(|| local_agent(place));
    let source = source.ok_or_else(|| {
        Gap::new("no backup agent on this host", PASS_BACKUP_STATUS)
            .with_kind(GapKind::NotApplicable)
    })?;
    let read = source.read(cluster).await;
    let read =
        read.or_else(|cause| failing_pod(&source, place).map(|status| (status, None)).ok_or(cause));
    let (status, backed_up_cluster) = read.map_err(|cause| {
        let cause = printable(cause.as_bytes());
        let mut remedy = "Check that the backup agent is running.".to_owned();
        if let BackupSource::File(_) = source {
            remedy += " Only root can read the packaged agent's status file.";
        } else if place.workload().is_some()
            && let Some(command) = Step::ExplainBackups.line(place)
        {
            remedy += &format!(" `{command}` shows why.");
        }
        Gap::new(format!("cannot read the backup status from {}: {cause}", source.label()), remedy)
    })?;
    // An agent with the endpoints of both clusters may follow either.
    if status
        .two_clusters
        .as_ref()
        .zip(cluster)
        .is_some_and(|(two, id)| two.includes(&id.to_string()))
    {
        return Ok(status);
    }
    match backed_up_cluster.filter(|other| cluster.is_some_and(|ours| ours != *other)) {
        Some(other) => {
            let reason = format!("{} is about another cluster, {other}", status.source);
            Err(Gap::new(reason, PASS_BACKUP_STATUS))
        }
        None => Ok(status),
    }
}

/// Reads the problem and the warning from `/health`, because metrics cannot carry text.
async fn add_reasons(status: &mut BackupStatus, url: &str) {
    let base = url.trim_end_matches('/').trim_end_matches("/metrics");
    let Ok(page) = http_get(&Config::default(), base, "/health", METRICS_TIMEOUT).await else {
        return;
    };
    let health: serde_json::Value = serde_json::from_slice(&page.body).unwrap_or_default();
    let text = |field: &str| {
        let text = health[field].as_str().filter(|text| !text.is_empty())?;
        Some(printable(text.as_bytes()))
    };
    status.problem = text("reason");
    status.warning = text("warning");
    status.members_without_agent =
        serde_json::from_value(health["members_without_agent"].clone()).unwrap_or_default();
}

fn failing_pod(source: &BackupSource, place: &Place) -> Option<BackupStatus> {
    let reason = place.workload()?.backup_failure.as_ref()?;
    Some(BackupStatus {
        source: source.label(),
        is_agent_healthy: Some(false),
        problem: Some(format!("the agent's pod cannot run: {}", printable(reason.as_bytes()))),
        ..BackupStatus::default()
    })
}

fn local_agent(place: &Place) -> Option<BackupSource> {
    let found = place.workload().and_then(|workload| workload.backup_url.clone());
    if let Some(url) = found.or_else(|| std::env::var(CHART_URL_VARIABLE).ok()) {
        return Some(BackupSource::Page(url));
    }
    let named = std::env::var_os(STATUS_FILE_VARIABLE).filter(|path| !path.is_empty());
    // If this user may not read the agent's directory, report the agent as unreadable, not as absent.
    let is_packaged = || !matches!(Path::new(STATUS_FILE).try_exists(), Ok(false));
    let path = named.map(PathBuf::from).or_else(|| is_packaged().then(|| STATUS_FILE.into()));
    let own_page = || metrics_page(&std::env::var(METRICS_ADDRESS_VARIABLE).ok()?);
    path.map(BackupSource::File).or_else(own_page).or_else(agent_in_pod)
}

/// The DaemonSet's pod on this node. The manifests of earlier releases have no status file.
fn agent_in_pod() -> Option<BackupSource> {
    let pod = AgentPod::find()?;
    match pod.variables.get(STATUS_FILE_VARIABLE) {
        Some(file) => Some(BackupSource::File(pod.root.join(file.trim_start_matches('/')))),
        None => metrics_page(pod.variables.get(METRICS_ADDRESS_VARIABLE)?),
    }
}

fn metrics_page(address: &str) -> Option<BackupSource> {
    let address = address.trim().parse::<std::net::SocketAddr>().ok()?;
    Some(BackupSource::Page(format!("http://{address}")))
}

/// Parses the status file, and returns the ID of the backed-up cluster too. A stale file means that the agent has
/// stopped.
fn parse_status(
    source: String,
    text: &str,
    now: Timestamp,
) -> Result<(BackupStatus, Option<ClusterId>), String> {
    let status: StatusSummary = serde_json::from_str(text).map_err(|error| error.to_string())?;
    // A backup's ID is its time, its revision and a random part.
    let backed_up = status.last_backup_id.and_then(|id| id.split('-').nth(1)?.parse().ok());
    let stored = newest_stored([
        (backed_up, status.last_success_at),
        (status.recorded_revision, status.recorded_at),
    ]);
    let stopped_at = status.updated_at.filter(|at| now.duration_since(*at) > STATUS_STALE_AFTER);
    let problem = match stopped_at {
        Some(at) => Some(format!("the agent has not updated its status since {at:.0}")),
        None => status.problem.map(|problem| printable(problem.as_bytes())),
    };
    let cluster = status.timeline.as_deref().and_then(cluster_of);
    let (last_success, is_agent_healthy) = (status.last_success_at, Some(problem.is_none()));
    let is_agent_starting = status.starting && stopped_at.is_none();
    let two_clusters = if stopped_at.is_none() { status.two_clusters } else { None };
    let status = BackupStatus {
        source,
        last_success,
        stored,
        is_agent_healthy,
        problem,
        warning: status.warning.map(|warning| printable(warning.as_bytes())),
        is_agent_starting,
        two_clusters,
        has_key_loss: status.key_loss.is_some() && stopped_at.is_none(),
        members_without_agent: status.members_without_agent,
    };
    Ok((status, cluster))
}

/// Takes the revision and the time of the last backup, and those of the deltas.
fn newest_stored(both: [(Option<i64>, Option<Timestamp>); 2]) -> Option<Stored> {
    let known = both.into_iter().filter_map(|(revision, at)| revision.zip(at));
    known.max().map(|(revision, complete_at)| Stored { revision, complete_at })
}

/// Parses the agent's `/metrics` page.
fn parse_metrics(source: String, text: &str) -> Result<BackupStatus, String> {
    const PREFIX: &str = "quorate_backup_";
    let mut samples = text.lines().filter_map(|line| line.strip_prefix(PREFIX));
    let value = |name: &str| -> Option<f64> {
        let line = samples.clone().find(|line| line.split([' ', '{']).next() == Some(name))?;
        line.split_whitespace().last()?.parse().ok()
    };
    let time = |name: &str| Timestamp::from_second(value(name)? as i64).ok();
    let revision = |name: &str| value(name).map(|revision| revision as i64);
    let last_success = time("last_success_timestamp_seconds");
    let stored = newest_stored([
        (revision("last_revision"), last_success),
        (revision("recorded_revision"), time("recorded_timestamp_seconds")),
    ]);
    let is_agent_healthy = value("healthy").map(|flag| flag > 0.0);
    let is_agent_starting = value("starting").is_some_and(|flag| flag > 0.0);
    let has_key_loss = value("key_loss").is_some_and(|flag| flag > 0.0);
    samples.next().ok_or("the page has no metrics of the backup agent")?;
    Ok(BackupStatus {
        source,
        last_success,
        stored,
        is_agent_healthy,
        is_agent_starting,
        has_key_loss,
        ..BackupStatus::default()
    })
}

async fn check(
    source: String,
    store: &BackupStore,
    cluster: Option<ClusterId>,
    timeout: Duration,
) -> Result<BackupStatus, String> {
    let no_backup = BackupStatus { source, ..BackupStatus::default() };
    // A check keeps retrying a store that is down for longer than this, and then fails.
    let Ok(checked) = tokio::time::timeout(timeout, store.check(cluster)).await else {
        let problem = format!("the store could not be read within {} s", timeout.as_secs());
        return Ok(BackupStatus {
            is_agent_healthy: Some(false),
            problem: Some(problem),
            ..no_backup
        });
    };
    let checked = checked.map_err(|error| error.to_string().replace('\n', " "))?;
    let Some(Checked { age_seconds, stored, problem, warning, two_clusters, .. }) = checked else {
        return Ok(no_backup);
    };
    let taken_at = |seconds| Timestamp::now().checked_sub(SignedDuration::from_secs(seconds));
    Ok(BackupStatus {
        last_success: age_seconds.map(taken_at).transpose().map_err(|error| error.to_string())?,
        stored,
        // A store without problems does not prove that an agent is running.
        is_agent_healthy: problem.as_ref().map(|_| false),
        problem: problem.map(|problem| printable(problem.as_bytes())),
        warning: warning.map(|warning| printable(warning.as_bytes())),
        two_clusters,
        ..no_backup
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_check_that_hangs_is_a_problem() {
        let store = BackupStore::of_script("exec sleep 60");
        let status = check(String::new(), &store, None, Duration::from_millis(50)).await.unwrap();
        assert_eq!(status.is_agent_healthy, Some(false));
        assert!(status.problem.unwrap().contains("could not be read"));
    }

    #[test]
    fn a_status_is_a_file_or_a_page() {
        let file = BackupSource::named("/run/a.json");
        assert!(matches!(file, BackupSource::File(path) if path == Path::new("/run/a.json")));
        let page = BackupSource::named("http://a:9379");
        assert!(matches!(page, BackupSource::Page(url) if url == "http://a:9379"));
    }

    #[test]
    fn status_file_is_parsed() {
        let at = Timestamp::from_second(1_780_272_000).unwrap();
        let text = r#"{"last_success_at":"2026-06-01T00:00:00Z","updated_at":"2026-06-01T00:00:00Z","timeline":"ff.2"}"#;
        let (status, cluster) = parse_status(String::new(), text, at).unwrap();
        assert_eq!((status.last_success, status.is_agent_healthy), (Some(at), Some(true)));
        assert_eq!(cluster, Some(ClusterId(255)));
        let (killed, _) = parse_status(String::new(), text, at + Duration::from_secs(600)).unwrap();
        assert_eq!(killed.is_agent_healthy, Some(false));
        let (empty, _) = parse_status(String::new(), r#"{"last_success_at":null}"#, at).unwrap();
        assert_eq!(empty.last_success, None);
        assert!(parse_status(String::new(), "{}", at).is_err());
        let wiped = r#"{"last_success_at":null,"key_loss":"most keys are gone"}"#;
        assert!(
            parse_status(String::new(), wiped, at).unwrap().0.has_key_loss && !empty.has_key_loss
        );
        let text =
            r#"{"last_success_at":null,"updated_at":"2026-06-01T00:00:00Z","starting":true}"#;
        let is_starting = |now| parse_status(String::new(), text, now).unwrap().0.is_agent_starting;
        assert!(is_starting(at) && !is_starting(at + Duration::from_secs(600)));
    }

    #[test]
    fn the_newest_stored_state_is_a_backup_or_a_delta() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let stored = |fields: &str| {
            let text = format!(
                r#"{{"last_success_at":"1970-01-01T00:00:05Z","last_backup_id":"19700101T000005Z-7-ab"{fields}}}"#
            );
            parse_status(String::new(), &text, at(9)).unwrap().0.stored
        };
        assert_eq!(stored(""), Some(Stored { revision: 7, complete_at: at(5) }));
        let recorded = Some(Stored { revision: 12, complete_at: at(8) });
        assert_eq!(
            stored(r#","recorded_revision":12,"recorded_at":"1970-01-01T00:00:08Z""#),
            recorded
        );
        let page =
            "quorate_backup_recorded_revision 12\nquorate_backup_recorded_timestamp_seconds 8.5\n";
        assert_eq!(parse_metrics(String::new(), page).unwrap().stored, recorded);
    }

    #[test]
    fn metrics_are_parsed() {
        let page =
            "quorate_backup_healthy 0\nquorate_backup_last_success_timestamp_seconds 1780272000\n";
        let status = parse_metrics(String::new(), page).unwrap();
        assert_eq!(status.last_success, Timestamp::from_second(1_780_272_000).ok());
        assert_eq!(status.is_agent_healthy, Some(false));
        assert!(parse_metrics(String::new(), "other 1\n").is_err());
    }

    #[tokio::test]
    async fn a_failed_check_is_unhealthy_despite_a_recent_backup() {
        let source = BackupSource::Store(BackupStore::of_script(
            r#"echo '{"age_seconds":1,"problem":"gap"}'"#,
        ));
        let status = look_up(Some(&source), None, &Place::default()).await.unwrap();
        assert_eq!(
            (status.is_agent_healthy, status.problem.as_deref()),
            (Some(false), Some("gap"))
        );
    }

    #[tokio::test]
    async fn backups_of_another_cluster_do_not_count() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, r#"{"last_success_at":null,"timeline":"ff"}"#).unwrap();
        let source = BackupSource::File(file.path().into());
        assert!(look_up(Some(&source), Some(ClusterId(255)), &Place::default()).await.is_ok());
        let gap = look_up(Some(&source), Some(ClusterId(7)), &Place::default()).await.unwrap_err();
        assert!(gap.reason.ends_with("is about another cluster, ff"), "{gap:?}");
    }
}
