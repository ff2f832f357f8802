//! One test host: its power, its commands and its files.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};

use super::network::Port;
use super::system::{AGENT_FILES, script};
use super::workspace::remove_cgroups;
use crate::{output, programs, wait_for};

/// A Debian system in its own namespaces. It is powered off on drop.
pub struct Host {
    /// The host name, which is also the member's name.
    pub name: String,
    pub address: Ipv4Addr,
    pub(super) has_api_server: bool,
    scheme: &'static str,
    pub(super) dir: PathBuf,
    /// The `lowerdir` option of the host's overlay.
    lower_dirs: String,
    bridge_port: Port,
    running: Option<Running>,
}

struct Running {
    /// This process exits only after all processes of the host have exited.
    unshare: Child,
    systemd: Pid,
}

impl Host {
    /// Returns a host that is powered off.
    pub(super) fn new(
        name: String,
        scheme: &'static str,
        lab_dir: &Path,
        lower_dirs: String,
        bridge_port: Port,
    ) -> Self {
        let (dir, address) = (lab_dir.join(&name), bridge_port.address);
        Self {
            name,
            address,
            has_api_server: false,
            scheme,
            dir,
            lower_dirs,
            bridge_port,
            running: None,
        }
    }

    pub fn client_url(&self) -> String {
        format!("{}://{}:2379", self.scheme, self.address)
    }

    pub fn peer_url(&self) -> String {
        format!("{}://{}:2380", self.scheme, self.address)
    }

    pub fn is_on(&self) -> bool {
        self.running.is_some()
    }

    /// Boots the host from its disk, and waits for sshd. Enabled services start, but the member may not be ready yet.
    pub fn power_on(&mut self) -> Result<()> {
        ensure!(!self.is_on(), "{} is already on", self.name);
        fs::create_dir_all(&self.dir)?;
        let (pid_file, log) = (self.dir.join("pid"), self.dir.join("boot.log"));
        fs::write(&pid_file, "")?;
        let mut boot = Command::new("bash");
        boot.arg(script("boot.sh")).arg(&self.dir).arg(&self.lower_dirs);
        let log_file = File::create(&log)?;
        boot.stdin(Stdio::piped()).stdout(log_file.try_clone()?).stderr(log_file);
        let mut unshare = boot.spawn()?;
        // `None` if the boot script has exited, which ends the wait early.
        let systemd = wait_for("a host to boot", || match unshare.try_wait()? {
            Some(_) => Ok(None),
            None => Ok(Pid::from_raw(fs::read_to_string(&pid_file)?.trim().parse()?)),
        })?;
        let boot_log = || fs::read_to_string(&log).unwrap_or_default();
        let systemd = systemd.with_context(|| format!("cannot boot a host: {}", boot_log()))?;
        // `boot.sh` waits for its stdin to close, so the network is connected before systemd starts.
        let boot_gate = unshare.stdin.take();
        self.running = Some(Running { unshare, systemd });
        self.bridge_port.connect(systemd.as_raw_pid())?;
        drop(boot_gate);
        // Until the host has switched its root, a command would see the real host's files.
        let comm = format!("/proc/{}/comm", systemd.as_raw_pid());
        wait_for("sshd", || {
            ensure!(fs::read_to_string(&comm)? == "systemd\n", "systemd has not started");
            self.run("systemctl is-active ssh")
        })
        .with_context(boot_log)?;
        self.install_operator()
    }

    /// Cuts the power: the link goes down first, so peers see silence, and then every process is killed. Unlike after a real power
    /// failure, writes that were not synced survive. Does nothing if the host is off.
    pub fn power_off(&mut self) -> Result<()> {
        let Some(mut running) = self.running.take() else { return Ok(()) };
        let disconnected = self.bridge_port.disconnect();
        kill_process(running.systemd, Signal::KILL)?;
        running.unshare.wait()?;
        wait_for("the host's cgroups to be empty", || remove_cgroups(&self.dir))?;
        disconnected
    }

    /// Unplugs or plugs in the network cable. The host keeps running, and [`Host::run`] keeps working.
    pub fn set_link(&self, is_up: bool) -> Result<()> {
        self.bridge_port.set_link(is_up)
    }

