//! Timeline names. A timeline is one continuous history of a cluster: a rollback, for example, starts a new one. The
//! first is named after the cluster id, later ones `ID.2`, `ID.3` and so on.
//!
//! The name is also the timeline's directory in the store and the `cluster_id` of its manifests. The numbers order timelines without
//! trusting a clock.

pub fn cluster_of(timeline: &str) -> &str {
    timeline.split('.').next().unwrap_or_default()
}

/// Whether a directory has the name of a timeline.
pub fn is_timeline(name: &str) -> bool {
    u64::from_str_radix(cluster_of(name), 16).is_ok() || super::import_facts::is_imported(name)
}

pub fn number(timeline: &str) -> u32 {
    timeline.split_once('.').and_then(|(_, number)| number.parse().ok()).unwrap_or(1)
}

pub(crate) fn next(timeline: &str) -> String {
    format!("{}.{}", cluster_of(timeline), number(timeline).saturating_add(1))
}

/// The `--cluster-id` value that selects exactly this timeline. A bare cluster id would select the current one.
pub fn selector(timeline: &str) -> String {
    format!("{}.{}", cluster_of(timeline), number(timeline))
}

/// Whether a `--cluster-id` value includes this timeline.
pub fn is_of(timeline: &str, scope: &str) -> bool {
    let scope = scope.trim();
    scope.eq_ignore_ascii_case(cluster_of(timeline))
        || scope.eq_ignore_ascii_case(&selector(timeline))
}

/// Like [`is_of`]. Without a `--cluster-id`, every timeline is included.
pub fn in_scope(timeline: &str, scope: Option<&str>) -> bool {
    scope.is_none_or(|scope| is_of(timeline, scope))
}

/// The policy belongs to the whole cluster, so it is in the directory of its first timeline.
pub fn policy_object(cluster_id: &str) -> String {
    format!("{cluster_id}/policy.json")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scope_names_a_cluster_or_one_timeline() {
        assert!(is_of("ab", "ab") && is_of("ab.3", " AB ") && is_of("ab", "ab.1"));
        assert!(!is_of("ab.3", "ab.1") && !is_of("ab", "ab.3") && !is_of("abc", "ab"));
        assert_eq!([next("ab"), next("ab.9")], ["ab.2", "ab.10"]);
    }
}
