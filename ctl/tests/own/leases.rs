//! Checks that `lease prune` revokes unused leases and keeps the others.

use super::{ctl_ok, json};
use std::time::Duration;
use testbed::{Cluster, Version, reference};

#[test]
fn prune_revokes_only_unused_leases() {
    let (dir, program) = (tempfile::tempdir().unwrap(), reference(Version::V3_7_4, "etcd"));
    let cluster = Cluster::launch(&program, dir.path(), 1, &[]);
    let endpoint = format!("--endpoints={}", cluster.client_urls()[0]);
    let [unused, with_key, renewed] = [(); 3].map(|()| {
        let granted = ctl_ok(&[&endpoint, "lease", "grant", "3600"]);
        granted.split(' ').nth(1).unwrap().to_owned()
    });
    ctl_ok(&[&endpoint, "put", "key", "value", "--lease", &with_key]);
    let prune = |flag: &str| {
        std::thread::scope(|scope| {
            let pruning =
                scope.spawn(|| json(&[&endpoint, "lease", "prune", "--include-recent", flag]));
            while !pruning.is_finished() {
                ctl_ok(&[&endpoint, "lease", "keep-alive", "--once", &renewed]);
                std::thread::sleep(Duration::from_millis(500));
            }
            assert_eq!(pruning.join().unwrap()["unused"], 1);
        });
        let left = ctl_ok(&[&endpoint, "lease", "list"]);
        [&unused, &with_key, &renewed].map(|id| left.contains(id))
    };
    let cautious = json(&[&endpoint, "lease", "prune"]);
    assert!(cautious["unused"] == 0 && cautious["recent"] == 2, "{cautious}");
    assert_eq!(prune("--dry-run"), [true; 3]);
    assert_eq!(prune("--dry-run=false"), [false, true, true]);
}
