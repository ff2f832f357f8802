//! Applies the entries that affect no key: membership changes, member attributes, cluster version, downgrade state and
//! alarms.

use super::applier::{Applier, Refusal};
use super::outcome::Reply;
use quorate_proto::etcdserverpb::alarm_request::AlarmAction;
use quorate_proto::etcdserverpb::{AlarmMember, AlarmRequest, AlarmType};
use quorate_proto::membershippb::{
    ClusterMemberAttrSetRequest, ClusterVersionSetRequest, DowngradeInfoSetRequest,
};
use quorate_proto::raftpb::ConfChangeType;
use quorate_raft::{Fatal, MembershipChange};
use quorate_state::alarm;
use quorate_state::cluster::{
    ClusterState, ConfChangeContext, DowngradeInfo, Member, member_row_key,
};
use quorate_storage::{Batch, Keyspace};

/// The `meta` row that holds the raft membership. etcd's readers ignore it.
pub(super) const MEMBERSHIP_ROW: &[u8] = b"quorate_membership";

/// Logs how `member` differs from its record in `cluster`, with etcd's messages and fields.
fn log_change(cluster: &ClusterState, member: &Member) {
    let cluster_id = format_args!("{:x}", cluster.cluster_id());
    let local_member_id = format_args!("{:x}", cluster.local_id());
    let id = format_args!("{:x}", member.id);
    match cluster.member(member.id) {
        None => tracing::info!(
            cluster_id,
            local_member_id,
            added_peer_id = id,
            added_peer_peer_urls = ?member.peer_urls,
            added_peer_is_learner = member.is_learner,
            "added member"
        ),
        Some(known) if known.is_learner && !member.is_learner => {
            tracing::info!(cluster_id, local_member_id, promoted_member_id = id, "promote member");
        }
        Some(known) if known.peer_urls != member.peer_urls => tracing::info!(
            cluster_id,
            local_member_id,
            updated_remote_peer_id = id,
            updated_remote_peer_urls = ?member.peer_urls,
            updated_remote_peer_is_learner = member.is_learner,
            "updated member"
        ),
        Some(_) => {}
    }
}

impl Applier {
    /// Applies a membership change to the `members` rows and to the in-memory cluster state.
    pub(super) fn apply_membership(
        &mut self,
        batch: &mut Batch,
        change: &MembershipChange,
    ) -> Result<(), Fatal> {
        let id = change.change.node_id();
        let cluster = self.state.cluster.clone();
        let conf_state = super::applier::conf_state_row(&change.after.membership);
        batch.put(Keyspace::Meta, MEMBERSHIP_ROW, change.after.encode());
        batch.put(Keyspace::Meta, &b"confState"[..], conf_state);
        self.membership = change.after.clone();
        if change.change.r#type() == ConfChangeType::ConfChangeRemoveNode {
            if let Some(removed) = cluster.member(id) {
                tracing::info!(
                    cluster_id = format_args!("{:x}", cluster.cluster_id()),
                    local_member_id = format_args!("{:x}", cluster.local_id()),
                    removed_remote_peer_id = format_args!("{id:x}"),
                    removed_remote_peer_urls = ?removed.peer_urls,
                    removed_remote_peer_is_learner = removed.is_learner,
                    "removed member"
                );
            }
            cluster.remove_member(id);
            batch.delete(Keyspace::Members, member_row_key(id));
            batch.put(Keyspace::MembersRemoved, member_row_key(id), &b"removed"[..]);
            return Ok(());
        }
        // An add, update or promotion. Start from the entry's context, keep the name and client URLs that the member
        // has published, and take its peer URLs and role from the new raft membership.
        let mut member = match change.change.context() {
            [] => Member::default(),
            json => {
                let context: ConfChangeContext = serde_json::from_slice(json).map_err(|error| {
                    Fatal::new(format_args!(
                        "configuration change of member {id:x} is damaged: {error}"
                    ))
                })?;
                context.member
            }
        };
        member.id = id;
        if let Some(known) = cluster.member(id) {
            member.name = known.name.clone();
            member.client_urls = known.client_urls.clone();
        }
        if let Some(peer) = change.after.membership.members.get(&id) {
            member.peer_urls = peer.peer_urls.clone();
            member.is_learner = peer.is_learner;
        }
        log_change(&cluster, &member);
        self.put_member(batch, member);
        Ok(())
    }

    fn put_member(&self, batch: &mut Batch, member: Member) {
        batch.put(Keyspace::Members, member_row_key(member.id), member.to_json());
        self.state.cluster.put_member(member);
    }

    pub(super) fn apply_attributes(
        &mut self,
        batch: &mut Batch,
        request: &ClusterMemberAttrSetRequest,
    ) -> Reply {
        let attributes = request.member_attributes.clone().unwrap_or_default();
        // Do not recreate a member that has been removed in the meantime.
        if let Some(known) = self.state.cluster.member(request.member_id) {
            let mut member = Member::clone(&known);
            member.name = attributes.name;
            member.client_urls = attributes.client_urls;
            self.put_member(batch, member);
        }
        Reply::Done { revision: self.writer.revision() }
    }

    pub(super) fn apply_cluster_version(
        &mut self,
        batch: &mut Batch,
        request: &ClusterVersionSetRequest,
    ) -> Reply {
        batch.put(Keyspace::Cluster, &b"clusterVersion"[..], request.ver.clone());
        self.state.cluster.set_version(request.ver.clone());
        Reply::Done { revision: self.writer.revision() }
    }

    pub(super) fn apply_downgrade(
        &mut self,
        batch: &mut Batch,
        request: &DowngradeInfoSetRequest,
    ) -> Reply {
        let info = DowngradeInfo { enabled: request.enabled, target_version: request.ver.clone() };
        let row =
            serde_json::json!({ "target-version": info.target_version, "enabled": info.enabled });
        batch.put(Keyspace::Cluster, &b"downgrade"[..], row.to_string());
        self.state.cluster.set_downgrade(info);
        Reply::Done { revision: self.writer.revision() }
    }

    pub(super) fn apply_alarm(
        &mut self,
        batch: &mut Batch,
        request: &AlarmRequest,
    ) -> Result<Reply, Refusal> {
        let alarms = self.state.alarms.clone();
        let alarm = AlarmMember { member_id: request.member_id, alarm: request.alarm };
        let kind = request.alarm();
        let listed = match request.action() {
            AlarmAction::Get => alarms.list(kind),
            AlarmAction::Activate if kind == AlarmType::None => Vec::new(),
            AlarmAction::Activate => {
                if alarms.activate(alarm) {
                    batch.put(Keyspace::Alarm, alarm::row_key(alarm), bytes::Bytes::new());
                }
                vec![alarm]
            }
            AlarmAction::Deactivate if alarms.deactivate(alarm) => {
                batch.delete(Keyspace::Alarm, alarm::row_key(alarm));
                vec![alarm]
            }
            AlarmAction::Deactivate => Vec::new(),
        };
        Ok(Reply::Alarm { revision: self.writer.revision(), alarms: listed })
    }
}
