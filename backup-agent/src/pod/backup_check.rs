//! The part of `helm test` that checks the backups. It asks the agent, because the store alone does
//! not show which of its clusters is this release's, or why a backup failed.

use std::path::PathBuf;
use std::time::Duration;

use quorate_advice::Step;
use quorate_advice::progress::report_step;
use quorate_client::{Config, http_get};
use quorate_recovery::chart::Release;
use quorate_recovery::error::{RecoveryError, Result};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::permissions::check_writable;

/// A test that directly follows the installation has to wait for the first backup.
const TIMEOUT: Duration = Duration::from_secs(90);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// `directories` are the stores that are on volumes.
pub async fn check_backups(release: &Release, url: &str, directories: &[&PathBuf]) -> Result<()> {
    let deadline = Instant::now() + TIMEOUT;
    while let Err(problem) = Box::pin(ask_agent(url)).await {
        directories.iter().try_for_each(|directory| check_writable(directory))?;
        if Instant::now() >= deadline {
            let log = Step::ExplainBackups.line(&release.place()).unwrap_or_default();
            let hint = format!("Run `{log}`.");
            return Err(RecoveryError::refused(problem, hint));
        }
        sleep(POLL_INTERVAL).await;
    }
    report_step("the cluster has a backup, and the backup agent is healthy");
    Ok(())
}

async fn ask_agent(url: &str) -> Result<(), String> {
    let get = async |path| {
        let response = http_get(&Config::default(), url, path, REQUEST_TIMEOUT).await;
        response.map_err(|error| format!("the backup agent does not respond: {error}"))
    };
    let health = get("/health").await?;
    if health.status != 200 {
        let body: Value = serde_json::from_slice(&health.body).unwrap_or_default();
        let reason = body["reason"].as_str().unwrap_or("it gives no reason");
        return Err(format!("the backup agent is unhealthy: {reason}"));
    }
    if !get("/metrics").await?.text().contains("quorate_backup_last_success_timestamp_seconds") {
        return Err("no backup has succeeded yet".to_owned());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::http::StatusCode;
    use axum::routing::get;

    use super::*;

    async fn verdict(health: StatusCode, metrics: &'static str) -> Result<(), String> {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let pages = Router::new()
            .route("/health", get((health, r#"{"reason": "access denied"}"#)))
            .route("/metrics", get(metrics));
        tokio::spawn(axum::serve(listener, pages).into_future());
        Box::pin(ask_agent(&url)).await
    }

    #[tokio::test]
    async fn only_a_healthy_agent_with_a_backup_passes() {
        let backup = "quorate_backup_last_success_timestamp_seconds 1780272000\n";
        assert_eq!(verdict(StatusCode::OK, backup).await, Ok(()));
        assert!(verdict(StatusCode::OK, "").await.unwrap_err().contains("no backup"));
        let failing = verdict(StatusCode::SERVICE_UNAVAILABLE, backup).await;
        assert!(failing.unwrap_err().contains("access denied"));
    }
}
