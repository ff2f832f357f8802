//! A network and a working directory in which one server runs at a time. Each run therefore has the same ports and paths.

use super::cases::{Settings, usual_settings};
use super::outcome::Outcome;
use crate::fixture::TIMEOUT;
use crate::network::enter_new_network;
use quorate_server::config::{FLAGS, Kind};
use serde_json::{Value, json};
use std::cell::OnceCell;
use std::fs;
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::{Duration, Instant};
use tempfile::TempDir;
use testbed::{Dns, Member, Pki, Process, Service, Version, reference};

const ADDRESSES: &str = "ip address add 10.9.0.1/24 dev eth0; ip route add default dev eth0
    ip address add fd00::1/64 dev eth0 nodad; ip address add fe80::1/64 dev eth0 nodad";

/// How the settings reach the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    Flags,
    Variables,
    ConfigFile,
}

pub struct Lab {
    /// The working directory.
    pub work: PathBuf,
    pub pki: Pki,
    dns: Dns,
    discovery_service: OnceCell<Member>,
    snapshot: OnceCell<PathBuf>,
    dir: TempDir,
}

pub fn etcd(program: &str) -> PathBuf {
    reference(Version::V3_7_4, program)
}

impl Lab {
    /// Moves this thread into the lab's network.
    pub fn enter() -> Lab {
        enter_new_network(ADDRESSES);
        let dir = tempfile::tempdir().unwrap();
        let pki = Pki::new(&dir.path().join("pki")).unwrap();
        pki.server_flags().unwrap();
        pki.revoke("crl", &[&pki.client("revoked").unwrap()]).unwrap();
        let name = "_etcd-server._tcp.quorate.test".to_owned();
        let service = Service { name, targets: vec![("m.quorate.test".to_owned(), 2380)] };
        let dns = Dns::start(dir.path(), "quorate.test", vec![service]).unwrap();
        let work = dir.path().join("work");
        Lab { work, pki, dns, discovery_service: OnceCell::new(), snapshot: OnceCell::new(), dir }
    }

    pub fn expand(&self, text: &str) -> String {
        let pki = self.dir.path().join("pki");
        text.replace("$PWD", self.work.to_str().unwrap()).replace("$PKI", pki.to_str().unwrap())
    }

    /// Recreates the working directory. With `x`, every directory in it gets a file of that name with these contents.
    pub fn reset(&self, x: Option<&[u8]>) {
        fs::remove_dir_all(&self.work).ok();
        for dir in ["", "real", "real/deep", "my dir/größe"].map(|dir| self.work.join(dir)) {
            fs::create_dir_all(&dir).unwrap();
            if let Some(contents) = x {
                fs::write(dir.join("x"), contents).unwrap();
            }
        }
        fs::write(self.work.join("file"), "text").unwrap();
        symlink("real/deep", self.work.join("link")).unwrap();
        symlink("real/x", self.work.join("link-to-x")).unwrap();
    }

    /// Prepares a first start. If `flag` names a file to read, `x` is such a file.
    pub fn reset_for(&self, flag: &str, settings: &Settings) {
        let read = |file: &str| Some(fs::read(self.dir.path().join("pki").join(file)).unwrap());
        let has = |parts: &[&str]| parts.iter().any(|part| flag.contains(part));
        let x = match flag {
            "config-file" => Some(self.config_file(settings).into_bytes()),
            _ if has(&["crl"]) => read("crl"),
            _ if has(&["-ca-", "cacert"]) => read("ca.pem"),
            _ if has(&["cert"]) => read("server.pem"),
            _ if has(&["key", "auth-token"]) => read("server.key"),
            _ => None,
        };
        self.reset(x.as_deref());
        if settings.contains_key("discovery-token") {
            self.reset_discovery_service();
        }
    }

    fn reset_discovery_service(&self) {
        let service = self.discovery_service.get_or_init(|| {
            let urls = ["http://127.0.0.1:12379", "http://127.0.0.1:12380"];
            Member::at(&etcd("etcd"), self.dir.path(), "service", urls[0], urls[1])
                .with_flag("listen-client-urls", "http://[::]:12379,https://[::]:12479")
                .with_arguments(&self.pki.server_flags().unwrap())
                .with_flag("unsafe-no-fsync", true)
                .started()
        });
        for request in [["del", "--prefix", "/"], ["put", "/_etcd/registry/t/_config/size", "1"]] {
            let arguments = [&["--endpoints", &service.client_url], &request[..]].concat();
            let output = self.run_tool(&etcd("etcdctl"), &arguments);
            assert!(output.status.success(), "{output:?}");
        }
    }

