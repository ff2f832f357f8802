//! Polls every member's status before a backup, and builds a `StatusSurvey` from the responses. This works without quorum. It
//! uses the dashboard's cluster model, which also lists members that do not respond.

use std::collections::BTreeSet;

use futures::future::join_all;
use quorate_advice::{Call, Flag, Hint};
use quorate_client::Client;
use quorate_host::installation::Server;
use quorate_observe::{
    Address, AlarmKind, ClusterSnapshot, Collector, Contact, Failure, MemberSnapshot, Refusal,
    Role, UnmatchedEndpoint, UnmatchedState, runs_quorate,
};

use super::connect::connect;
use super::proxy::proxy_state;
use super::survey::{MemberState, STATUS_TIMEOUT, StatusSurvey};
use crate::error::{BackupError, Result};
use crate::format::manifest::MemberFacts;

impl StatusSurvey {
    /// Queries all members, at the given endpoints and at their advertised client URLs.
    ///
    /// # Errors
    /// No endpoint is usable, or they belong to different clusters.
    pub async fn make(client: &Client) -> Result<Self> {
        let cluster = Collector::poll_once(client.config().clone(), STATUS_TIMEOUT).await;
        let survey = Self::of(&cluster, &client.endpoints());
        for UnmatchedEndpoint { endpoint, state, .. } in &cluster.unmatched_endpoints {
            let UnmatchedState::OtherCluster { cluster_id: other } = *state else { continue };
            let own = cluster.cluster_id.last().copied().unwrap_or(other);
            let first = survey.states.first().map_or("the others", |state| &state.endpoint);
            return Err(BackupError::refused(
                format!(
                    "endpoints belong to different clusters: {first} to {own}, {endpoint} to {other}"
                ),
                Hint::from("List the endpoints of one cluster only. After a recovery, this can mean that the old cluster is back and accepts writes: ")
                    .code(Call::new(["recover"]).with(Flag::DryRun).as_root().elsewhere())
                    .then(" on the recovered host checks that."),
            ));
        }
        if cluster.cluster_id.last().is_some()
            && let Some(states) = Box::pin(survey.proxies(client)).await
        {
            return Ok(Self { states, ..Self::default() });
        }
        if survey.states.is_empty() {
            let reasons = survey.silent.iter().map(|(endpoint, why)| format!("{endpoint}: {why}"));
            let reasons: Vec<String> = reasons.collect();
            let what = match reasons.is_empty() {
                false => format!("no usable endpoint ({})", reasons.join("; ")),
                true if cluster.cluster_id.last().is_none() => "no endpoint has responded".into(),
                // Before its first election, a member reports neither revision nor role.
                true => return Err(BackupError::NoQuorum),
            };
            return Err(match refusal(&cluster) {
                Some(refusal) => BackupError::Denied { what, refusal },
                None => BackupError::Cluster { what },
            });
        }
        Ok(survey)
    }

    /// The endpoints that are gRPC proxies, if no member can be reached in another way. There is no proxy if each
    /// member responded at a different endpoint.
    async fn proxies(&self, client: &Client) -> Option<Vec<MemberState>> {
        let responding: BTreeSet<_> = self.states.iter().map(|state| &state.endpoint).collect();
        if !responding.is_empty() && responding.len() == self.members.len() {
            return None;
        }
        let mut endpoints = client.endpoints();
        endpoints.retain(|endpoint| responding.is_empty() || responding.contains(endpoint));
        let proxies =
            join_all(endpoints.iter().map(|endpoint| proxy_state(client, endpoint))).await;
        let proxies: Vec<_> = proxies.into_iter().flatten().collect();
        if proxies.is_empty() {
            return None;
        }
        let direct = join_all(self.states.iter().map(|state| connect(client, self, state))).await;
        direct.iter().all(Result::is_err).then_some(proxies)
    }

    /// Extracts each member's state. The order of `endpoints` breaks ties.
    fn of(cluster: &ClusterSnapshot, endpoints: &[String]) -> Self {
        let mut survey = Self::default();
        for member in &cluster.members {
            match member_state(cluster, member) {
                Some(state) => survey.states.push(state),
                None => survey.silent.extend(member.addresses.iter().map(url_and_reason)),
            }
            survey.members.push(MemberFacts {
                id: member.id.to_string(),
                name: member.name.clone(),
                peer_urls: member.peer_urls.clone(),
                client_urls: member.client_urls.clone(),
                is_learner: member.is_learner,
            });
        }
        for unmatched in &cluster.unmatched_endpoints {
            if let UnmatchedState::Silent { reason } | UnmatchedState::Refused { reason, .. } =
                &unmatched.state
            {
                survey.silent.push((unmatched.endpoint.clone(), reason.clone()));
            }
        }
        survey.states.sort_by_key(|state| {
            endpoints.iter().position(|own| *own == state.endpoint).unwrap_or(usize::MAX)
        });
        let alarms = cluster.alarms.last().map_or(&[][..], Vec::as_slice);
        survey.alarms =
            alarms.iter().map(|a| format!("{} member {}", a.kind.label(), a.member)).collect();
        survey
    }
}

/// `None` if the member has not reported its status.
fn member_state(cluster: &ClusterSnapshot, member: &MemberSnapshot) -> Option<MemberState> {
    let alarms = cluster.alarms.last().map_or(&[][..], Vec::as_slice);
    Some(MemberState {
        endpoint: member.endpoint.clone()?,
        cluster_id: *cluster.cluster_id.last()?,
        member_id: member.id.0,
        is_leader: member.role.known()? == &Role::Leader,
        has_leader: member.leader.known()?.is_some(),
        is_learner: member.is_learner,
        is_corrupt: alarms.iter().any(|a| a.member == member.id && a.kind == AlarmKind::Corrupt),
        revision: *member.revision.known()?,
        applied_index: member.applied_index.known().copied().unwrap_or_default(),
        size_bytes: *member.db_size.known()?,
        quota_bytes: member.db_quota.known().copied(),
        server: match member.program.last() {
            None => Server::Unknown,
            Some(_) if runs_quorate(member) => Server::Quorate,
            Some(_) => Server::Etcd,
        },
        version: member.version.known()?.clone(),
        storage_version: member.storage_version.known().cloned().unwrap_or_default(),
    })
}

fn url_and_reason(address: &Address) -> (String, String) {
    let reason = match &address.contact {
        Contact::Fails { reason, .. } => reason.clone(),
        Contact::Answers | Contact::NotPolled => "no answer".to_owned(),
    };
    (address.url.clone(), reason)
}

/// Why an endpoint has rejected the agent, if that is known.
fn refusal(cluster: &ClusterSnapshot) -> Option<Refusal> {
    let addresses = cluster.members.iter().flat_map(|member| &member.addresses);
    let failures = addresses.filter_map(|address| match address.contact {
        Contact::Fails { failure, .. } => Some(failure),
        _ => None,
    });
    let unmatched = cluster.unmatched_endpoints.iter().filter_map(|endpoint| endpoint.failure);
    failures.chain(unmatched).find_map(|failure| match failure {
        Failure::Refused(refusal) if refusal != Refusal::Other => Some(refusal),
        _ => None,
    })
}
