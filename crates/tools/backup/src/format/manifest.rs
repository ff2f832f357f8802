//! The manifest describes one backup. It is written last, and a backup is valid only once it exists.
//!
//! It is stored as `{"format": …, "format_version": …, "sha256": …, "manifest": {…}}`. The hash covers the exact text of the inner
//! object, so a modified or truncated manifest is rejected. A newer format version is rejected too.

use jiff::Timestamp;
use quorate_host::installation::Server;
use quorate_observe::MemberId;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::error::{BackupError, Result};
use crate::format::backup_id::BackupId;
use crate::format::import_facts::ImportFacts;
use crate::format::included_facts::IncludedFacts;
use crate::format::installation_facts::{InstallationFacts, ignore_unreadable};
use crate::format::origin::{Lineage, Origin};
use crate::format::packing::StoredFacts;
use crate::system::file_hash::Sha256;
use crate::system::space::Sizes;

/// Marks the file as ours.
const FORMAT: &str = "quorate-backup-manifest";
/// The format version that is written, and the newest that is read. Version 2 adds compressed and encrypted snapshots.
const FORMAT_VERSION: u32 = 2;
/// Largest manifest accepted, in bytes; a real one has about 2 KiB.
pub const MANIFEST_SIZE_MAX: u64 = 1 << 20;

/// Facts about one backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    pub id: BackupId,
    /// The timeline: the cluster id in hexadecimal, followed by `.N` from the second timeline on.
    pub cluster_id: String,
    pub source: Source,
    pub snapshot: SnapshotFacts,
    /// The result of the cross-check with other members.
    pub proof: Proof,
    /// The cluster's members at that time.
    pub members: Vec<MemberFacts>,
    /// Alarms raised at that time, for example `NOSPACE`. A restore raises them again.
    pub alarms: Vec<String>,
    /// The source member's `--quota-backend-bytes`. Absent if it reported none, or an older release took the backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota_bytes: Option<u64>,
    /// Start of the run.
    pub started_at: Timestamp,
    /// When the upload and the read-back finished.
    pub finished_at: Timestamp,
    /// Version of the program that wrote this.
    pub tool_version: String,
    /// The commit that this program was built from. Absent before 0.2.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tool_commit: Option<String>,
    /// The name of the host that took the backup. It tells a recovery from a rehearsal if the members' addresses do not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub taken_on: Option<String>,
    /// Absent in manifests of older releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lineage: Option<Lineage>,
    /// Present if another tool wrote the snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub import: Option<ImportFacts>,
    /// The files of `--include`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub included: Option<IncludedFacts>,
    /// How the member on the agent's host was installed. Absent if that host had none, or an older release took the backup.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "ignore_unreadable"
    )]
    pub installation: Option<Box<InstallationFacts>>,
    #[serde(default, skip_serializing_if = "V2Keys::is_default")]
    pub v2_keys: V2Keys,
}

/// The keys of etcd's v2 API, which its snapshots lack.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct V2Keys {
    /// The cluster had some, and the snapshot lacks them.
    pub are_omitted: bool,
    /// The operator has passed `--ignore-v2-keys`, for this backup or an earlier one.
    pub are_ignored: bool,
}

impl V2Keys {
    pub fn is_incomplete(self) -> bool {
        self.are_omitted && !self.are_ignored
    }

    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// Where a snapshot came from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// Endpoint that streamed it, or the data directory it was rescued from.
    pub endpoint: String,
    /// Member id, hexadecimal.
    pub member_id: String,
    pub member_name: String,
    /// True when that member led the cluster.
    pub is_leader: bool,
    /// Absent if the member did not show it, or an older release took the backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<Server>,
    /// Server version, for example `3.7.4`.
    pub server_version: String,
    /// Cluster version, for example `3.7.0`; empty when not known.
    pub cluster_version: String,
    /// Storage version, for example `3.7.0`; empty before 3.6.
    pub storage_version: String,
    /// The leader's applied index at that time, if it was queried.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub applied_index: Option<u64>,
}

