//! How much would be lost if the cluster were lost now: the store's newest state, compared with the live cluster.

use std::cmp::Ordering;
use std::time::Duration;

use jiff::Timestamp;
use quorate_advice::Flag;
use quorate_advice::text::short_duration;
use quorate_backup::backup::linearizable_read;
use quorate_backup::catalogue::Catalogue;
use quorate_backup::format::timeline_name::cluster_of;
use quorate_client::{Client, Config, Patience};
use quorate_context::connection::Connection;
use quorate_observe::agent_json::Stored;
use serde::Serialize;

/// `status` is needed most while the cluster is down.
const TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Serialize)]
pub struct Loss {
    stored: Stored,
    cluster_revision: Option<i64>,
    /// Why `cluster_revision` is unknown.
    not_compared: Option<String>,
}

impl Loss {
    /// The cluster is asked after the store was read, so a cluster that is behind the store has gone back.
    pub async fn measure(
        stored: Stored,
        catalogue: &Catalogue,
        timeline: &str,
        connection: &Connection,
    ) -> Self {
        let cluster_id = cluster_of(timeline);
        let revision = if catalogue.current_timeline(cluster_id) == Some(timeline) {
            let asking = Box::pin(revision_of(cluster_id, connection));
            let answer = tokio::time::timeout(TIMEOUT, asking).await;
            answer.unwrap_or_else(|_| Err("it does not respond".to_owned()))
        } else {
            Err("these backups are of an earlier timeline".to_owned())
        };
        Self { stored, cluster_revision: revision.clone().ok(), not_compared: revision.err() }
    }

    pub fn text(&self, now: Timestamp) -> String {
        let Stored { revision: stored, complete_at } = self.stored;
        let age = short_duration(now.duration_since(complete_at).try_into().unwrap_or_default());
        let Some(live) = self.cluster_revision else {
            let reason = self.not_compared.as_deref().unwrap_or_default();
            return format!(
                "any writes of the last {age} (not compared with the cluster: {reason})"
            );
        };
        match live.cmp(&stored) {
            Ordering::Equal => "nothing".to_owned(),
            Ordering::Greater if live - stored == 1 => format!("1 revision of the last {age}"),
            Ordering::Greater => format!("{} revisions of the last {age}", live - stored),
            Ordering::Less => format!(
                "unknown: the cluster has gone back to revision {live}, and the store has {stored}"
            ),
        }
    }
}

/// The manifests have the members' addresses too, but a store must not direct the operator's credentials.
async fn revision_of(cluster_id: &str, connection: &Connection) -> Result<i64, String> {
    let chosen = match connection.named().await {
        Some(named) => Some(named),
        None => connection.implied().await,
    };
    let chosen = chosen.ok_or_else(|| format!("pass {}", Flag::Endpoints))?;
    let config = chosen.config().map_err(|error| error.to_string())?;
    let client = Client::connect(Config { patience: Patience::OneRound, ..config }).await;
    let client = client.map_err(|error| error.to_string())?;
    let header = linearizable_read(&client).await.map_err(|error| error.to_string())?;
    if format!("{:x}", header.cluster_id) != cluster_id {
        return Err("another cluster responds here".to_owned());
    }
    Ok(header.revision)
}
