//! Gathers the facts for the start decision from the volume, the Kubernetes API and the members.
//!
//! The record is the state that the pods of a Helm release share, in the ConfigMap
//! `RELEASE-cluster`.

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use jiff::Timestamp;
use quorate_client::{Client, ClientError, EtcdError, Obstacle};
use quorate_cluster::membership::Membership;
use quorate_observe::ClusterId;
use quorate_proto::etcdserverpb::Member;
use quorate_recovery::chart::{Foreign, Kubernetes, Pod, Record, Release, Volume};
use quorate_recovery::error::Result;

pub struct Situation {
    pub ordinal: u32,
    pub name: String,
    pub peer_url: String,
    /// The StatefulSet's replica count, or the target of a scale-down that is under way.
    pub wanted_members: u32,
    pub volume: Volume,
    /// Only the init container looks, because a running server has passed that check.
    pub foreign: Option<Foreign>,
    pub record: Record,
    pub quorum: Result<Quorum, Unconfirmed>,
}

/// The members of the release's cluster, as a quorum has just confirmed them.
pub struct Quorum {
    pub cluster_id: ClusterId,
    pub members: Vec<Member>,
    /// Whether every pod is known to serve in this cluster.
    pub has_every_pod: bool,
}

/// Why no quorum was confirmed, from the least informative cause to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unconfirmed {
    NoResponse,
    CertificateRejected,
    AuthFailed,
}

impl From<&ClientError> for Unconfirmed {
    fn from(error: &ClientError) -> Self {
        use EtcdError::{AuthFailed, UserNameIsEmpty};
        use Obstacle::{CertificateExpired, CertificateName, CertificateUntrusted};
        match error {
            _ if matches!(error.etcd(), Some(AuthFailed | UserNameIsEmpty)) => Self::AuthFailed,
            ClientError::Timeout { last: Some(last), .. } => Self::from(&**last),
            ClientError::Connect {
                obstacle: CertificateExpired | CertificateName | CertificateUntrusted,
                ..
            } => Self::CertificateRejected,
            _ => Self::NoResponse,
        }
    }
}

impl Situation {
    /// The peer URLs under which the quorum lists the member whose data is on the volume.
    pub fn listed_urls(&self) -> Option<&[String]> {
        let Volume::Data { cluster_id, member_id } = self.volume else { return None };
        let quorum = self.quorum.as_ref().ok().filter(|quorum| quorum.cluster_id == cluster_id)?;
        Some(&quorum.members.iter().find(|member| member.id == member_id.0)?.peer_ur_ls)
    }
}

impl Quorum {
    /// The member that has this pod's address, whether or not the pod has its data.
    pub fn member_at(&self, pod: &Pod) -> Option<&Member> {
        self.members.iter().find(|member| member.peer_ur_ls.contains(&pod.peer_url()))
    }

    /// Whether a learner was added for this pod, and has not yet published its name.
    pub fn awaits(&self, pod: &Pod) -> bool {
        self.member_at(pod).is_some_and(|member| member.is_learner && member.name.is_empty())
    }

    pub async fn client(&self, release: &Release) -> Result<Client> {
        let voters = self.members.iter().filter(|member| !member.is_learner);
        release.client(voters.filter_map(|voter| release.ordinal_of(&voter.peer_ur_ls))).await
    }

    pub async fn membership(&self, release: &Release) -> Result<Membership> {
        Ok(Membership::new(self.client(release).await?))
    }
}

pub struct Observer<'a> {
    pod: &'a Pod,
    api: &'a Kubernetes,
    /// One client per pod ordinal. Clients are reused, because each authentication costs the server
    /// a password hash.
    clients: Vec<Client>,
    /// The client that responded last time.
    preferred: Option<usize>,
}

impl<'a> Observer<'a> {
    pub fn new(pod: &'a Pod, api: &'a Kubernetes) -> Self {
        Self { pod, api, clients: Vec::new(), preferred: None }
    }

    pub async fn observe(&mut self) -> Result<Situation> {
        // The volume comes before the member list, so that a member that has just joined is listed.
        let volume = self.pod.volume();
        let (mut record, scale) = tokio::try_join!(self.api.record(), self.api.scale())?;
        self.clients.truncate(scale.replicas as usize);
        for ordinal in (0..scale.replicas).skip(self.clients.len()) {
            self.clients.push(self.pod.release.client([ordinal]).await?);
        }
        let quorum = self.find_quorum(&record, volume.cluster_id()).await;
        if quorum.is_err() {
            // The failed search took seconds, in which a recovery may have begun.
            record = self.api.record().await?;
        }
        let wanted_members = record.wanted_members(scale, Timestamp::now());
        let (ordinal, name, peer_url) = (self.pod.ordinal, self.pod.name(), self.pod.peer_url());
        let foreign = None;
        Ok(Situation { ordinal, name, peer_url, wanted_members, volume, foreign, record, quorum })
    }