    /// A snapshot of etcd with one write. The first call resets the working directory.
    pub fn snapshot(&self) -> &Path {
        self.snapshot.get_or_init(|| {
            self.reset(None);
            let _server = self.start(&etcd("etcd"), &usual_settings(), Form::Flags).unwrap();
            let path = self.dir.path().join("snapshot.db");
            for request in [["put", "saved", "1"], ["snapshot", "save", path.to_str().unwrap()]] {
                let output = self.run_tool(&etcd("etcdctl"), &request);
                assert!(output.status.success(), "{output:?}");
            }
            path
        })
    }

    pub fn run_tool(&self, program: &Path, arguments: &[impl AsRef<str>]) -> Output {
        let arguments = arguments.iter().map(|argument| self.expand(argument.as_ref()));
        Command::new(program).args(arguments).current_dir(&self.work).output().unwrap()
    }

    /// Starts a server, observes it and stops it.
    pub fn run(&self, program: &Path, settings: &Settings, form: Form) -> Outcome {
        match self.start(program, settings, form) {
            Ok(process) => Outcome::observe(self, settings, process),
            Err(log) => Outcome::rejected(log),
        }
    }

    /// Returns the server once it is ready, or its log if it exits.
    pub fn start(
        &self,
        program: &Path,
        settings: &Settings,
        form: Form,
    ) -> Result<Process, String> {
        // The log could be anywhere, so readiness is reported as it is to systemd.
        let path = self.dir.path().join("notify");
        fs::remove_file(&path).ok();
        let socket = UnixDatagram::bind(&path).unwrap();
        socket.set_read_timeout(Some(Duration::from_millis(10))).unwrap();
        let mut words =
            vec![self.expand("--chdir=$PWD"), format!("NOTIFY_SOCKET={}", path.display())];
        words.extend(self.command(program, settings, form));
        let mut launcher = Path::new("env");
        if settings.contains_key("discovery-srv") {
            words.splice(..0, self.dns.arguments(launcher));
            launcher = Path::new("unshare");
        }
        fs::remove_file(self.dir.path().join("server.log")).ok();
        let mut process = Process::new("server", self.dir.path(), launcher, &words);
        process.start().unwrap();
        let (started, mut message) = (Instant::now(), [0; 256]);
        while process.is_running() {
            if socket.recv(&mut message).is_ok() && message.starts_with(b"READY=1") {
                return Ok(process);
            }
            assert!(started.elapsed() < TIMEOUT, "{words:?} hangs:\n{}", process.log_end());
        }
        Err(process.log_text())
    }

    /// The variables, the program and its arguments.
    fn command(&self, program: &Path, settings: &Settings, form: Form) -> Vec<String> {
        let program = program.display().to_string();
        let settings = match (settings.get("config-file"), form) {
            (Some(path), _) => Settings::from([("config-file", path.clone())]),
            (None, Form::ConfigFile) => {
                let path = self.dir.path().join("config.yaml");
                fs::write(&path, self.config_file(settings)).unwrap();
                Settings::from([("config-file", path.display().to_string())])
            }
            (None, _) => settings.clone(),
        };
        let values = settings.iter().map(|(flag, value)| (flag, self.expand(value)));
        if form == Form::Variables {
            let name = |flag: &str| flag.to_uppercase().replace('-', "_");
            let variables = values.map(|(flag, value)| format!("ETCD_{}={value}", name(flag)));
            return variables.chain([program]).collect();
        }
        [program]
            .into_iter()
            .chain(values.map(|(flag, value)| format!("--{flag}={value}")))
            .collect()
    }

    fn config_file(&self, settings: &Settings) -> String {
        let mut file = json!({});
        for flag in FLAGS.iter().filter(|flag| flag.name != "config-file") {
            let Some(text) = settings.get(flag.name).map(|text| self.expand(text)) else {
                continue;
            };
            let value: Value = match flag.name {
                "log-outputs" | "discovery-endpoints" => text.split(',').collect(),
                _ if flag.kind == Kind::Text => text.into(),
                _ => serde_json::from_str(&text).unwrap(),
            };
            *config_key(flag.name).into_iter().fold(&mut file, |map, key| &mut map[key]) = value;
        }
        file.to_string()
    }
}

/// The sections and the key that stand for a flag in the config file.
fn config_key(flag: &str) -> Vec<&str> {
    match flag.split_once('-') {
        Some(("discovery", "token")) => vec!["discovery-config", "token"],
        Some(("discovery", "endpoints")) => vec!["discovery-config", "client", "endpoints"],
        Some(("discovery", key)) if key != "srv" => {
            vec!["discovery-config", "client", "secure", key]
        }
        Some(("peer", key)) => vec!["peer-transport-security", key],
        _ if flag.ends_with("-file") => vec!["client-transport-security", flag],
        _ => vec![flag],
    }
}