/// The snapshot file, as it is in the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotFacts {
    /// Object name, relative to the store.
    pub object: String,
    /// Present if the object is compressed or encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored: Option<StoredFacts>,
    /// File size in bytes, digest included.
    pub size_bytes: u64,
    /// SHA-256 of the whole file.
    pub sha256: String,
    /// SHA-256 of the database alone: the digest at the end of the file.
    pub database_sha256: String,
    /// Newest revision in it.
    pub revision: i64,
    /// Compact revision, -1 for a store never compacted.
    pub compact_revision: i64,
    /// Live keys.
    pub total_keys: u64,
    /// The hash `etcdutl snapshot status` prints.
    pub status_hash: u32,
    /// HashKV at `revision`, computed from the file.
    pub hash_kv: u32,
}

impl SnapshotFacts {
    pub fn sizes(&self) -> Sizes {
        Sizes { database: self.size_bytes, ..Sizes::default() }
    }

    /// Size of the object in the store, in bytes.
    pub fn object_bytes(&self) -> u64 {
        self.stored.as_ref().map_or(self.size_bytes, |stored| stored.size_bytes)
    }

    /// The public keys that it is encrypted to. `None` if it is not encrypted, and empty if an older release encrypted it.
    pub fn recipients(&self) -> Option<&[String]> {
        let stored = self.stored.as_ref().filter(|stored| stored.encryption.is_some())?;
        Some(&stored.recipients)
    }

    /// SHA-256 of the object in the store.
    pub fn object_sha256(&self) -> &str {
        self.stored.as_ref().map_or(&self.sha256, |stored| &stored.sha256)
    }
}

/// Whether other members confirm the content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proof {
    /// Summary over all members asked.
    pub verdict: Verdict,
    /// One answer per member.
    pub answers: Vec<HashAnswer>,
}

/// The overall result of the cross-check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// At least one other member has the same hash, and most of those that could be compared do.
    Confirmed,
    /// No other member could be compared: there is none, none answered, or all had compacted further.
    Unconfirmed,
    /// At least as many members disagree with the hash as agree. The backup is not valid.
    Disputed,
}

impl Verdict {
    /// Decides by majority. The member that provided the snapshot is not in `answers`, and counts as one vote in
    /// favour.
    pub fn of(answers: &[HashAnswer]) -> Self {
        let n_with = |outcome| answers.iter().filter(|answer| answer.outcome == outcome).count();
        let (n_equal, n_different) = (n_with(HashOutcome::Equal), n_with(HashOutcome::Different));
        let has_majority = 1 + n_equal > n_different;
        match has_majority {
            false => Self::Disputed,
            true if n_equal > 0 => Self::Confirmed,
            true => Self::Unconfirmed,
        }
    }
}

/// What one member answered.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HashAnswer {
    pub endpoint: String,
    /// Member id, hexadecimal.
    pub member_id: String,
    pub outcome: HashOutcome,
    /// The member's HashKV.
    pub hash: Option<u32>,
    /// The compact revision at which the member computed its hash.
    pub compact_revision: Option<i64>,
    /// Why it could not be compared.
    pub detail: Option<String>,
}

/// Outcome of one comparison.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HashOutcome {
    /// Same hash for the same revision and compact revision.
    Equal,
    /// A different hash for the same revision and compact revision.
    Different,
    /// No answer that could be compared.
    #[default]
    NotComparable,
}

/// One member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberFacts {
    /// Member id, hexadecimal.
    pub id: String,
    /// Name; empty for one that never started.
    pub name: String,
    pub peer_urls: Vec<String>,
    pub client_urls: Vec<String>,
    pub is_learner: bool,
}

impl quorate_observe::Listed for MemberFacts {
    fn is_learner(&self) -> bool {
        self.is_learner
    }
}

impl MemberFacts {
    /// For messages. A member has no name until it has served.
    pub fn label(&self) -> &str {
        match self.peer_urls.first() {
            Some(url) if self.name.is_empty() => quorate_net::host_of(url),
            _ => &self.name,
        }
    }

    /// A malformed ID yields 0, which no member has.
    pub fn member_id(&self) -> MemberId {
        self.id.parse().unwrap_or(MemberId(0))
    }
}

#[derive(Serialize, Deserialize)]
struct Envelope<'a> {
    format: String,
    format_version: u32,
    sha256: String,
    #[serde(borrow)]
    manifest: &'a RawValue,
}

impl Manifest {
    /// The name of this manifest in the store.
    pub fn object(&self) -> String {
        self.id.manifest_object(&self.cluster_id)
    }

    /// The server that the backup is from.
    pub fn server(&self) -> Server {
        let installed = self.installation.as_ref().map(|installation| installation.server);
        self.source.server.or(installed).unwrap_or(Server::Unknown)
    }

