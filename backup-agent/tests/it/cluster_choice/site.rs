//! A host with two clusters, in a separate network namespace, so that the test decides which one has the default endpoint.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use tempfile::TempDir;
use testbed::{Member, NetworkNamespace, Version, free_url, output, programs, reference};

use crate::support::{RunOutput, text};

const DEFAULT_URL: &str = "http://127.0.0.1:2379";

/// Before `Site::new` has added the keys under `/who/`, and deleted `/lost`.
pub const SNAPSHOT: &str = "snapshot.db";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Which {
    Wanted,
    Other,
}

/// What can lead a command to a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    Flag,
    /// `--local`, with the cluster's member on this host.
    Local,
    Profile,
    BackupVariable,
    ConfigFile,
    QuoratectlVariable,
    EtcdctlVariable,
    Service,
    DefaultEndpoint,
    Member,
}

/// A single member.
pub struct Cluster {
    pub member: Member,
    /// An address that the member does not advertise.
    pub second_url: String,
    pub id: String,
}

pub struct Site {
    pub wanted: Cluster,
    pub other: Cluster,
    flags: Vec<String>,
    variables: Vec<(&'static str, String)>,
    root: TempDir,
    /// Outside `root`, where `doctor` would report it.
    data: TempDir,
}

impl Cluster {
    fn start(dir: &Path, name: &str, url: &str) -> Self {
        let second_url = free_url();
        let member = Member::at(&etcd(), dir, name, url, &free_url())
            .with_flag("listen-client-urls", format!("{url},{second_url}"))
            .single_node()
            .started();
        let mut cluster = Self { member, second_url, id: String::new() };
        let status = cluster.etcdctl(&["endpoint", "status", "-w", "json"]);
        let status: serde_json::Value = serde_json::from_str(&status).expect("JSON");
        let id = status[0]["Status"]["header"]["cluster_id"].as_u64().expect("an ID");
        cluster.id = format!("{id:x}");
        cluster
    }

    pub fn url(&self) -> &str {
        &self.member.client_url
    }

    pub fn etcdctl(&self, words: &[&str]) -> String {
        let mut etcdctl = Command::new(reference(Version::V3_7_4, "etcdctl"));
        output(etcdctl.env_clear().args(["--endpoints", self.url()]).args(words)).expect("etcdctl")
    }

    pub fn has(&self, key: &str) -> bool {
        self.etcdctl(&["get", key]).contains(key)
    }

    /// Only the server knows its name and its ID.
    pub fn is_shown_in(&self, text: &str) -> bool {
        text.contains(&self.member.name) || text.contains(&self.id)
    }
}

pub fn etcd() -> PathBuf {
    reference(Version::V3_7_4, "etcd")
}

impl Site {
    /// Moves this thread into the namespace. Each source leads to the cluster beside it.
    pub fn new(sources: &[(Source, Which)]) -> Self {
        NetworkNamespace::create().and_then(|network| network.enter()).expect("a namespace");
        let root = tempfile::tempdir().expect("a temporary directory");
        let data = tempfile::tempdir().expect("a temporary directory");
        let start = |name, which| {
            let is_default = sources.contains(&(Source::DefaultEndpoint, which));
            let url = if is_default { DEFAULT_URL.to_owned() } else { free_url() };
            Cluster::start(data.path(), name, &url)
        };
        let wanted = start("alpha", Which::Wanted);
        let other = start("bravo", Which::Other);
        wanted.etcdctl(&["put", "/lost", "value"]);
        wanted.etcdctl(&["snapshot", "save", text(&root.path().join(SNAPSHOT))]);
        wanted.etcdctl(&["del", "/lost"]);
        for cluster in [&wanted, &other] {
            cluster.etcdctl(&["put", &format!("/who/{}", cluster.member.name), "value"]);
        }
        let mut site = Self { wanted, other, flags: Vec::new(), variables: Vec::new(), root, data };
        site.write("bin/systemctl", "#!/bin/sh\n");
        let executable = fs::Permissions::from_mode(0o755);
        fs::set_permissions(site.path("bin/systemctl"), executable).expect("changed");
        fs::create_dir(site.path("store")).expect("created");
        for (source, which) in sources {
            site.add(*source, *which);
        }
        site
    }

    fn add(&mut self, source: Source, which: Which) {
        let cluster = if which == Which::Wanted { &self.wanted } else { &self.other };
        let url = cluster.url().to_owned();
        match source {
            Source::Flag => self.flags.push(format!("--endpoints={url}")),
            Source::Local => {
                self.flags.push("--local".to_owned());
                self.add(Source::Member, which);
            }
            Source::Profile => {
                let profiles = format!("profiles:\n  named:\n    endpoints: {url}\n");
                self.write(".config/quorate/dashboard.yaml", &profiles);
                self.flags.push("--profile=named".to_owned());
            }
            Source::BackupVariable => self.variables.push(("QUORATE_BACKUP_ENDPOINTS", url)),
            Source::ConfigFile => {
                self.write("backup.toml", &format!("endpoints = '{url}'\n"));
                let file = text(&self.path("backup.toml")).to_owned();
                self.variables.push(("QUORATE_BACKUP_CONFIG", file));
            }
            Source::QuoratectlVariable => self.variables.push(("QUORATECTL_ENDPOINTS", url)),
            Source::EtcdctlVariable => self.variables.push(("ETCDCTL_ENDPOINTS", url)),
            Source::Service => {
                let store = self.store();
                let saved =
                    format!("QUORATE_BACKUP_STORE={store}\nQUORATE_BACKUP_ENDPOINTS={url}\n");
                self.write("etc/default/quorate-backup-agent", &saved);
            }
            Source::DefaultEndpoint => {}
            Source::Member => {
                let start =
                    format!("/usr/bin/etcd --name m --data-dir /m --listen-client-urls {url}");
                let unit = format!("[Service]\nExecStart={start}\n");
                self.write("etc/systemd/system/etcd.service", &unit);
            }
        }
    }

