//! Checks that `lease prune` revokes unused leases and keeps the others.

use crate::lab::Lab;
use std::time::Duration;
use testbed::Version;

#[test]
fn prune_revokes_only_unused_leases() {
    let lab = Lab::etcd(Version::V3_7_4, 1);
    let [unused, with_key, renewed] = [(); 3].map(|()| {
        let granted = lab.ok(&["lease", "grant", "3600"]);
        granted.split(' ').nth(1).unwrap().to_owned()
    });
    lab.ok(&["put", "key", "value", "--lease", &with_key]);
    let prune = |flag: &str| {
        std::thread::scope(|scope| {
            let pruning = scope.spawn(|| lab.json(&["lease", "prune", "--include-recent", flag]));
            while !pruning.is_finished() {
                lab.ok(&["lease", "keep-alive", "--once", &renewed]);
                std::thread::sleep(Duration::from_millis(500));
            }
            assert_eq!(pruning.join().unwrap()["unused"], 1);
        });
        let left = lab.ok(&["lease", "list"]);
        [&unused, &with_key, &renewed].map(|id| left.contains(id))
    };
    let cautious = lab.json(&["lease", "prune"]);
    assert!(cautious["unused"] == 0 && cautious["recent"] == 2, "{cautious}");
    assert_eq!(prune("--dry-run"), [true; 3]);
    assert_eq!(prune("--dry-run=false"), [false, true, true]);
}