    /// The first quorum that the record admits. Only if there is none, every pod's response counts.
    async fn find_quorum(
        &mut self,
        record: &Record,
        on_volume: Option<ClusterId>,
    ) -> Result<Quorum, Unconfirmed> {
        let release = &self.pod.release;
        if let Some(client) = self.preferred.and_then(|index| self.clients.get(index))
            && let Ok(quorum) = list_members(client, release).await
            && record.admits(quorum.cluster_id)
        {
            return Ok(quorum);
        }
        self.preferred = None;
        let ask = |(index, client)| async move { (index, list_members(client, release).await) };
        let mut responses: FuturesUnordered<_> = self.clients.iter().enumerate().map(ask).collect();
        let (mut cause, mut disputed) = (Unconfirmed::NoResponse, Vec::new());
        while let Some((index, response)) = responses.next().await {
            match response {
                Ok(quorum) if record.admits(quorum.cluster_id) => {
                    self.preferred = Some(index);
                    return Ok(quorum);
                }
                Ok(quorum) => disputed.push(quorum),
                Err(other) => cause = cause.max(other),
            }
        }
        select_disputed(disputed, self.clients.len(), record.cluster_id, on_volume).ok_or(cause)
    }
}

/// Selects among the responses of quorums that contradict the record, one for each pod. Either the
/// record is out of date, or a majority that a recovery left out has come back. So the data of the
/// recorded cluster never yields to them.
fn select_disputed(
    quorums: Vec<Quorum>,
    n_pods: usize,
    recorded: Option<ClusterId>,
    on_volume: Option<ClusterId>,
) -> Option<Quorum> {
    let is_unanimous = quorums.windows(2).all(|pair| pair[0].cluster_id == pair[1].cluster_id);
    let has_every_pod = is_unanimous && quorums.len() == n_pods;
    let is_own = |quorum: &Quorum| Some(quorum.cluster_id) == on_volume;
    let may_yield = on_volume.is_none() || on_volume != recorded;
    let quorum = quorums.into_iter().max_by_key(is_own).filter(|found| may_yield || is_own(found));
    Some(Quorum { has_every_pod, ..quorum? })
}

/// The member list is linearizable, so a response proves a quorum. It does not count if it has none
/// of the release's pods: an earlier version may have started the server on foreign data.
async fn list_members(client: &Client, release: &Release) -> Result<Quorum, Unconfirmed> {
    let list = client.cluster().member_list().await.map_err(|error| Unconfirmed::from(&error))?;
    let cluster_id = ClusterId(list.header.unwrap_or_default().cluster_id);
    match list.members.iter().any(|member| release.ordinal_of(&member.peer_ur_ls).is_some()) {
        true => Ok(Quorum { cluster_id, members: list.members, has_every_pod: false }),
        false => Err(Unconfirmed::NoResponse),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The release has three pods, and its record names cluster 1.
    #[test]
    fn only_every_pod_together_can_correct_the_record() {
        for (case, responses, on_volume, expected) in [
            ("old record", &[2, 2, 2][..], Some(2), Some((2, true))),
            ("old record, and a pod is down", &[2, 2], Some(2), Some((2, false))),
            ("old record, and a wiped volume", &[2, 2], None, Some((2, false))),
            ("the old majority is back", &[2, 2], Some(1), None),
            ("two clusters", &[3, 2, 2], Some(3), Some((3, false))),
            ("old record of a recovery", &[1, 1, 1], Some(1), Some((1, true))),
        ] {
            let quorum = |&id| Quorum {
                cluster_id: ClusterId(id),
                members: Vec::new(),
                has_every_pod: false,
            };
            let quorums = responses.iter().map(quorum).collect();
            let found = select_disputed(quorums, 3, Some(ClusterId(1)), on_volume.map(ClusterId));
            let found = found.map(|quorum| (quorum.cluster_id.0, quorum.has_every_pod));
            assert_eq!(found, expected, "{case}");
        }
    }
}
