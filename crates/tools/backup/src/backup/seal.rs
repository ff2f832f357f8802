//! Builds the ID and manifest of a verified snapshot.

use std::path::Path;

use jiff::Timestamp;
use quorate_etcd_files::rows::{Member, bucket};
use quorate_etcd_files::snapfile::SnapshotFile;
use quorate_host::installation::Server;

use super::survey::{MemberState, StatusSurvey};
use crate::error::Result;
use crate::format::backup_id::BackupId;
use crate::format::manifest::{
    Manifest, MemberFacts, Proof, SnapshotFacts, Source, V2Keys, Verdict,
};
use crate::snapshot::{SnapshotContent, file_error, member_facts, stored_alarms};

/// The member and the cluster that a snapshot came from.
#[derive(Clone, Debug)]
pub struct Provenance {
    pub cluster_id: String,
    pub source: Source,
    pub members: Vec<MemberFacts>,
    pub alarms: Vec<String>,
}

impl Provenance {
    /// States where a streamed snapshot came from.
    pub fn of_stream(
        survey: &StatusSurvey,
        state: &MemberState,
        file: &Path,
        content: &SnapshotContent,
    ) -> Result<Self> {
        if !state.is_proxy() {
            return Ok(Self::of_member(survey, state, content));
        }
        let (cluster_id, endpoint) = (state.cluster_id.to_string(), state.endpoint.clone());
        let mut provenance =
            Self::of_file(cluster_id, endpoint, file, content).map_err(file_error)?;
        provenance.source.server_version.clone_from(&state.version);
        Ok(provenance)
    }

    /// Reads the members and alarms from a snapshot whose source member is unknown.
    pub(super) fn of_file(
        cluster_id: String,
        endpoint: String,
        file: &Path,
        content: &SnapshotContent,
    ) -> quorate_etcd_files::Result<Self> {
        let database = SnapshotFile::open(file)?.database()?;
        let mut members: Vec<MemberFacts> = Vec::new();
        if let Some(bucket) = database.bucket(bucket::MEMBERS)? {
            for row in bucket.rows()? {
                members.extend(Member::from_json(&row?.1).map(member_facts));
            }
        }
        members.sort_by(|a, b| a.name.cmp(&b.name));
        let alarms = stored_alarms(&database)?
            .into_iter()
            .map(|alarm| format!("{} member {:x}", alarm.alarm().as_str_name(), alarm.member_id));
        Ok(Self {
            cluster_id,
            source: Source {
                endpoint,
                cluster_version: content.cluster_version.clone(),
                storage_version: content.storage_version.clone(),
                ..Source::default()
            },
            members,
            alarms: alarms.collect(),
        })
    }

    fn of_member(survey: &StatusSurvey, state: &MemberState, content: &SnapshotContent) -> Self {
        let member_name = survey.member(state.member_id).map(|member| member.name.clone());
        let leader = survey.states.iter().find(|state| state.is_leader);
        Self {
            cluster_id: state.cluster_id.to_string(),
            source: Source {
                endpoint: state.endpoint.clone(),
                member_id: format!("{:x}", state.member_id),
                member_name: member_name.unwrap_or_default(),
                is_leader: state.is_leader,
                server: Some(state.server).filter(|server| *server != Server::Unknown),
                server_version: state.version.clone(),
                cluster_version: content.cluster_version.clone(),
                storage_version: state.storage_version.clone(),
                applied_index: leader.map(|leader| leader.applied_index).filter(|n| *n > 0),
            },
            members: survey.members.clone(),
            alarms: survey.alarms.clone(),
        }
    }
}

/// Builds the manifest of a snapshot that is not in the store yet.
pub fn seal(
    provenance: Provenance,
    content: &SnapshotContent,
    (size_bytes, sha256): (u64, String),
    started_at: Timestamp,
) -> Manifest {
    let Provenance { cluster_id, source, members, alarms } = provenance;
    let id = BackupId::new(started_at, content.revision, rand::random());
    Manifest {
        snapshot: SnapshotFacts {
            object: id.snapshot_object(&cluster_id),
            stored: None,
            size_bytes,
            sha256,
            database_sha256: content.database_sha256.clone(),
            revision: content.revision,
            compact_revision: content.compact_revision,
            total_keys: content.total_keys,
            status_hash: content.status_hash,
            hash_kv: content.hash_kv,
        },
        id,
        cluster_id,
        source,
        proof: Proof { verdict: Verdict::Unconfirmed, answers: Vec::new() },
        members,
        alarms,
        started_at,
        finished_at: started_at,
        quota_bytes: None,
        tool_version: quorate_version::RELEASE.to_owned(),
        tool_commit: Some(quorate_version::COMMIT.to_owned()),
        taken_on: Some(crate::system::host_name()),
        lineage: None,
        import: None,
        included: None,
        installation: None,
        v2_keys: V2Keys::default(),
    }
}