    /// True unless the backup is disputed (other members reported a different hash). Only valid backups count for
    /// retention and as `latest`.
    pub fn is_valid_backup(&self) -> bool {
        self.proof.verdict != Verdict::Disputed
    }

    /// The backup holds no change from after this time.
    pub fn captured_at(&self) -> Timestamp {
        self.lineage.as_ref().map_or(self.finished_at, |lineage| lineage.captured_at)
    }

    /// False if the source member may have been partitioned from the quorum. The backup may then lack changes that were
    /// committed before it started.
    pub fn has_quorum(&self) -> bool {
        self.lineage.as_ref().is_none_or(|lineage| lineage.has_quorum)
    }

    /// How the timeline started. Only for the first backup of a timeline that has a predecessor.
    pub fn new_timeline(&self) -> Option<&Origin> {
        let origin = self.lineage.as_ref()?.origin.as_ref()?;
        (origin.began_at == self.captured_at() && origin.parent.is_some()).then_some(origin)
    }

    /// Whether the store had no backup of this cluster, or of one that it was restored from.
    pub fn is_first_of_cluster(&self) -> bool {
        let origin = self.lineage.as_ref().and_then(|lineage| lineage.origin.as_ref());
        origin
            .is_some_and(|origin| origin.began_at == self.captured_at() && origin.parent.is_none())
    }

    /// Like [`Manifest::new_timeline`], but only with evidence that the cluster was restored, wiped or replaced.
    pub fn history_break(&self) -> Option<&Origin> {
        self.new_timeline().filter(|origin| origin.is_break())
    }

    /// The number of keys without a lease. Older releases did not record it.
    pub fn permanent_keys(&self) -> Option<u64> {
        Some(self.lineage.as_ref()?.digest()?.1.permanent_keys)
    }

    /// The members that disagree with the majority. Empty if there is no majority.
    pub fn contradicting(&self) -> impl Iterator<Item = &HashAnswer> {
        let has_majority = self.proof.verdict == Verdict::Confirmed;
        let answers = self.proof.answers.iter();
        answers.filter(move |answer| has_majority && answer.outcome == HashOutcome::Different)
    }

    /// A warning about data that an imported file may be missing.
    pub fn import_warning(&self) -> Option<String> {
        self.import.as_ref()?.warning()
    }

    /// The bytes to store.
    pub fn encode(&self) -> Vec<u8> {
        let inner = serde_json::value::to_raw_value(self).expect("a manifest is plain data");
        let envelope = Envelope {
            format: FORMAT.to_owned(),
            format_version: FORMAT_VERSION,
            sha256: hex::encode(Sha256::digest(inner.get())),
            manifest: &inner,
        };
        let mut bytes = serde_json::to_vec(&envelope).expect("a manifest is plain data");
        bytes.push(b'\n');
        bytes
    }

