//! Serves `/metrics` and `/health`, which are derived from the agent's status.

use std::net::SocketAddr;

use axum::Router;
use axum::extract::State;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use axum::serve::ListenerExt;
use jiff::{SignedDuration, Timestamp};
use prometheus::{Encoder, Gauge, Opts, Registry, TextEncoder};
use quorate_backup::error::{BackupError, Result};
use quorate_backup::format::timeline_name::number;
use quorate_net::{BoundSocket, SocketOptions};
use tokio::sync::watch;

use super::status_file::{DaemonState, DefragOutcome, Status};
use super::{Reloader, ca_expiry};

const STALE_AFTER: SignedDuration = SignedDuration::from_mins(1);
/// How the `User-Agent` of a kubelet's probes starts.
const KUBELET_PROBE: &[u8] = b"kube-probe/";

/// Serves the endpoints until the agent exits.
pub async fn serve(
    address: SocketAddr,
    status: watch::Receiver<Status>,
    reloader: &Reloader,
) -> Result<()> {
    let listener =
        BoundSocket::new(address, false).and_then(BoundSocket::listen).map_err(|error| {
            BackupError::configuration(
                format!("cannot listen on {address}: {error}"),
                "Set --metrics-address to a free port on this host.",
            )
        })?;
    let listener = listener.tap_io(|stream| SocketOptions::Standard.apply(stream));
    let ca_expiry = ca_expiry::follow(reloader.subscribe());
    let pages = Router::new()
        .route("/metrics", get(move |status| metrics(status, *ca_expiry.borrow())))
        .route("/health", get(health))
        .with_state(status);
    tracing::info!(%address, "serving /metrics and /health");
    tokio::spawn(async move {
        if let Err(error) = axum::serve(listener, pages).await {
            tracing::error!(%error, "the metrics server has stopped");
        }
    });
    Ok(())
}

async fn metrics(
    State(status): State<watch::Receiver<Status>>,
    ca_expiry: Option<Timestamp>,
) -> impl IntoResponse {
    let text = metrics_text(&status.borrow(), ca_expiry);
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text)
}

/// A kubelet's probe gets the agent's readiness, not its health. If a failed drill made the pods unready, it would
/// block every rollout, including the one with the fix.
async fn health(
    State(status): State<watch::Receiver<Status>>,
    headers: HeaderMap,
) -> impl IntoResponse {
    let status = status.borrow();
    let caller = headers.get(header::USER_AGENT).map(HeaderValue::as_bytes);
    let is_probe = caller.is_some_and(|name| name.starts_with(KUBELET_PROBE));
    let is_tolerated = is_probe && status.ready && !is_stuck(&status);
    let reason = if is_tolerated { None } else { problem(&status) };
    let (is_healthy, reason) = (reason.is_none(), reason.unwrap_or_default());
    // Uses etcd's response format, so that the same probe works for both.
    let mut body = serde_json::json!({ "health": is_healthy.to_string(), "reason": reason });
    if let Some(warning) = &status.warning {
        body["warning"] = warning.as_str().into();
    }
    if !status.members_without_agent.is_empty() {
        body["members_without_agent"] = status.members_without_agent.clone().into();
    }
    let code = if is_healthy { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (code, [(header::CONTENT_TYPE, "application/json")], body.to_string())
}

/// The reason why the agent is unhealthy, if any.
fn problem(status: &Status) -> Option<&str> {
    if status.problem.is_none() && is_stuck(status) {
        return Some("the agent is stuck: its status has not been updated for a minute");
    }
    status.problem.as_deref()
}

/// The watchdog refreshes the status every few seconds.
fn is_stuck(status: &Status) -> bool {
    status.updated_at.is_some_and(|at| Timestamp::now().duration_since(at) > STALE_AFTER)
}

/// The gauges of one `/metrics` response. They are rebuilt from the status for every request.
struct Page(Registry);

impl Page {
    fn gauge(&self, name: &str, help: &str) -> Metric<'_> {
        Metric(self, Gauge::new(format!("quorate_backup_{name}"), help).expect("a plain name"))
    }
}

/// A gauge that appears on the page once it has a value.
struct Metric<'a>(&'a Page, Gauge);

impl Metric<'_> {
    fn set(self, value: impl Into<Option<f64>>) {
        let (Self(Page(registry), gauge), Some(value)) = (self, value.into()) else { return };
        gauge.set(value);
        registry.register(Box::new(gauge)).expect("names differ");
    }

    fn set_bool(self, value: bool) {
        self.set(f64::from(value));
    }

    fn set_time(self, at: Option<Timestamp>) {
        self.set(at.map(|at| at.as_duration().as_secs_f64()));
    }
}

