//! Warns about what deltas cannot reproduce: the TTL of a lease that was not recorded, and changes to users and roles.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use prost::Message;
use quorate_advice::text::printable;
use quorate_etcd_files::rows::bucket;
use quorate_etcd_files::snapfile::SnapshotFile;
use quorate_proto::leasepb::Lease;
use quorate_proto::mvccpb::Event;

use super::resolver::{Plan, Stop};
use crate::catalogue::Catalogue;
use crate::format::delta::{LeaseFacts, UNKNOWN_LEASE_TTL};
use crate::format::manifest::Manifest;

/// The auth revision of a cluster that has never had a user or a role.
const INITIAL_AUTH_REVISION: u64 = 1;

/// Tracks the live keys whose lease has no recorded TTL.
#[derive(Default)]
pub(super) struct UnknownLeases {
    /// The IDs of the leases whose TTL is known.
    known: BTreeSet<i64>,
    /// The other leased keys, each with its lease ID.
    keys: BTreeMap<Vec<u8>, i64>,
}

impl UnknownLeases {
    /// Starts with the leases in the snapshot file `base`.
    pub(super) fn after(base: &Path) -> quorate_etcd_files::Result<Self> {
        let (database, mut leases) = (SnapshotFile::open(base)?.database()?, Self::default());
        if let Some(bucket) = database.bucket(bucket::LEASE)? {
            for row in bucket.rows()? {
                leases.known.extend(Lease::decode(&row?.1[..]).map(|lease| lease.id));
            }
        }
        Ok(leases)
    }

    pub(super) fn extend(&mut self, events: &[&Event], leases: &[LeaseFacts]) {
        self.known.extend(leases.iter().map(|lease| lease.id));
        for kv in events.iter().filter_map(|event| event.kv.as_ref()) {
            // A deletion has no lease.
            match kv.lease == 0 || self.known.contains(&kv.lease) {
                true => self.keys.remove(&kv.key[..]),
                false => self.keys.insert(kv.key.to_vec(), kv.lease),
            };
        }
    }

    pub(super) fn warning(&self) -> Option<String> {
        let mut keys = self.keys.iter().filter(|(_, lease)| !self.known.contains(lease));
        let first = printable(keys.next()?.0);
        let keys = match keys.count() {
            0 => format!("key {first}"),
            n => format!("key {first} and {n} more"),
        };
        Some(format!(
            "{keys} will expire {UNKNOWN_LEASE_TTL} s after the cluster starts, unless renewed: the lease's original TTL was not recorded"
        ))
    }
}

/// A backup, usable or not, which shows that users or roles changed between `base` and `revision`.
pub(super) fn backup_with_newer_users<'a>(
    catalogue: &'a Catalogue,
    base: &Manifest,
    revision: i64,
) -> Option<&'a Manifest> {
    let auth_revision = |backup: &Manifest| backup.lineage.as_ref()?.auth_revision;
    let before = auth_revision(base).unwrap_or_default().max(INITIAL_AUTH_REVISION);
    catalogue.manifests(&base.cluster_id).find(|backup| {
        backup.is_valid_backup()
            && backup.import.is_none()
            && backup.captured_at() > base.captured_at()
            && (base.snapshot.revision..=revision).contains(&backup.snapshot.revision)
            && auth_revision(backup) > Some(before)
    })
}

/// Warns unless the next backup shows that users and roles stayed the same, or the cluster has none.
pub(super) fn auth_warning(
    catalogue: &Catalogue,
    plan: &Plan,
    base_auth_revision: Option<u64>,
    revision: i64,
) -> Option<String> {
    let base = &plan.base;
    if plan.stop == Stop::Revision(base.snapshot.revision) {
        return None;
    }
    let next = catalogue
        .valid_backups(Some(&base.cluster_id))
        .filter(|backup| {
            backup.snapshot.revision >= revision && backup.captured_at() > base.captured_at()
        })
        .min_by_key(|backup| backup.captured_at());
    let before = base_auth_revision.unwrap_or_default().max(INITIAL_AUTH_REVISION);
    let may_differ = match next.and_then(|next| next.lineage.as_ref()?.auth_revision) {
        Some(after) => after > before,
        None => before > INITIAL_AUTH_REVISION,
    };
    if !may_differ && backup_with_newer_users(catalogue, base, revision).is_none() {
        return None;
    }
    Some(format!(
        "users and roles are restored as of the full backup of {:.0}: repeat any later change, such as a deleted user or a new password",
        base.captured_at()
    ))
}
