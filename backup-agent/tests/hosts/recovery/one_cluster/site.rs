//! Three hosts with an S3 store and perhaps agents, whose network a test can cut.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use testbed::hosts::{Host, Lab, Layout, Plan};
use testbed::{Process, wait_for};

use crate::recovery::operator::{WAIT, replicated_keys};

pub const STOPPED: &str = "stopped the writes of cluster";
const STATUS: &str = "/run/quorate-backup-agent/status.json";
/// Several times what an agent with a lease of 6 s needs to raise the alarm.
const QUIET_TIME: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protection {
    Agents,
    /// Backups without an agent, as from cron.
    Cron,
    None,
}

pub struct Site {
    pub s3: Process,
    pub lab: Lab,
    pub protection: Protection,
    /// Every member had these before the test began.
    pub keys: Vec<String>,
}

/// A command's exit code, and its output on one line.
pub struct Ended {
    pub code: Option<i32>,
    pub printed: String,
}

impl Ended {
    pub fn expect(self, code: i32, text: &str) -> Result<String> {
        ensure!(self.code == Some(code), "expected code {code}, got {:?}", self.code);
        ensure!(self.printed.contains(text), "the output lacks {text:?}");
        Ok(self.printed)
    }
}

impl Site {
    pub fn start(server: PathBuf, protection: Protection) -> Result<Self> {
        let lab = Lab::start(Plan { api_servers: 0, ..Plan::new(Layout::Systemd, server) })?;
        let s3 = lab.start_s3()?;
        let keys = replicated_keys(&lab, 3)?;
        let site = Self { s3, lab, protection, keys };
        if protection == Protection::Cron {
            site.quorate(1, "backup now")?.expect(0, "")?;
        }
        // The second host gets the lease.
        for host in [1, 0, 2] {
            site.start_agent(host)?;
            if protection == Protection::Agents {
                let healthy = format!(r#"grep '"healthy": true' {STATUS}"#);
                wait_for("the agent", || site.host(host).run(&healthy))?;
            }
        }
        Ok(site)
    }

    pub fn host(&self, host: usize) -> &Host {
        &self.lab.hosts[host]
    }

    /// The start of a script that configures the store, if there is one.
    fn variables(&self) -> String {
        if self.protection == Protection::None {
            return String::new();
        }
        format!(
            "export AWS_EC2_METADATA_DISABLED=true AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=secret \
             AWS_REGION=us-east-1 QUORATE_BACKUP_STORE=s3://backups/prod QUORATE_BACKUP_S3_ENDPOINT={};",
            self.lab.s3_endpoint()
        )
    }

    /// The agent ends when the host loses power.
    pub fn start_agent(&self, host: usize) -> Result<()> {
        if self.protection != Protection::Agents {
            return Ok(());
        }
        let script = format!(
            "mkdir -p /run/quorate-backup-agent; {} exec quorate backup run --schedule @yearly --overdue-after 5s \
             --lease-duration 6s --status-file {STATUS} --on-failure 'printenv QUORATE_NOTIFY_TEXT >> /mnt/shared/sent'",
            self.variables()
        );
        std::fs::write(self.host(host).path("/root/agent.sh"), script)?;
        self.host(host).run("systemd-run --unit agent bash /root/agent.sh").map(drop)
    }

    pub fn quorate(&self, host: usize, arguments: &str) -> Result<Ended> {
        let script = format!("{} quorate {arguments} 2>&1", self.variables());
        let output = self.host(host).command(&script).stdin(Stdio::null()).output()?;
        let printed = String::from_utf8_lossy(&output.stdout);
        println!("{}$ quorate {arguments}\n{printed}", self.host(host).name);
        let printed = Vec::from_iter(printed.split_whitespace()).join(" ");
        Ok(Ended { code: output.status.code(), printed })
    }

    pub fn recover(&self, host: usize, flags: &str) -> Result<Ended> {
        self.quorate(host, &format!("recover --yes {WAIT} {flags}"))
    }

    /// Drops the packets between `host` and each of `others`.
    pub fn cut(&self, host: usize, others: &[usize]) -> Result<()> {
        for &other in others {
            for (from, to) in [(host, other), (other, host)] {
                let to = self.host(to).address;
                self.host(from).run(&format!("ip route add blackhole {to}"))?;
            }
        }
        Ok(())
    }

    /// The test's own connections come from the store's address, so only the store's port is cut.
    pub fn cut_from_store(&self, hosts: &[usize]) -> Result<()> {
        let cut = "ip rule add priority 7 dport 9000 blackhole";
        hosts.iter().try_for_each(|host| self.host(*host).run(cut).map(drop))
    }

    pub fn heal(&self) -> Result<()> {
        let heal = "ip route flush type blackhole; ip rule flush priority 7";
        self.lab
            .hosts
            .iter()
            .filter(|host| host.is_on())
            .try_for_each(|host| host.run(heal).map(drop))
    }

    /// Fails if an alarm appears on one of these hosts while any agent has time to raise it.
    pub fn check_writes_continue(&self, hosts: &[usize]) -> Result<()> {
        let start = Instant::now();
        let mut is_last = false;
        while !is_last {
            is_last = self.protection != Protection::Agents || start.elapsed() > QUIET_TIME;
            for &host in hosts {
                let alarms = wait_for("a quorum", || self.lab.etcdctl(host, &["alarm", "list"]))?;
                ensure!(alarms.trim().is_empty(), "{} has {alarms}", self.host(host).name);
                self.lab.write_keys(host, 1)?;
            }
            std::thread::sleep(Duration::from_millis(500));
        }
        Ok(())
    }

    pub fn wait_until_writes_stop(&self, host: usize) -> Result<()> {
        wait_for("the alarm", || {
            ensure!(self.lab.etcdctl(host, &["alarm", "list"])?.contains("CORRUPT"));
            Ok(())
        })?;
        ensure!(self.lab.etcdctl(host, &["put", "late", "write"]).is_err());
        ensure!(self.lab.etcdctl(host, &["del", &self.keys[0]]).is_err());
        Ok(())
    }

    /// The number of notifications that the agents have sent about stopped writes.
    pub fn n_stops(&self) -> usize {
        let sent = std::fs::read_to_string(self.lab.dir().join("shared/sent")).unwrap_or_default();
        sent.matches(STOPPED).count()
    }

    /// The store's objects with their content, except those that a running agent keeps writing.
    pub fn objects(&self) -> Result<BTreeMap<PathBuf, Vec<u8>>> {
        let mut objects = BTreeMap::new();
        let mut pending = vec![self.lab.dir().join("s3/backups/prod")];
        while let Some(path) = pending.pop() {
            if path.is_dir() {
                for entry in path.read_dir()? {
                    pending.push(entry?.path());
                }
            } else if !["lease.json", "agents.json"]
                .iter()
                .any(|name| path.to_string_lossy().contains(name))
            {
                objects.insert(path.clone(), std::fs::read(path)?);
            }
        }
        ensure!(!objects.is_empty(), "the store is empty");
        Ok(objects)
    }
}
