//! etcd keeps the keys of its v2 API outside the database, so its snapshots lack them. Each manifest says whether the
//! cluster had any, and whether the operator has accepted that. Quorate's snapshots contain them.

use std::time::Duration;

use futures::future::join_all;
use quorate_advice::{Call, Flag, Hint};
use quorate_client::{Config, http_get};
use quorate_host::installation::Server;

use super::survey::{MemberState, StatusSurvey};
use crate::catalogue::Catalogue;
use crate::error::{BackupError, Result};
use crate::format::manifest::{Manifest, V2Keys};

const TIMEOUT: Duration = Duration::from_secs(3);
/// The releases that can serve the v2 API.
const RELEASES: [&str; 4] = ["3.2.", "3.3.", "3.4.", "3.5."];

#[derive(PartialEq)]
enum Api {
    On { has_keys: bool },
    Off,
    Unknown,
}

impl Api {
    fn has_keys(&self) -> Option<bool> {
        match self {
            Self::On { has_keys } => Some(*has_keys),
            Self::Off | Self::Unknown => None,
        }
    }
}

/// Whether the cluster serves v2 keys that its snapshots lack. `None` if a member that has not responded may do so.
pub async fn are_served(config: &Config, survey: &StatusSurvey) -> Option<bool> {
    // Each member has its own `--enable-v2`.
    let states = survey.states.iter().filter(|state| may_serve(state));
    let answers = join_all(Vec::from_iter(states.map(|state| probe(config, state)))).await;
    // The members replicate the keys, so one that serves the API speaks for all.
    if let Some(has_keys) = answers.iter().filter_map(Api::has_keys).max() {
        return Some(has_keys);
    }
    let have_all_responded =
        survey.states.len() >= survey.members.len() && answers.iter().all(|api| *api == Api::Off);
    (answers.is_empty() || have_all_responded).then_some(false)
}

fn may_serve(state: &MemberState) -> bool {
    RELEASES.iter().any(|release| state.version.starts_with(release))
        && state.server != Server::Quorate
}

async fn probe(config: &Config, state: &MemberState) -> Api {
    let response = Box::pin(http_get(config, &state.endpoint, "/v2/keys", TIMEOUT)).await;
    let Ok(response) = response else { return Api::Unknown };
    match (response.status, serde_json::from_slice::<serde_json::Value>(&response.body)) {
        (200, Ok(root)) => {
            let has_keys = root["node"]["nodes"].as_array().is_some_and(|nodes| !nodes.is_empty());
            Api::On { has_keys }
        }
        // The v2 API has separate users, which a snapshot lacks too.
        (401, _) => Api::On { has_keys: true },
        (404, _) => Api::Off,
        _ => Api::Unknown,
    }
}

/// The facts for a new backup. It inherits the operator's answer, which therefore outlasts pruning.
pub(super) async fn describe(
    config: &Config,
    survey: &StatusSurvey,
    catalogue: &Catalogue,
    are_ignored: bool,
) -> V2Keys {
    let cluster_id = survey.states.first().map(|state| state.cluster_id.to_string());
    let cluster_id = cluster_id.unwrap_or_default();
    let previous = catalogue.current_timeline(&cluster_id).and_then(|it| catalogue.newest_of(it));
    let were_omitted = previous.is_some_and(|backup| backup.v2_keys.are_omitted);
    V2Keys {
        are_omitted: are_served(config, survey).await.unwrap_or(were_omitted),
        are_ignored: are_ignored || is_accepted(catalogue, &cluster_id),
    }
}

/// Whether the operator has accepted backups without v2 keys, for this cluster or the one that it was restored from.
pub fn is_accepted(catalogue: &Catalogue, timeline: &str) -> bool {
    let related = catalogue.related_timelines(timeline).into_iter();
    related.flat_map(|name| catalogue.manifests(name)).any(|backup| backup.v2_keys.are_ignored)
}

/// Fails for a backup that lacks v2 keys, unless the operator had accepted that when it was taken.
pub fn require_accepted(backup: &Manifest) -> Result<()> {
    if !backup.v2_keys.is_incomplete() {
        return Ok(());
    }
    let hint = Hint::from("A restore would lose them. To save them, run ")
        .code(Call::new(["ctl", "backup", "--data-dir", "DIR", "--backup-dir", "COPY"]).elsewhere())
        .then(" with ETCDCTL_API=2 on a member's host. To accept backups without them, run ")
        .code(Call::new(["backup", "now"]).with(Flag::IgnoreV2Keys).with_cluster_and_store())
        .then(" once.");
    let what = format!(
        "backup {} lacks the cluster's v2 keys, because etcd leaves them out of its snapshots",
        backup.id
    );
    Err(BackupError::Incomplete { what, hint })
}

/// Like [`require_accepted`], but a later answer counts too.
pub fn require_accepted_in(catalogue: &Catalogue, backup: &Manifest) -> Result<()> {
    if is_accepted(catalogue, &backup.cluster_id) { Ok(()) } else { require_accepted(backup) }
}
