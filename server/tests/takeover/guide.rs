//! Runs the commands of `docs/migration.md` verbatim in a shell, with real etcd and its tools.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use testbed::{Version, docs, programs, reference, shell_blocks};

use super::fixture::READY_MAX;
use super::query;
use super::single_node::SingleNode;

/// A fake systemctl whose units run the two servers with the same flags.
const SYSTEMCTL: &str = r#"#!/usr/bin/env bash
set -euo pipefail
pid="$UNITS/$2.pid"
case "$1" in
start)
    case "$2" in etcd) program=$ETCD ;; quorate) program=$QUORATE ;; esac
    mapfile -t flags < "$UNITS/flags"
    : > "$UNITS/$2.log"
    "$program" "${flags[@]}" > "$UNITS/$2.log" 2>&1 &
    echo $! > "$pid"
    until grep -Eq 'ready to serve client requests|embed/serve.go.*serving client traffic' "$UNITS/$2.log"; do
        kill -0 "$(cat "$pid")" || { cat "$UNITS/$2.log"; exit 1; }
        sleep 0.05
    done ;;
stop)
    kill "$(cat "$pid")"
    while kill -0 "$(cat "$pid")" 2> /dev/null; do sleep 0.05; done
    rm "$pid" ;;
esac
"#;

/// The shell blocks of one section of the guide, joined. Blocks that are meant for later are omitted.
fn section(title: &str) -> String {
    let guide = docs::read("docs/migration.md");
    let now = shell_blocks(&guide, title).into_iter().filter(|block| block.note.is_empty());
    let commands: String = now.map(|block| block.commands).collect();
    assert!(!commands.is_empty(), "section {title:?} has no commands");
    commands
}

/// The host on which the guide is followed.
struct Host {
    node: SingleNode,
    units: PathBuf,
    version: Version,
}

impl Host {
    fn new(version: Version) -> Host {
        let node = SingleNode::new();
        let units = node.dir.path().join("units");
        fs::create_dir_all(units.join("bin")).unwrap();
        fs::create_dir(node.dir.path().join("backup")).unwrap();
        let data = format!("--data-dir={}", node.data.display());
        let flags: Vec<&str> = node.flags.iter().map(String::as_str).chain([&*data]).collect();
        fs::write(units.join("flags"), flags.join("\n") + "\n").unwrap();
        let systemctl = units.join("bin").join("systemctl");
        fs::write(&systemctl, SYSTEMCTL).unwrap();
        fs::set_permissions(&systemctl, fs::Permissions::from_mode(0o755)).unwrap();
        let quorate = units.join("bin").join("quorate-server");
        std::os::unix::fs::symlink(fs::canonicalize(programs::server()).unwrap(), quorate).unwrap();
        Host { node, units, version }
    }

    fn flag(&self, name: &str) -> &str {
        let prefix = format!("--{name}=");
        self.node.flags.iter().find_map(|flag| flag.strip_prefix(&*prefix)).unwrap()
    }

    fn follow(&self, commands: &str) -> String {
        let program = |name: &str| reference(self.version, name);
        let tools = program("etcd");
        let tools = tools.parent().unwrap();
        let path = std::env::var("PATH").unwrap();
        let path = format!("{}:{}:{path}", self.units.join("bin").display(), tools.display());
        let release = self.version.name().rsplit_once('.').unwrap().0;
        let output = Command::new("bash")
            .args(["-euxo", "pipefail", "-c", commands])
            .env("PATH", path)
            .env("ETCDCTL_API", "3")
            .env("UNITS", &self.units)
            .env("ETCD", program("etcd"))
            .env("QUORATE", fs::canonicalize(programs::server()).unwrap())
            // Several endpoints, as in a real cluster, because some commands accept only one.
            .env("ENDPOINTS", format!("{0},{0}", self.node.url))
            .env("DATA_DIR", &self.node.data)
            .env("NAME", "m1")
            .env("PEER_URL", self.flag("initial-advertise-peer-urls"))
            .env("INITIAL_CLUSTER", self.flag("initial-cluster"))
            .env("BACKUP", self.node.dir.path().join("backup"))
            .env("ETCD_RELEASE", release)
            .output()
            .unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{commands}\n{errors}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Whether Quorate is the running server.
    fn runs_quorate(&self) -> bool {
        Path::new(&self.units.join("quorate.pid")).exists()
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        for unit in ["etcd", "quorate"] {
            if let Ok(pid) = fs::read_to_string(self.units.join(format!("{unit}.pid"))) {
                Command::new("kill").args(["-9", pid.trim()]).status().ok();
            }
        }
    }
}

/// Follows the whole guide: migrates in place, rolls back to the kept directory, migrates by snapshot, and rolls back by snapshot.
async fn follow_the_guide(version: Version) {
    let host = Host::new(version);
    host.follow("systemctl start etcd");
    host.node.put(5).await;
    let state = host.node.state().await;
    host.follow(&section("Replace the binary"));
    assert!(host.runs_quorate());
    assert_eq!(host.node.state().await, state);
    host.follow(&section("Roll back before the first write"));
    assert!(!host.runs_quorate());
    assert_eq!(host.node.state().await, state);
    host.follow(&section("Migrate with a snapshot"));
    assert!(host.runs_quorate());
    assert_eq!(host.node.state().await, state);
    host.node.put(5).await;
    let state = host.node.state().await;
    host.follow(&section("Back to etcd"));
    assert!(!host.runs_quorate());
    assert_eq!(host.node.state().await, state);
    assert!(query::get(&host.node.url, "k4", false, READY_MAX).await.unwrap().is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_guide_works_with_3_7() {
    follow_the_guide(Version::V3_7_4).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn the_guide_works_with_3_5() {
    follow_the_guide(Version::V3_5_1).await;
}

/// In 3.4, only `etcdctl` handles snapshots.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn the_guide_works_with_3_4() {
    follow_the_guide(Version::V3_4_23).await;
}
