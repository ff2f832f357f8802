//! Fits restored data and the backend quota to each other. A database at its quota rejects writes.

use quorate_etcd_files::datadir::FreePages;

use crate::format::manifest::Manifest;

/// The default backend quota, in bytes.
pub const QUOTA_DEFAULT: u64 = 2 << 30;
/// The smallest quota for a large database. It is the maximum that etcd recommends.
const QUOTA_LARGE: u64 = 8 << 30;
/// Stands in for a quota that was not recorded. No cluster in use has a smaller one.
const QUOTA_SMALL: u64 = 32 << 20;

/// Whether a base backup and `added_bytes` of rows fill at most half of the quota, or are little more than a base that fits.
/// Deltas do not record compactions, so their history can be far larger than the cluster ever was.
pub fn has_room_for_history(base_bytes: u64, added_bytes: u64, cluster_quota: Option<u64>) -> bool {
    // The restored cluster may run with the default, and its pages may be only half full.
    let quota = cluster_quota.unwrap_or(QUOTA_SMALL).min(QUOTA_DEFAULT);
    let growth = 2 * added_bytes;
    let total = base_bytes + growth;
    total <= quota / 2 || (growth <= base_bytes / 4 && !is_tight(total, quota))
}

/// The quota, in bytes, for a database of this size. `None` if the default leaves 25% headroom.
pub fn quota_for(size_bytes: u64) -> Option<u64> {
    is_tight(size_bytes, QUOTA_DEFAULT)
        .then(|| (size_bytes * 3 / 2).next_multiple_of(1 << 30).max(QUOTA_LARGE))
}

/// The quota that a restored member must be started with. `None` if both the default and the quota that the cluster had
/// leave 25% headroom.
pub fn quota_to_set(size_bytes: u64, cluster_quota: Option<u64>) -> Option<u64> {
    match cluster_quota {
        Some(quota) if is_tight(size_bytes, quota) => {
            Some(quota_for(size_bytes).unwrap_or((size_bytes * 3 / 2).next_multiple_of(1 << 20)))
        }
        Some(quota) => is_tight(size_bytes, QUOTA_DEFAULT).then_some(quota),
        None => quota_for(size_bytes),
    }
}

/// The quota counts free pages too, so a restore drops them from a database that is close to it.
pub fn free_pages_of(backup: &Manifest) -> FreePages {
    let has_alarm = backup.alarms.iter().any(|alarm| alarm.contains("NOSPACE"));
    let is_tight =
        is_tight(backup.snapshot.size_bytes, backup.quota_bytes.unwrap_or(QUOTA_DEFAULT));
    if has_alarm || is_tight { FreePages::Drop } else { FreePages::Keep }
}

/// Whether the quota leaves less than 25% headroom.
pub fn is_tight(size_bytes: u64, quota: u64) -> bool {
    size_bytes + size_bytes / 4 > quota
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A large database gets 50% headroom, and at least `QUOTA_LARGE`.
    #[test]
    fn large_databases_need_a_quota() {
        assert_eq!(quota_for(1 << 30), None);
        assert_eq!(quota_for(2 << 30), Some(8 << 30));
        assert_eq!(quota_for(7 << 30), Some(11 << 30));
    }

    #[test]
    fn history_is_kept_if_it_is_small_beside_the_quota_or_the_base() {
        let has_room =
            |base: u64, added: u64| has_room_for_history(base << 20, added << 20, Some(8 << 30));
        assert!(has_room(100, 400) && !has_room(100, 500));
        assert!(has_room(1200, 100) && !has_room(1200, 200));
        assert!(!has_room(1700, 1));
    }

    #[test]
    fn a_quota_is_named_if_the_default_or_the_old_one_is_too_small() {
        assert_eq!(quota_to_set(10 << 20, Some(30 << 20)), None);
        assert_eq!(quota_to_set(28 << 20, Some(30 << 20)), Some(42 << 20));
        assert_eq!(quota_to_set(3 << 30, Some(4 << 30)), Some(4 << 30));
        assert_eq!(quota_to_set(3 << 30, Some(3 << 30)), Some(8 << 30));
        assert_eq!(quota_to_set(3 << 30, None), Some(8 << 30));
    }
}