    /// Reads stored bytes. `name` is the object's, for the error text.
    ///
    /// # Errors
    /// [`BackupError::Integrity`] for a foreign, newer, modified or truncated manifest.
    pub fn decode(name: &str, bytes: &[u8]) -> Result<Self> {
        let damaged = |what: String| BackupError::damaged(format!("manifest {name} {what}"));
        let envelope: Envelope<'_> = serde_json::from_slice(bytes)
            .map_err(|error| damaged(format!("is not a manifest: {error}")))?;
        if envelope.format != FORMAT {
            return Err(damaged(format!("has the foreign format \"{}\"", envelope.format)));
        }
        if envelope.format_version > FORMAT_VERSION {
            return Err(BackupError::Integrity {
                what: format!(
                    "manifest {name} has format version {}, this program reads up to {FORMAT_VERSION}",
                    envelope.format_version
                ),
                hint: "Use the newer release of Quorate that wrote it.".into(),
            });
        }
        let sha256 = hex::encode(Sha256::digest(envelope.manifest.get()));
        if sha256 != envelope.sha256 {
            let expected = envelope.sha256;
            return Err(damaged(format!(
                "was changed: its text hashes to {sha256}, expected {expected}"
            )));
        }
        let mut manifest: Self = serde_json::from_str(envelope.manifest.get())
            .map_err(|error| damaged(format!("has missing or invalid fields: {error}")))?;
        // Recompute the verdict, because some stored manifests say "disputed" although a majority confirmed the backup.
        if manifest.proof.verdict == Verdict::Disputed {
            manifest.proof.verdict = Verdict::of(&manifest.proof.answers);
        }
        Ok(manifest)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A manifest with plausible facts.
    pub fn sample(id: &str) -> Manifest {
        Manifest {
            id: id.parse().expect("an id"),
            cluster_id: "cdf818194e3a8c32".into(),
            source: Source { endpoint: "http://127.0.0.1:2379".into(), ..Source::default() },
            snapshot: SnapshotFacts {
                object: "cdf818194e3a8c32/x.db".into(),
                stored: None,
                size_bytes: 20_512,
                sha256: "00".repeat(32),
                database_sha256: "11".repeat(32),
                revision: 7,
                compact_revision: -1,
                total_keys: 3,
                status_hash: 1,
                hash_kv: 2,
            },
            proof: Proof { verdict: Verdict::Confirmed, answers: vec![] },
            members: vec![MemberFacts {
                id: "8e9e05c52164694d".into(),
                name: "m1".into(),
                peer_urls: vec!["http://127.0.0.1:2380".into()],
                client_urls: vec!["http://127.0.0.1:2379".into()],
                is_learner: false,
            }],
            alarms: vec![],
            quota_bytes: None,
            started_at: "2026-11-21T08:58:57Z".parse().expect("a timestamp"),
            finished_at: "2026-11-21T08:58:59Z".parse().expect("a timestamp"),
            tool_version: "0.1.0".into(),
            tool_commit: None,
            taken_on: None,
            lineage: None,
            import: None,
            included: None,
            installation: None,
            v2_keys: V2Keys::default(),
        }
    }

    const ID: &str = "20261121T085857Z-7-0123abcd";

    #[test]
    fn the_majority_of_hashes_decides() {
        let of = |n_equal, n_different, n_silent| {
            let outcomes = [
                vec![HashOutcome::Equal; n_equal],
                vec![HashOutcome::Different; n_different],
                vec![HashOutcome::NotComparable; n_silent],
            ];
            let answer = |outcome| HashAnswer { outcome, ..HashAnswer::default() };
            Verdict::of(&outcomes.concat().into_iter().map(answer).collect::<Vec<_>>())
        };
        assert_eq!([of(2, 0, 0), of(1, 1, 0), of(1, 0, 1)], [Verdict::Confirmed; 3]);
        assert_eq!(of(0, 0, 2), Verdict::Unconfirmed);
        assert_eq!([of(0, 1, 0), of(0, 2, 0), of(1, 2, 1)], [Verdict::Disputed; 3]);
    }

    #[test]
    fn round_trip() {
        let manifest = sample(ID);
        assert_eq!(Manifest::decode("m", &manifest.encode()).expect("reads"), manifest);
    }

    #[test]
    fn an_installation_of_a_later_release_does_not_hide_the_backup() {
        let mut json = serde_json::to_value(sample(ID)).expect("plain data");
        json["installation"] = serde_json::json!({ "kind": "not_invented_yet" });
        assert_eq!(serde_json::from_value::<Manifest>(json).expect("reads"), sample(ID));
    }

    #[test]
    fn every_changed_byte_is_rejected() {
        let good = sample(ID).encode();
        for position in 0..good.len() - 1 {
            let mut bad = good.clone();
            bad[position] ^= 0x04;
            let decoded = Manifest::decode("m", &bad);
            assert!(decoded.is_err(), "byte {position}: {:?}", String::from_utf8_lossy(&bad));
            assert_eq!(decoded.expect_err("refused").exit_code(), 3);
        }
        assert!(Manifest::decode("m", &good[..good.len() / 2]).is_err(), "a cut manifest");
    }

    #[test]
    fn a_newer_format_is_rejected() {
        let text = String::from_utf8(sample(ID).encode()).expect("text");
        let older = text.replacen("\"format_version\":2", "\"format_version\":1", 1);
        assert!(older != text && Manifest::decode("m", older.as_bytes()).is_ok());
        let newer = text.replacen("\"format_version\":2", "\"format_version\":3", 1);
        let error = Manifest::decode("m", newer.as_bytes()).expect_err("refused");
        let hint = error.hint().unwrap().render(&quorate_advice::Place::default());
        assert!(hint.contains("newer"), "{error}");
    }
}
