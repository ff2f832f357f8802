//! Gathers the facts for the start decision from the volume, the Kubernetes API and the members.
//!
//! The record is the state that the pods of a Helm release share, in the ConfigMap
//! `RELEASE-cluster`.

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use jiff::Timestamp;
use quorate_client::{Client, ClientError, EtcdError, Obstacle};
use quorate_cluster::membership::Membership;
use quorate_cluster::model::{ClusterId, MemberId};
use quorate_proto::etcdserverpb::Member;

use super::{Kubernetes, Pod, Record, Release, Volume};
use crate::error::Result;

pub struct Situation {
    pub ordinal: u32,
    /// The StatefulSet's replica count, or the target of a scale-down that is under way.
    pub wanted_members: u32,
    pub volume: Volume,
    pub record: Record,
    pub quorum: Result<Quorum, Unconfirmed>,
}

/// The members of the release's cluster, as a quorum has just confirmed them.
pub struct Quorum {
    pub cluster_id: ClusterId,
    pub members: Vec<Member>,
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

impl Quorum {
    pub fn has_member(&self, id: MemberId) -> bool {
        self.members.iter().any(|member| member.id == id.0)
    }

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
        let quorum = self.find_quorum(record.cluster_id).await;
        if quorum.is_err() {
            // The failed search took seconds, in which a recovery may have begun.
            record = self.api.record().await?;
        }
        let wanted_members = record.wanted_members(scale, Timestamp::now());
        Ok(Situation { ordinal: self.pod.ordinal, wanted_members, volume, record, quorum })
    }

    async fn find_quorum(&mut self, expected: Option<ClusterId>) -> Result<Quorum, Unconfirmed> {
        if let Some(client) = self.preferred.and_then(|index| self.clients.get(index))
            && let Ok(quorum) = list_members(client, expected).await
        {
            return Ok(quorum);
        }
        self.preferred = None;
        let ask = |(index, client)| async move { (index, list_members(client, expected).await) };
        let mut responses: FuturesUnordered<_> = self.clients.iter().enumerate().map(ask).collect();
        let mut cause = Unconfirmed::NoResponse;
        while let Some((index, response)) = responses.next().await {
            match response {
                Ok(quorum) => {
                    self.preferred = Some(index);
                    return Ok(quorum);
                }
                Err(other) => cause = cause.max(other),
            }
        }
        Err(cause)
    }
}

/// The member list is linearizable, so a response proves a quorum. A response from another cluster does not count.
async fn list_members(client: &Client, expected: Option<ClusterId>) -> Result<Quorum, Unconfirmed> {
    let list = client.cluster().member_list().await.map_err(|error| Unconfirmed::from(&error))?;
    let cluster_id = ClusterId(list.header.unwrap_or_default().cluster_id);
    match expected.is_none_or(|expected| expected == cluster_id) {
        true => Ok(Quorum { cluster_id, members: list.members }),
        false => Err(Unconfirmed::NoResponse),
    }
}
