//! Runs etcdctl 3.4.23 with `ETCDCTL_API=2`, as old scripts do, against both servers.

use super::fixture;
use std::process::Command;
use testbed::{Cluster, Version, reference};

const COMMANDS: &str = "
set /a/b 1
get /a/b
set /a/b 2 --swap-with-value 1
set /a/b 3 --swap-with-value 1
set /a/c x --ttl 100
mk /a/b 4
mk /a/d 5
mk --in-order /queue job
update /a/d 6
update /nope 6
mkdir /dir
mkdir /dir
setdir /dir2 --ttl 100
updatedir /dir2 --ttl 200
ls --sort
ls --sort -r -p /a
get /a
get /nope
-o extended get /a/b
-o json get /a/b
rm /a/b --with-value wrong
rm /a/b --with-value 2
rm /a
rmdir /dir
rm -r /a
rm -r /a
ls --sort -r
watch /queue -r --after-index 7
member list
cluster-health
member remove 1234
user list
";

/// A command's output and exit code, with cluster-specific values masked.
fn masked_output(cluster: &Cluster, line: &str) -> String {
    let url = &cluster.members[0].client_url;
    let output = Command::new(reference(Version::V3_4_23, "etcdctl"))
        .env("ETCDCTL_API", "2")
        .env("ETCDCTL_ENDPOINTS", url)
        .args(line.split(' '))
        .output()
        .unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let printed =
        format!("{:?}\n{}{}", output.status.code(), text(&output.stdout), text(&output.stderr));
    // IDs derive from addresses, which differ between the clusters.
    let is_own = |word: &str| {
        let is_port = word.parse::<u16>().is_ok_and(|port| port > 1024);
        let is_id = u64::from_str_radix(word, 16).is_ok_and(|id| id > 1 << 40);
        is_port || is_id || word.contains("127.0.0.1")
    };
    let words = printed.split_inclusive([' ', '\n', ':']).map(|word| {
        let bare = word.trim_end_matches([' ', '\n', ':']);
        if is_own(bare) { "OWN ".to_owned() } else { word.to_owned() }
    });
    words.collect()
}

#[test]
fn the_old_etcdctl_sees_no_difference() {
    let (our_dir, their_dir) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let ours = fixture::ours(our_dir.path(), 1, &[]);
    let etcd = fixture::etcd(their_dir.path());
    for line in COMMANDS.lines().filter(|line| !line.is_empty()) {
        let (our, their) = (masked_output(&ours, line), masked_output(&etcd, line));
        println!("{line}: {their}");
        if line == "user list" {
            assert!(our.contains("v2 auth API is not supported"), "{our}");
        } else if line.starts_with("setdir") || line.starts_with("-o extended") {
            assert_eq!(our.lines().count(), their.lines().count(), "{line}: {our}");
        } else {
            assert_eq!(our, their, "{line}");
        }
    }
}