fn backup_metrics(page: &Page, status: &Status) {
    let last = status.last_backup.as_ref();
    page.gauge("last_success_timestamp_seconds", "Start of the newest valid backup.")
        .set_time(status.last_success_at);
    page.gauge("next_run_timestamp_seconds", "When the next run is due.")
        .set_time(status.next_run_at);
    page.gauge("running", "1 while a backup is running.")
        .set_bool(status.state == DaemonState::Running);
    page.gauge("failing", "1 while the last run has failed.").set_bool(status.is_failing());
    page.gauge("failures", "Failed runs since the last success.").set(f64::from(status.n_failures));
    page.gauge("prune_failing", "1 while old backups cannot be deleted.")
        .set_bool(status.last_prune_error.is_some());
    page.gauge("corrupt_members", "Members whose data differs from the majority.")
        .set(status.corrupt_members.len() as f64);
    page.gauge(
        "last_proved_timestamp_seconds",
        "When a backup was last restored, booted and compared.",
    )
    .set_time(status.last_proved_at);
    page.gauge("drill_failing", "1 while the last drill has failed.")
        .set_bool(status.last_drill_error.is_some());
    page.gauge("heartbeat_failing", "1 while the heartbeat URL is unreachable.")
        .set_bool(status.last_heartbeat_error.is_some());
    page.gauge(
        "recorded_timestamp_seconds",
        "Time up to which all changes are stored (--delta-every).",
    )
    .set_time(status.recorded_at);
    page.gauge("recorded_revision", "The last revision whose changes are stored.")
        .set(status.recorded_revision.map(|revision| revision as f64));
    page.gauge("recording_failing", "1 while no store accepts deltas.")
        .set_bool(status.recording_error.is_some());
    page.gauge(
        "recording_incomplete",
        "1 while a store lacks the newest changes that another one has.",
    )
    .set_bool(status.recording_lacks.is_some());
    page.gauge("stored_total", "Backups stored since the start.").set(status.n_stored as f64);
    page.gauge("failed_total", "Runs that failed since the start.").set(status.n_failed as f64);
    page.gauge("last_revision", "Revision of the newest backup.")
        .set(last.map(|last| last.revision as f64));
    page.gauge("last_bytes", "Snapshot size of the newest backup.")
        .set(last.map(|last| last.size_bytes as f64));
    page.gauge("last_stored_bytes", "Stored size of the newest backup.")
        .set(last.map(|last| last.stored_bytes as f64));
    page.gauge("last_duration_seconds", "Duration of the newest backup.")
        .set(last.map(|last| last.seconds));
}

fn health_metrics(page: &Page, status: &Status) {
    let changed_at = status.timeline_changed_at.map_or(0.0, |at| at.as_duration().as_secs_f64());
    let timeline = status.timeline.as_deref();
    page.gauge("healthy", "1 while /health reports true.").set_bool(problem(status).is_none());
    page.gauge(
        "starting",
        "1 until the agent has read its store and a backup exists, or something fails.",
    )
    .set_bool(status.starting);
    page.gauge("active", "1 while this agent does the work, 0 on a standby.")
        .set_bool(status.role.is_working());
    page.gauge("overdue", "1 while a backup is late.").set_bool(status.overdue.is_some());
    page.gauge("key_loss", "1 from the loss of most keys until it is acknowledged with unpin.")
        .set_bool(status.key_loss.is_some());
    page.gauge("timeline", "Number of the cluster's current timeline.")
        .set(timeline.map(|name| f64::from(number(name))));
    page.gauge(
        "timeline_changed_timestamp_seconds",
        "When the current timeline replaced an earlier one, else 0.",
    )
    .set(timeline.map(|_| changed_at));
    page.gauge(
        "notification_failing",
        "1 while the last webhook call or notification command has failed.",
    )
    .set_bool(status.last_notification_error.is_some());
    let Some(defrag) = &status.defrag else { return };
    page.gauge("defrag_running", "1 while members are being defragmented.")
        .set_bool(defrag.running);
    page.gauge("defrag_failing", "1 while the last defragmentation has failed.")
        .set_bool(defrag.outcome() == Some(DefragOutcome::Failed));
    page.gauge("defrag_skipped", "1 while the last defragmentation was skipped.")
        .set_bool(defrag.outcome() == Some(DefragOutcome::Skipped));
    page.gauge(
        "defrag_last_run_timestamp_seconds",
        "End of the last scheduled defragmentation, whatever its outcome.",
    )
    .set_time(defrag.last_run.as_ref().map(|run| run.at));
}

fn metrics_text(status: &Status, ca_expiry: Option<Timestamp>) -> Vec<u8> {
    let page = Page(Registry::new());
    backup_metrics(&page, status);
    health_metrics(&page, status);
    // Named and labelled like the server's metric, so that one alert covers etcd and Quorate.
    let help = "Unix time at which the first CA in use expires, by listener (door).";
    let ca = Opts::new("quorate_tls_ca_not_after_seconds", help).const_label("door", "client");
    Metric(&page, Gauge::with_opts(ca).expect("a plain name")).set_time(ca_expiry);
    let mut text = Vec::new();
    TextEncoder::new().encode(&page.0.gather(), &mut text).expect("gauges can be written");
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_that_is_no_longer_updated_is_unhealthy() {
        let updated = |seconds| Status {
            updated_at: Some(Timestamp::now() - SignedDuration::from_secs(seconds)),
            ..Status::default()
        };
        assert!(problem(&updated(1)).is_none() && problem(&updated(61)).is_some());
    }

    #[test]
    fn metrics_follow_the_status() {
        let mut status = Status { n_failures: 2, ..Status::default() };
        let text = |status: &Status| String::from_utf8(metrics_text(status, None)).expect("text");
        assert!(text(&status).contains("quorate_backup_failures 2\n"));
        assert!(!text(&status).contains("last_success"));
        status.last_success_at = Some("2026-06-01T00:00:00Z".parse().expect("a time"));
        assert!(text(&status).contains("last_success_timestamp_seconds 1780272000\n"));
    }
}
