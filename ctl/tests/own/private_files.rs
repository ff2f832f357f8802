//! Whatever the umask, no other account can read a file that a command writes.

use std::path::Path;
use std::process::Command;

use testbed::{Version, output, programs, reference};

use crate::lab::Lab;

fn run_without_umask(dir: &Path, script: &str) -> String {
    let mut shell = Command::new("sh");
    shell.args(["-ec", &format!("umask 0; {script}")]).current_dir(dir);
    output(shell.env("QUORATE", programs::quorate())).unwrap()
}

#[test]
fn backups_snapshots_and_bundles_are_private() {
    // A low snapshot count makes the v2 backups copy a `.snap` file.
    let flags = ["--enable-v2=true", "--snapshot-count=5"];
    let mut lab = Lab::start(&reference(Version::V3_4_23, "etcd"), 1, &flags);
    let url = &lab.url;
    let source = lab.path("m1");
    let written = tempfile::tempdir().unwrap();
    let run = |script: &str| run_without_umask(written.path(), script);
    let backup = format!("ETCDCTL_API=2 \"$QUORATE\" ctl backup --data-dir {source}");
    run(&format!(
        r#"for n in 1 2 3 4 5 6 7; do "$QUORATE" ctl --endpoints {url} put secret $n; done
           "$QUORATE" ctl --endpoints {url} snapshot save saved.db
           "$QUORATE" doctor --endpoints {url} --bundle bundle.tar.gz || test -e bundle.tar.gz
           {backup} --backup-dir new/v2 --backup-wal-dir separate/wal"#
    ));
    lab.cluster.members[0].stop();
    run(&format!(
        r#"{backup} --backup-dir with-v3 --with-v3
           "$QUORATE" ctl snapshot export {source} exported.db
           "$QUORATE" ctl snapshot restore saved.db --data-dir restored
           "$QUORATE" ctl defrag --data-dir restored"#
    ));
    assert_eq!(run("find new with-v3 -name '*.snap' | wc -l").trim(), "2");
    assert_eq!(run("find . -mindepth 1 -perm /077").trim(), "");
}
