//! Runs the manual's section on restoring without the agent, with the real `age`, `zstd` and `etcdutl`.

use std::path::Path;
use std::process::Command;

use testbed::{docs, shell_blocks};

use crate::support::{Agent, Cluster, get_all, put_many, temp_dir, text, tool};

const PAGE: &str = "docs/restore.md";
const ETCD: &str = "3.7.4";

/// Runs a script in `directory`, without the agent on its path. Returns what it printed.
fn shell(directory: &Path, script: &str) -> String {
    let etcdutl = tool(ETCD, "etcdutl");
    let path =
        format!("{}:/usr/local/bin:/usr/bin:/bin", text(etcdutl.parent().expect("a directory")));
    let mut bash = Command::new("bash");
    bash.args(["-euo", "pipefail", "-c", script]).env_clear().env("PATH", path);
    let output = bash.current_dir(directory).output().expect("bash runs");
    assert!(output.status.success(), "{script}\n{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text")
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_backup_is_restored_by_the_page() {
    let blocks = shell_blocks(&docs::read(PAGE), "Restore with standard tools");
    let blocks = blocks.iter().map(|block| block.commands.as_str());
    let [list, choose, unpack, verify, restore] = Vec::from_iter(blocks)[..] else {
        panic!("the page has other steps")
    };
    let cluster = Cluster::start(ETCD, 1).await;
    let source = cluster.client().await;
    put_many(&source, "k", 20, 100).await;
    // In the order of the page's commands: the compression, and whether the backup is encrypted.
    let kinds = [("zstd", false), ("zstd", true), ("none", true), ("none", false)];
    assert_eq!(unpack.lines().count(), kinds.len());
    for ((compression, is_encrypted), unpack) in kinds.into_iter().zip(unpack.lines()) {
        let directory = temp_dir();
        let (store, data_dir) = (directory.path().join("store"), directory.path().join("data"));
        let mut agent = Agent::with_directory(&store).at(&cluster);
        if is_encrypted {
            let key = shell(directory.path(), "age-keygen -o key.txt; age-keygen -y key.txt");
            agent = agent.with("--encrypt-to", key.trim());
        }
        let arguments = ["backup", "now", "--compression", compression, "--output=json"];
        let taken = agent.run(&arguments).await.ok().json();
        let [timeline, id] = ["cluster_id", "id"].map(|name| taken[name].as_str().expect(name));
        let run = |steps: &[&str]| {
            let script = steps
                .join("\n")
                .replace("/mnt/backups", text(&store))
                .replace(
                    "73841b4a9097c907/20261229T030827Z-10-7ce0e1ab",
                    &format!("{timeline}/{id}"),
                )
                .replace("/var/lib/etcd-restored", text(&data_dir))
                .replace("https://10.0.0.1:2380", "http://127.0.0.1:2380");
            shell(directory.path(), &script)
        };
        let printed = run(&[list, choose, unpack, verify, restore]);
        for part in [id, "\"total_keys\":20\n", "\"verdict\":\"unconfirmed\"\n", "\nintact\n"] {
            assert!(printed.contains(part), "no {part:?} in:\n{printed}");
        }
        assert!(run(&["echo >> snapshot.db", choose, verify]).ends_with("\nDAMAGED\n"));
        // The checksum has shown that the other kinds give the same file.
        if (compression, is_encrypted) == ("zstd", true) {
            let restored = Cluster::boot(ETCD, &data_dir, "m1").await;
            let (keys, revision) = get_all(&source).await;
            let found = get_all(&restored.client().await).await;
            assert_eq!(found, (keys, revision + 1_000_000_000));
        }
    }
}
