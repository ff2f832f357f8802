//! The sidecar of a member's pod. It does the tasks that need a running server, such as promoting
//! the learner and enabling auth. It deletes its pod when the start decision no longer holds,
//! because only a new pod runs the init container again.

use std::cell::Cell;
use std::path::Path;
use std::time::Duration;

use quorate_advice::Place;
use quorate_client::{Client, ClientError, Credentials, EtcdError};
use quorate_observe::MemberId;
use quorate_recovery::chart::{Kubernetes, Pod, Record, Volume};
use quorate_recovery::error::Result;

use super::decision::{Decision, Reason, decide};
use super::events::{Delay, Events};
use super::prepare::{PREPARED, try_change, write_server_config};
use super::situation::{Observer, Quorum, Situation};

const BUSY_INTERVAL: Duration = Duration::from_secs(1);
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

struct Sidecar<'a> {
    pod: &'a Pod,
    api: &'a Kubernetes,
    observer: Observer<'a>,
    events: Events<'a>,
    has_checked_auth: bool,
    /// Whether the previous round found a reason to replace the pod. The facts are not read
    /// atomically, so the pod is replaced only after two such rounds in a row.
    was_outdated: bool,
}

pub async fn watch(pod: &Pod, place: &Place) -> Result<()> {
    let api = &Kubernetes::in_cluster(&pod.release)?;
    while !Path::new(PREPARED).exists() {
        tokio::time::sleep(BUSY_INTERVAL).await;
    }
    let (observer, events) = (Observer::new(pod, api), Events::new(pod, api, place));
    let mut sidecar =
        Sidecar { pod, api, observer, events, has_checked_auth: false, was_outdated: false };
    loop {
        let delay = Box::pin(sidecar.round()).await.err();
        let interval = if delay.is_some() { BUSY_INTERVAL } else { IDLE_INTERVAL };
        sidecar.events.set_delay(delay).await;
        tokio::time::sleep(interval).await;
    }
}

