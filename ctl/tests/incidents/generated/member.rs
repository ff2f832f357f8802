//! One member of a site, and the files of its host.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use rustix::process::Signal;
use testbed::{Leaf, NetworkNamespace, Pki, Process};

use super::scenario::{Scenario, Step};
use crate::lab::eventually;

pub struct Member {
    /// Dropped first, because a process that strace has suspended cannot exit.
    tracer: Option<Process>,
    pub process: Process,
    pub address: String,
    pub scheme: &'static str,
    /// Stands for the `/` of its host.
    pub root: PathBuf,
    flags: BTreeMap<String, String>,
    is_started: bool,
    is_paused: bool,
    pub has_moved: bool,
    /// It has another cluster ID or CA than its peers.
    pub is_rejected: bool,
}

/// The arguments of `nsenter` that run `program` in a namespace.
pub fn entering(namespace: &NetworkNamespace, program: &Path) -> Vec<String> {
    vec![format!("--net={}", namespace.path()), program.display().to_string()]
}

impl Member {
    /// `pki` is set if the site uses TLS.
    pub fn start(
        scenario: &Scenario,
        at: usize,
        host: &NetworkNamespace,
        dir: &Path,
        pki: Option<&Pki>,
    ) -> Self {
        let (name, scheme) = (format!("m{at}"), if pki.is_some() { "https" } else { "http" });
        let arguments = entering(host, &scenario.server.program());
        let mut member = Self {
            tracer: None,
            process: Process::new(&name, dir, Path::new("nsenter"), &arguments),
            address: format!("10.0.{at}.1"),
            scheme,
            root: dir.join(&name),
            flags: BTreeMap::new(),
            is_started: false,
            is_paused: false,
            has_moved: false,
            is_rejected: false,
        };
        fs::create_dir(&member.root).unwrap();
        let initial = Vec::from_iter(
            (0..scenario.size).map(|at| format!("m{at}={scheme}://10.0.{at}.1:2380")),
        );
        member.set("name", &name);
        member.set("data-dir", member.root.join("data").display());
        member.set("initial-cluster", initial.join(","));
        member.set("listen-client-urls", format!("{scheme}://0.0.0.0:2379"));
        member.set("unsafe-no-fsync", !scenario.steps.contains(&Step::SlowDisk(at)));
        member.set("bcrypt-cost", 4);
        member.set_addresses(2380);
        pki.into_iter().for_each(|pki| member.install_certificates(pki));
        member.restart();
        member
    }

    /// Takes effect at the next start.
    pub fn set(&mut self, flag: &str, value: impl ToString) {
        self.process.add_argument(&format!("--{flag}={}", value.to_string()));
        self.flags.insert(flag.to_owned(), value.to_string());
    }

    pub fn set_addresses(&mut self, peer_port: u16) {
        let peer_url = format!("{}://{}:{peer_port}", self.scheme, self.address);
        self.set("advertise-client-urls", self.client_url());
        self.set("listen-peer-urls", &peer_url);
        self.set("initial-advertise-peer-urls", peer_url);
    }

    /// The certificate is valid for every address of a site.
    pub fn install_certificates(&mut self, pki: &Pki) {
        let addresses =
            (0..=5).flat_map(|host| [1, 2, 254].map(|last| format!("10.0.{host}.{last}")));
        let addresses = Vec::from_iter(addresses.chain(["127.0.0.1".to_owned()]));
        let names = Vec::from_iter(addresses.iter().map(String::as_str));
        let pair = pki.issue(&Leaf { file: "member", names: &names, ..Leaf::default() }).unwrap();
        for (flag, file) in
            [("cert-file", pair.cert), ("key-file", pair.key), ("trusted-ca-file", pki.ca())]
        {
            let copy = self.root.join(flag);
            fs::copy(file, &copy).unwrap();
            self.set(flag, copy.display());
            self.set(&format!("peer-{flag}"), copy.display());
        }
    }

    /// Writes the systemd unit from which the tools learn its settings.
    pub fn write_unit(&self, has_initial_flags: bool) {
        let flags = self
            .flags
            .iter()
            .filter(|(flag, _)| has_initial_flags || !flag.starts_with("initial-"));
        let flags: String = flags.map(|(flag, value)| format!(" --{flag}={value}")).collect();
        let flags = flags.replace(self.root.to_str().unwrap(), "");
        let units = self.root.join("etc/systemd/system");
        fs::create_dir_all(&units).unwrap();
        let unit = format!("[Service]\nExecStart=/usr/bin/etcd{flags}\n");
        fs::write(units.join("etcd.service"), unit).unwrap();
    }

    pub fn is_running(&self) -> bool {
        self.is_started && !self.is_paused
    }

    pub fn kill(&mut self) {
        self.tracer = None;
        self.process.kill().unwrap();
        (self.is_started, self.is_paused) = (false, false);
    }

    pub fn restart(&mut self) {
        self.kill();
        self.process.start().unwrap();
        self.is_started = true;
    }

    pub fn set_paused(&mut self, is_paused: bool) {
        if self.is_started && self.process.is_running() {
            self.process.signal(if is_paused { Signal::STOP } else { Signal::CONT }).unwrap();
            self.is_paused = is_paused;
        }
    }

    /// Lasts until the process ends.
    pub fn delay_syncs(&mut self) {
        if !self.is_running() || self.tracer.is_some() {
            return;
        }
        let pid = self.process.pid().unwrap();
        let line = format!(
            "-f -o /dev/null -e trace=fsync,fdatasync -e inject=fsync,fdatasync:delay_enter=600ms -p {pid}"
        );
        let arguments = Vec::from_iter(line.split(' ').map(String::from));
        let mut tracer = Process::new("strace", &self.root, Path::new("strace"), &arguments);
        tracer.start().unwrap();
        eventually("strace", || tracer.has_logged("attached"));
        self.tracer = Some(tracer);
    }

    pub fn client_url(&self) -> String {
        format!("{}://{}:2379", self.scheme, self.address)
    }
}
