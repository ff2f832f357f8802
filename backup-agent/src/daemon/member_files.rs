//! Keeps the unit, settings and certificates of this host's member in the store. A standby does so too, because no other
//! agent can read them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_backup::backup::StatusSurvey;
use quorate_backup::backup::included::reader::member_files;
use quorate_backup::format::encryption::Keys;
use quorate_backup::format::manifest::MemberFacts;
use quorate_backup::format::member_files::{MemberFiles, member_object};
use quorate_backup::store::{SnapshotStore, replicas};
use quorate_net::{is_local, is_loopback};
use tokio::sync::watch;

use super::policy::Follower;
use super::reload::Connections;

const CHECK_EVERY: Duration = Duration::from_mins(5);
/// It doubles up to [`CHECK_EVERY`]. After a recovery, the member may join a little later than its cluster appears.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// What this agent has written last, with its recipients, by store and object.
#[derive(Default)]
struct Stored(BTreeMap<(String, String), (MemberFiles, Vec<String>)>);

/// Runs until it is dropped.
pub(super) async fn run(connections: watch::Receiver<Arc<Connections>>, follower: Follower) {
    let mut stored = Stored::default();
    let mut cluster_id = None;
    let mut pause = CHECK_EVERY;
    let mut retry_pause = RETRY_PAUSE;
    let mut logged = None;
    loop {
        if let Ok(new) = tokio::time::timeout(pause, follower.next_cluster(cluster_id)).await {
            cluster_id = new;
            retry_pause = RETRY_PAUSE;
        }
        let current = Arc::clone(&connections.borrow());
        // A key that the policy has replaced may have leaked. The follower reports that problem.
        let outcome = if follower.latest().is_some_and(|policy| policy.is_possible) {
            Box::pin(stored.update(&current)).await
        } else {
            Ok(false)
        };
        if outcome == Ok(true) {
            pause = CHECK_EVERY;
            retry_pause = RETRY_PAUSE;
        } else {
            pause = retry_pause;
            retry_pause = CHECK_EVERY.min(2 * retry_pause);
        }
        let error = outcome.err();
        if let Some(error) = error.as_ref().filter(|_| error != logged) {
            tracing::warn!(
                error,
                "cannot store the files of this host's member, which a rebuild needs"
            );
        }
        logged = error;
    }
}

impl Stored {
    /// Returns false if it is worth trying again soon.
    async fn update(&mut self, connections: &Connections) -> Result<bool, String> {
        let keys = &connections.backup_options.packing.keys;
        if !keys.encrypts() {
            return Ok(true);
        }
        let included = connections.backup_options.include.clone();
        let read = tokio::task::spawn_blocking(move || member_files(&included)).await;
        let members = read.map_err(|error| error.to_string())??;
        if members.is_empty() {
            return Ok(false);
        }
        // The backups report a cluster that does not respond.
        let Ok(survey) = Box::pin(StatusSurvey::make(&connections.client)).await else {
            return Ok(false);
        };
        // It may have to resolve host names.
        let found = tokio::task::spawn_blocking(move || {
            let cluster_id = survey.states.first()?.cluster_id.to_string();
            members.into_iter().find_map(|files| {
                Some((member_object(&cluster_id, &listed(&files, &survey)?.id), files))
            })
        });
        let found = found.await.map_err(|error| error.to_string())?;
        let (object, files) =
            &found.ok_or("the cluster lists no member with its name and peer URL")?;
        let mut outcome = Ok(true);
        for replica in replicas(&connections.store) {
            if let Err(error) = self.put(replica.store.as_ref(), object, files, keys).await {
                outcome = Err(error);
            }
        }
        outcome
    }

    /// Writes only what has changed or is gone, because a versioned bucket keeps every write.
    async fn put(
        &mut self,
        store: &dyn SnapshotStore,
        object: &str,
        files: &MemberFiles,
        keys: &Keys,
    ) -> Result<(), String> {
        let place = (store.describe(), object.to_owned());
        let content = (files.clone(), keys.recipients());
        if self.0.get(&place) == Some(&content) && !matches!(store.stat(object).await, Ok(None)) {
            return Ok(());
        }
        let bytes = files.encode(keys).map_err(|error| error.to_string())?;
        store.put_bytes(object, bytes.into()).await.map_err(|error| error.to_string())?;
        tracing::info!(member = files.name, store = place.0, "stored the member's files");
        self.0.retain(|(known, _), _| *known != place.0);
        self.0.insert(place, content);
        Ok(())
    }
}

/// Members on different hosts can have the same default name and loopback URLs.
fn listed<'a>(files: &MemberFiles, survey: &'a StatusSurvey) -> Option<&'a MemberFacts> {
    survey.members.iter().find(|member| {
        let is_reached_locally = || {
            let mut states = survey.states.iter();
            states.any(|state| state.member_id == member.member_id().0 && is_local(&state.endpoint))
        };
        let is_own = |url: &String| {
            files.peer_urls.contains(url) && (!is_loopback(url) || is_reached_locally())
        };
        member.name == files.name && member.peer_urls.iter().any(is_own)
    })
}