    pub(super) fn erase_disk(&mut self) -> Result<()> {
        self.power_off()?;
        Ok(fs::remove_dir_all(self.dir.join("disk"))?)
    }

    /// A command that runs a bash script as root in `/root`, with a clean environment. Set its stdin and stdout as usual, but set
    /// variables in the script. Killing the child also kills the script's process, so `exec` the program that the test will kill.
    ///
    /// # Panics
    /// If the host is off.
    pub fn command(&self, script: &str) -> Command {
        self.enter(&["bash", "-e", "-o", "pipefail", "-c", script])
    }

    /// Like [`Host::command`], on a pseudo-terminal. The child's stdin is the keyboard, and its stdout is the screen.
    pub fn terminal(&self, script: &str) -> Command {
        let script = format!("stty columns 160 rows 50; {script}");
        self.enter(&["script", "--quiet", "--return", "--command", &script, "/dev/null"])
    }

    /// Runs a bash script and returns its stdout. On failure, the error includes stdout and stderr.
    pub fn run(&self, script: &str) -> Result<String> {
        output(&mut self.command(script)).with_context(|| format!("on {}", self.name))
    }

    /// Fails unless `doctor` examines this host's member, and warns neither about it nor about access to its cluster.
    pub fn check_quiet(&self) -> Result<()> {
        let report = self.run("quorate doctor -v || true")?;
        let is_examined =
            ["host's member show no fault", "[local-member]"].iter().any(|it| report.contains(it));
        let rules = ["local-member", "reachable", "member-access", "one-cluster", "certificate"];
        let is_alarm = |text: &str| {
            !text.starts_with("NOTE")
                && rules.iter().any(|rule| text.contains(&format!("[{rule}]")))
        };
        anyhow::ensure!(
            is_examined && !report.split("\n\n").any(is_alarm),
            "on {}:\n{report}",
            self.name
        );
        Ok(())
    }

    /// The path through which the test can read and write one of the host's files. `path` must not go through an
    /// absolute symlink, which would resolve on the real host.
    ///
    /// # Panics
    /// If the host is off.
    pub fn path(&self, path: &str) -> PathBuf {
        PathBuf::from(format!("/proc/{}/root/{path}", self.pid()))
    }

    /// Makes this a host on which no tool was ever installed.
    pub fn remove_tools(&self) -> Result<()> {
        let links = programs::LINKS.join(" ");
        let files = AGENT_FILES.map(|(_, path)| format!("/{path}")).join(" ");
        let script = format!("cd /usr/bin; rm quorate {links} {files}; systemctl daemon-reload");
        self.run(&script).map(drop)
    }

    /// Makes this a host to which someone has only copied the file `quorate`. It has no link, and no unit.
    pub fn keep_only_quorate(&self) -> Result<()> {
        self.run("cp /usr/bin/quorate /usr/local/bin")?;
        self.remove_tools()
    }

    /// The end of the journal and of each pod's log, for an error message.
    pub fn logs(&self) -> String {
        let script = "shopt -s nullglob; { journalctl --lines 25; tail --lines 10 /dev/null /var/log/pods/*/*/*.log; } | cut -c -300";
        self.run(script).unwrap_or_else(|error| format!("{error:#}"))
    }

    fn pid(&self) -> i32 {
        let running = self.running.as_ref().unwrap_or_else(|| panic!("{} is off", self.name));
        running.systemd.as_raw_pid()
    }

    fn enter(&self, words: &[&str]) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--all", "--target", &self.pid().to_string()]);
        command.args([
            "/usr/bin/setpriv",
            "--pdeathsig=KILL",
            "/usr/bin/env",
            "-i",
            "--chdir=/root",
        ]);
        command.args(["PATH=/usr/local/bin:/usr/sbin:/usr/bin", "HOME=/root", "SHELL=/bin/bash"]);
        command.args(["LANG=C.UTF-8", "TERM=xterm"]).args(words);
        command
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        if std::thread::panicking() && self.is_on() {
            eprintln!("== logs of {}\n{}", self.name, self.logs());
        }
        self.power_off().ok();
    }
}
