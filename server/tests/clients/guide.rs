//! Sets up a cluster for Kubernetes with the commands of `docs/server.md`. Three loopback addresses act as the three hosts.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use testbed::{Version, docs, programs, reference, shell_blocks};

pub const GUIDE: &str = "docs/server.md";

/// A fake systemctl that runs the server with the config file as its environment.
const SYSTEMCTL: &str = r#"#!/usr/bin/env bash
set -euo pipefail
case "$*" in
"enable --now quorate-server" | "start quorate-server")
    set -a; . "$SETTINGS"; set +a
    : > "$MACHINE/log"
    quorate-server > "$MACHINE/log" 2>&1 &
    echo $! > "$MACHINE/pid"
    for _ in {1..1200}; do
        grep -q 'ready to serve client requests' "$MACHINE/log" && exit
        kill -0 "$(cat "$MACHINE/pid")" || break
        sleep 0.05
    done
    tail -n 20 "$MACHINE/log" >&2
    exit 1 ;;
"stop quorate-server")
    kill "$(cat "$MACHINE/pid")" 2> /dev/null || true
    while kill -0 "$(cat "$MACHINE/pid")" 2> /dev/null; do sleep 0.05; done ;;
*) echo "no such command: $*"; exit 1 ;;
esac
"#;

/// Adapts the first host's settings, which follow up to `END`, to this host and to Kubernetes.
const WRITE_SETTINGS: &str = r#"
printf '%s\n' "ETCD_DATA_DIR=$DATA" ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL=5s > "$SETTINGS"
sed -e "/INITIAL_CLUSTER=/!{s/m1/$NAME/;s/127\.0\.0\.1\|10\.0\.0\.1/$HOST/}" -e "s/10\.0\.0\./${HOST%.*}./g" \
    -e "s|/etc/quorate|$CERTS|" -e /AUTO_COMPACTION_RETENTION/d >> "$SETTINGS" << 'END'"#;

/// The requests with which kubeadm, the API server and probes check the members.
const CHECK_HEALTH: &str = r#"
cd "$CERTS"
for host in $HOSTS; do
    curl -fsS --cacert ca.crt --cert apiserver-etcd-client.crt --key apiserver-etcd-client.key https://$host:2379/version
    curl -fsS http://$host:2381/livez
    curl -fsS http://$host:2381/readyz
done
export ETCDCTL_ENDPOINTS=$ENDPOINTS ETCDCTL_CACERT=ca.crt
export ETCDCTL_CERT=apiserver-etcd-client.crt ETCDCTL_KEY=apiserver-etcd-client.key
quorate ctl endpoint health
quorate ctl get /registry/health
"#;

const BACK_UP: &str = r#"
export QUORATE_BACKUP_ENDPOINTS=$ENDPOINTS QUORATE_BACKUP_STORE=$STORE QUORATE_BACKUP_CACERT=$CERTS/ca.crt
export QUORATE_BACKUP_CERT=$CERTS/apiserver-etcd-client.crt QUORATE_BACKUP_KEY=$CERTS/apiserver-etcd-client.key
quorate backup now
quorate backup check
"#;

const RESTORE: &str = r#"
systemctl stop quorate-server
mv "$DATA" "$DATA.lost"
quorate backup restore latest --store "$STORE" --data-dir "$DATA" --name "$NAME" --initial-cluster "$CLUSTER"
systemctl start quorate-server
"#;

/// The hosts on which the guide is followed.
pub struct Hosts {
    pub dir: tempfile::TempDir,
    pub hosts: [String; 3],
}

impl Hosts {
    pub fn new() -> Hosts {
        let dir = tempfile::tempdir().unwrap();
        for name in ["certs", "store", "bin", "1", "2", "3"] {
            fs::create_dir(dir.path().join(name)).unwrap();
        }
        let systemctl = dir.path().join("bin/systemctl");
        fs::write(&systemctl, SYSTEMCTL).unwrap();
        fs::set_permissions(&systemctl, fs::Permissions::from_mode(0o755)).unwrap();
        // The guide uses etcd's fixed ports, so concurrent runs need different addresses.
        let [.., high, low] = std::process::id().to_be_bytes();
        Hosts { dir, hosts: [1, 2, 3].map(|n| format!("127.{high}.{low}.{n}")) }
    }

    fn dir(&self, n: usize) -> PathBuf {
        self.dir.path().join(n.to_string())
    }

    fn on_all(&self, one: impl Fn(usize, &str) -> String, between: &str) -> String {
        let all = self.hosts.iter().enumerate().map(|(n, host)| one(n + 1, host));
        all.collect::<Vec<_>>().join(between)
    }