impl Sidecar<'_> {
    /// Checks the member once, and either maintains it, waits, or replaces the pod.
    async fn round(&mut self) -> Result<(), Delay> {
        let (pod, situation) = (self.pod, self.observer.observe().await?);
        let was_outdated = std::mem::take(&mut self.was_outdated);
        if let Some(quorum) = situation.quorum.as_ref().ok().filter(|found| found.has_every_pod)
            && !situation.record.stops_quorum()
        {
            return self.correct_record(&situation.record, quorum).await;
        }
        let waiting = |reason| Err(Delay::explain(reason, &situation, pod));
        let has_data = matches!(situation.volume, Volume::Data { .. });
        // Every arm that does not return gives a reason to replace the pod.
        let cause = match (&decide(&situation), &situation.quorum) {
            (Decision::Wait(Reason::Recovery(owner)), _) if *owner != pod.name() => {
                "another pod is recovering the cluster"
            }
            (Decision::Wait(reason @ (Reason::Recovery(_) | Reason::Unreadable(_))), _)
            | (Decision::Wait(reason @ Reason::Surplus), _) => return waiting(reason),
            _ if !pod.may_start() => "the server's config file is gone from the volume",
            (Decision::Start, Ok(quorum)) => {
                return Box::pin(self.maintain(&situation, quorum)).await;
            }
            (Decision::Start, Err(_)) => return waiting(&Reason::NoQuorum),
            // The record can keep a member from starting, but only a quorum takes its place away.
            (Decision::Wait(reason @ (Reason::Unrecorded(_) | Reason::Foreign(_))), _) => {
                return waiting(reason);
            }
            (Decision::Join, Ok(quorum)) if quorum.awaits(pod) && !has_data => {
                write_server_config(pod, Some(quorum))?;
                return Err(Delay::routine("waiting for the server to join"));
            }
            _ if has_data => "the member was removed",
            _ => "the member has no data",
        };
        self.was_outdated = true;
        if !was_outdated {
            return Err(Delay::routine(cause));
        }
        self.events.report("Restarting", &format!("replacing this pod, because {cause}")).await;
        self.api.delete(pod).await?;
        std::future::pending().await
    }

    /// Makes the record name the cluster in which every pod serves, unless it has changed since it
    /// was read as `seen`.
    async fn correct_record(&self, seen: &Record, quorum: &Quorum) -> Result<(), Delay> {
        let id = quorum.cluster_id;
        let is_corrected = Cell::new(false);
        let correct = |record: &mut Record| {
            is_corrected.set(record == seen);
            if is_corrected.get() {
                (record.cluster_id, record.recovering) = (Some(id), None);
            }
        };
        self.api.update_record(correct).await?;
        if is_corrected.get() {
            let message = format!("corrected the ConfigMap, because every pod is in cluster {id}");
            self.events.report("RecordCorrected", &message).await;
        }
        Ok(())
    }

    async fn maintain(&mut self, situation: &Situation, quorum: &Quorum) -> Result<(), Delay> {
        let (pod, release) = (self.pod, &self.pod.release);
        write_server_config(pod, Some(quorum))?;
        if pod.ordinal >= situation.wanted_members {
            return Ok(());
        }
        if let Some(learner) = quorum.member_at(pod).filter(|member| member.is_learner) {
            let id = MemberId(learner.id);
            try_change("promote the learner", quorum.membership(release).await?.promote(id))
                .await?;
            self.events.report("Promoted", &format!("member {id} is a voter")).await;
        }
        if situation.record.cluster_id.is_none() {
            let id = quorum.cluster_id;
            self.api.update_record(|record| _ = record.cluster_id.get_or_insert(id)).await?;
        }
        // A rolling update reaches the first pod last, when all others have the password.
        if pod.ordinal == 0 {
            self.ensure_auth(quorum).await?;
            self.remove_abandoned(situation, quorum).await?;
        }
        Ok(())
    }

    async fn ensure_auth(&mut self, quorum: &Quorum) -> Result<(), Delay> {
        if !self.has_checked_auth {
            let failed = |error| Delay::problem(format!("cannot enable authentication: {error}"));
            if enable_auth(&quorum.client(&self.pod.release).await?).await.map_err(failed)? {
                self.events.report("AuthEnabled", "enabled authentication").await;
            }
            self.has_checked_auth = true;
        }
        Ok(())
    }

    /// Removes the members whose pods were scaled away without Helm's hook.
    async fn remove_abandoned(&self, situation: &Situation, quorum: &Quorum) -> Result<(), Delay> {
        let release = &self.pod.release;
        for member in &quorum.members {
            let Some(ordinal) = release.ordinal_of(&member.peer_ur_ls) else { continue };
            if ordinal >= situation.wanted_members && ordinal >= self.api.scale().await?.replicas {
                let (name, id) = (release.pod_name(ordinal), MemberId(member.id));
                let membership = quorum.membership(release).await?;
                try_change(&format!("remove {name}"), membership.remove_failed(id)).await?;
                self.events.report("Removed", &format!("removed {name}, which has no pod")).await;
            }
        }
        Ok(())
    }
}

/// Makes the client's user the cluster's administrator. Returns whether that was needed.
async fn enable_auth(client: &Client) -> Result<bool, ClientError> {
    let Some(Credentials::Password { user, password }) = &client.config().credentials else {
        return Ok(false);
    };
    let auth = client.auth();
    if auth.status().await?.enabled {
        return Ok(false);
    }
    // A Secret made with `echo` ends in a line break, which nobody could type at a prompt.
    let password = quorate_input::strip_line_ending(password);
    match auth.user_add(user, Some(password)).await {
        Err(error) if error.etcd() == Some(EtcdError::UserNameAlreadyExists) => {
            auth.user_change_password(user, password).await?;
        }
        added => _ = added?,
    }
    match auth.role_add("root").await {
        Err(error) if error.etcd() == Some(EtcdError::RoleNameAlreadyExists) => {}
        added => _ = added?,
    }
    auth.user_grant_role(user, "root").await?;
    auth.enable().await.map(|_| true)
}