    /// The service lists a member of each cluster, as when old members return after a recovery.
    pub fn with_split_service(self) -> Self {
        let urls = [self.other.url(), &self.wanted.second_url].join(",");
        let saved =
            format!("QUORATE_BACKUP_STORE={}\nQUORATE_BACKUP_ENDPOINTS={urls}\n", self.store());
        self.write("etc/default/quorate-backup-agent", &saved);
        self
    }

    /// Installs a member of yet another cluster, which is stopped.
    pub fn with_second_member(self) -> Self {
        let start =
            format!("/usr/bin/etcd --name n --data-dir /n --listen-client-urls {}", free_url());
        self.write("etc/systemd/system/etcd-n.service", &format!("[Service]\nExecStart={start}\n"));
        self
    }

    /// Installs two members of one cluster. Both lead to the wanted one.
    pub fn with_two_members(self) -> Self {
        let peers = [free_url(), free_url()];
        let cluster = format!("--initial-cluster m={},n={}", peers[0], peers[1]);
        for (name, url, peer) in
            [("m", self.wanted.url(), &peers[0]), ("n", &self.wanted.second_url, &peers[1])]
        {
            let start = format!(
                "/usr/bin/etcd --name {name} --data-dir /{name} --listen-client-urls {url} {cluster} \
                 --listen-peer-urls {peer} --initial-advertise-peer-urls {peer}"
            );
            self.write(
                &format!("etc/systemd/system/etcd-{name}.service"),
                &format!("[Service]\nExecStart={start}\n"),
            );
        }
        self
    }

    /// Installs a member without data, whose settings name the host of the default endpoint as its peer.
    pub fn with_wiped_member(self, peer_url: &str) -> Self {
        let start = format!(
            "/usr/bin/etcd --name m --data-dir /m --listen-client-urls http://127.0.0.2:2379 \
             --listen-peer-urls {peer_url} --initial-advertise-peer-urls {peer_url} \
             --initial-cluster m={peer_url},n=http://127.0.0.1:2380"
        );
        self.write("etc/systemd/system/etcd.service", &format!("[Service]\nExecStart={start}\n"));
        self
    }

    /// Starts a new cluster at the address of the wanted one.
    pub fn replace_wanted(&mut self) {
        self.wanted.member.kill();
        self.wanted = Cluster::start(self.data.path(), "charlie", self.wanted.url());
    }

    pub fn replace_other(&mut self) {
        self.other.member.kill();
        self.other = Cluster::start(self.data.path(), "delta", self.other.url());
    }

    /// Names the store, so that the service's settings do not apply.
    pub fn with_own_store(mut self) -> Self {
        self.variables.push(("QUORATE_BACKUP_STORE", self.store()));
        self
    }

    fn path(&self, path: &str) -> PathBuf {
        self.root.path().join(path)
    }

    fn write(&self, path: &str, content: &str) {
        let path = self.path(path);
        fs::create_dir_all(path.parent().expect("a directory")).expect("created");
        fs::write(path, content).expect("written");
    }

    pub fn store(&self) -> String {
        format!("file://{}", self.path("store").display())
    }

    pub fn is_store_empty(&self) -> bool {
        fs::read_dir(self.path("store")).expect("listed").next().is_none()
    }

    /// `line` is what follows `quorate`.
    pub fn run(&self, line: &str) -> RunOutput {
        self.run_as("quorate", line)
    }

    pub fn run_as(&self, program: &str, line: &str) -> RunOutput {
        let mut command = Command::new(programs::quorate());
        command.arg0(program);
        command.args(line.split_whitespace()).args(&self.flags).stdin(Stdio::null());
        command.env_clear().envs(self.variables.clone()).current_dir(self.root.path());
        command.env("HOME", self.root.path()).env("QUORATE_HOST_ROOT", self.root.path());
        command.env("PATH", self.path("bin")).env("TMPDIR", self.root.path());
        command.env("AWS_EC2_METADATA_DISABLED", "true");
        let output = command.output().expect("the program starts");
        let text = |bytes| String::from_utf8(bytes).expect("text");
        let code = output.status.code().unwrap_or(-1);
        RunOutput { code, stdout: text(output.stdout), stderr: text(output.stderr) }
    }

    /// Asserts that the command shows the wanted cluster, and nothing of the other.
    #[track_caller]
    pub fn assert_uses_wanted(&self, line: &str) {
        let RunOutput { code, stdout, stderr } = self.run(line);
        let is_right = self.wanted.is_shown_in(&stdout) && !self.other.is_shown_in(&stdout);
        assert!(is_right, "`{line}` exited with {code}:\n{stdout}\n{stderr}");
    }

    /// Asserts that the command fails for this reason, and shows nothing of either cluster.
    #[track_caller]
    pub fn assert_refuses(&self, line: &str, reason: &str) {
        let RunOutput { code, stdout, stderr } = self.run(line);
        let is_shown = self.wanted.is_shown_in(&stdout) || self.other.is_shown_in(&stdout);
        let printed = Vec::from_iter(stdout.split_whitespace().chain(stderr.split_whitespace()));
        let is_right = code != 0 && !is_shown && printed.join(" ").contains(reason);
        assert!(is_right, "`{line}` exited with {code}, without {reason:?}:\n{stdout}\n{stderr}");
    }
}