    /// Runs commands on host `n`.
    pub fn run(&self, n: usize, commands: &str) -> String {
        let (all, own) = (self.dir.path(), self.dir(n));
        let etcdctl = reference(Version::V3_7_4, "etcdctl");
        let programs = [&all.join("bin"), programs::dir(), dir_of(&etcdctl)];
        let programs = programs.map(|dir| dir.display().to_string()).join(":");
        let output = Command::new("bash")
            .args(["-euxo", "pipefail", "-c", commands])
            .env("PATH", format!("{programs}:{}", std::env::var("PATH").unwrap()))
            .env("MACHINE", &own)
            .env("HOSTS", self.hosts.join(" "))
            .env("HOST", &self.hosts[n - 1])
            .env("NAME", format!("m{n}"))
            .env("CLUSTER", self.on_all(|n, host| format!("m{n}=https://{host}:2380"), ","))
            .env("ENDPOINTS", self.on_all(|_, host| format!("https://{host}:2379"), ","))
            .env("CERTS", all.join("certs"))
            .env("SETTINGS", own.join("settings"))
            .env("DATA", own.join("data"))
            .env("STORE", format!("file://{}", all.join("store").display()))
            .output()
            .unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{commands}\n{errors}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn run_on_each(&self, commands: &str) {
        thread::scope(|scope| {
            for n in 1..=3 {
                scope.spawn(move || self.run(n, commands));
            }
        });
    }

    /// Follows "Three members with TLS", with the changes that the guide lists for Kubernetes.
    pub fn install(&self) {
        let blocks = shell_blocks(&docs::read(GUIDE), "Three members with TLS");
        let [certificates, settings, start, _] = &blocks[..] else { panic!("{blocks:#?}") };
        // Connections to any loopback address come from 127.0.0.1.
        let addresses = format!("IP:127.0.0.1,IP:{}", self.hosts[0].strip_suffix('1').unwrap());
        let certificates = certificates.commands.replace("IP:10.0.0.", &addresses);
        let certificates = certificates.replace("root", "apiserver-etcd-client");
        self.run(1, &format!("cd \"$CERTS\"\n{certificates}"));
        let enable = start.commands.lines().next().unwrap();
        self.run_on_each(&format!("{WRITE_SETTINGS}\n{}END\n{enable}", settings.commands));
    }

    /// Runs etcdctl with the API server's credentials.
    fn etcdctl(&self, words: &str) -> String {
        let flags = "--endpoints $ENDPOINTS --cacert $CERTS/ca.crt \
                     --cert $CERTS/apiserver-etcd-client.crt --key $CERTS/apiserver-etcd-client.key";
        self.run(1, &format!("etcdctl {flags} {words}"))
    }

    fn revision(&self) -> u64 {
        let answer = self.etcdctl("get /registry/none --write-out=json");
        let answer: serde_json::Value = serde_json::from_str(&answer).unwrap();
        answer["header"]["revision"].as_u64().unwrap()
    }

    /// Sends SIGKILL to every running member.
    fn lose_all(&self) {
        for n in 1..=3 {
            if let Ok(pid) = fs::read_to_string(self.dir(n).join("pid")) {
                Command::new("kill").args(["-9", pid.trim()]).output().ok();
            }
        }
    }
}

fn dir_of(program: &Path) -> &Path {
    program.parent().unwrap()
}

impl Drop for Hosts {
    fn drop(&mut self) {
        self.lose_all();
    }
}

/// Installs a cluster, loses it and restores it. Existing watchers receive an error that makes them list again.
#[test]
#[ignore = "long"]
fn the_guide_works() {
    let nodes = Hosts::new();
    nodes.install();
    nodes.run(1, CHECK_HEALTH);
    nodes.etcdctl("put /registry/pods/default/early 1");
    nodes.run(1, BACK_UP);
    let seen = nodes.revision();
    nodes.etcdctl("put /registry/pods/default/late 1");

    nodes.lose_all();
    nodes.run_on_each(RESTORE);
    let pods = nodes.etcdctl("get /registry/pods/ --prefix --keys-only");
    assert_eq!(pods.trim(), "/registry/pods/default/early");
    assert!(nodes.revision() > seen + 1_000_000, "{}", nodes.revision());
    let watch = format!("watch /registry/ --prefix --rev {} 2>&1 || true", seen + 1);
    let informer = nodes.etcdctl(&watch);
    assert!(informer.contains("required revision has been compacted"), "{informer}");
}
