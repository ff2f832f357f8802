//! Recovers and rejoins a member in a container, for every pair of owner, network, storage and
//! password.
//!
//! Each test runs one cell on two hosts. To lose a host, it unplugs the cable: the survivor cannot
//! tell the difference, and the old cluster can come back.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use testbed::hosts::{Lab, Layout, Plan};
use testbed::{Version, programs, wait_for};

use super::cells::{Cell, Network, Owner, Storage, sample};
use super::deployment::Deployment;
use crate::recovery::operator::{etcd, fails, printed_rejoin, rejoin_with_edits, run};

const WAIT: &str = "--wait 60";
const KEPT: &str = "{{.Config.Healthcheck.Test}} {{.HostConfig.GroupAdd}} {{.HostConfig.RestartPolicy}} \
    {{range .HostConfig.ExtraHosts}}{{.}} {{end}}{{range .Mounts}}{{.Source}}{{end}}";

struct Trial<'a> {
    lab: &'a Lab,
    cell: Cell,
    survivor: Deployment<'a>,
    /// The agent's flags for the credentials.
    login: &'static str,
    /// The values of the acknowledged writes, each of which is also a key.
    written: Vec<&'static str>,
}

impl<'a> Trial<'a> {
    fn start(lab: &'a Lab, cell: Cell) -> Result<Self> {
        let survivor = Deployment::new(lab, 0, cell);
        survivor.start(&[0, 1])?;
        Deployment::new(lab, 1, cell).start(&[0, 1])?;
        let mut trial = Self { lab, cell, survivor, login: "", written: Vec::new() };
        trial.write("first")?;
        if cell.has_password {
            for command in ["user add root:secret", "user grant-role root root", "auth enable"] {
                trial.etcdctl(0, command)?;
            }
            lab.hosts.iter().try_for_each(|host| host.run("echo secret > password").map(drop))?;
            trial.login = "--user root --password-file password";
        }
        Ok(trial)
    }

    fn etcdctl(&self, host: usize, command: &str) -> Result<String> {
        let user = (!self.login.is_empty()).then_some("--user=root:secret");
        self.lab.etcdctl(host, &Vec::from_iter(user.into_iter().chain(command.split(' '))))
    }

    fn write(&mut self, key: &'static str) -> Result<()> {
        wait_for("a write", || self.etcdctl(0, &format!("put {key} {key}")))?;
        self.written.push(key);
        Ok(())
    }

    /// The member has exactly the acknowledged writes, in order.
    fn check_data(&self, host: usize) -> Result<()> {
        let read = || self.etcdctl(host, "get a --from-key --sort-by=CREATE --print-value-only");
        assert_eq!(Vec::from_iter(wait_for("a read", read)?.lines()), self.written);
        // Without a user, `doctor` rightly asks for one.
        if self.login.is_empty() { self.lab.hosts[host].check_quiet() } else { Ok(()) }
    }

    fn refuses(&self, arguments: &str, message: &str) -> Result<String> {
        let before = self.survivor.fingerprint()?;
        let printed = fails(self.survivor.host, arguments, 7, message)?;
        assert_eq!(self.survivor.fingerprint()?, before);
        Ok(printed)
    }

    /// Copies the data and mounts the copy, as the refusal says.
    fn follow_advice(&mut self) -> Result<()> {
        let printed =
            self.refuses(&format!("recover --yes {}", self.login), "is not on a volume")?;
        let line =
            |part: &str| printed.lines().find(|line| line.contains(part)).context(printed.clone());
        self.survivor.host.run(line("sudo cp ")?)?;
        self.survivor.remove()?;
        self.survivor.volume = Some(line(":/data")?.trim().to_owned());
        self.survivor.start(&[0, 1])?;
        let host = self.survivor.host;
        wait_for("the member", || host.run("curl -sm1 127.0.0.1:2380")).map(drop)
    }

    fn recover(&self) -> Result<String> {
        let definition = self.survivor.definition()?;
        let printed = run(self.survivor.host, &format!("recover --yes {WAIT} {}", self.login))?;
        let is_unknown = printed.replace('\n', " ").contains("The state of etcd2 is unknown");
        ensure!(is_unknown == (self.cell.network == Network::Names));
        assert_eq!(self.survivor.definition()?, definition);
        self.check_data(0).map(|()| printed)
    }

    /// The old cluster works again once its other member is back, without the later writes.
    fn undo(&mut self) -> Result<()> {
        let definition = self.survivor.definition()?;
        self.etcdctl(0, "put discarded discarded")?;
        run(self.survivor.host, &format!("recover --undo --yes {}", self.login))?;
        assert_eq!(self.survivor.definition()?, definition);
        self.lab.hosts[1].set_link(true)?;
        self.check_data(0)?;
        self.write("after-undo")?;
        self.lab.hosts[1].set_link(false)
    }

    /// The replacement has founded a separate cluster. In half of the cells it is stopped again.
    fn replace(&mut self, rejoin: &str) -> Result<()> {
        let storage = if self.cell.keeps_data() { self.cell.storage } else { Storage::Named };
        let replacement = Deployment::new(self.lab, 1, Cell { storage, ..self.cell });
        replacement.erase()?;
        replacement.host.set_link(true)?;
        replacement.start(&[1])?;
        wait_for("the replacement", || self.lab.etcdctl(1, &["get", "any"]))?;
        // Compose lists the extra hosts in no fixed order.
        let words = |text: String| BTreeSet::from_iter(text.split_whitespace().map(str::to_owned));
        let kept = words(replacement.inspect(KEPT)?);
        if self.cell.has_password {
            replacement.host.run(if self.cell.has_unit() {
                "systemctl stop kv"
            } else {
                "docker stop etcd"
            })?;
        }
        let command = format!("quorate {rejoin} --yes {WAIT} {}", self.login);
        rejoin_with_edits(self.lab, replacement.host, &command, self.cell.owner != Owner::Engine)?;
        assert_eq!(words(replacement.inspect(KEPT)?), kept);
        replacement.restart()?;
        self.write("after-rejoin")?;
        self.check_data(1)?;
        let members = self.etcdctl(1, "member list")?;
        ensure!(members.lines().filter(|line| line.ends_with(", false")).count() == 2, "{members}");
        Ok(())
    }
}

fn check(lab: &Lab, cell: Cell) -> Result<()> {
    let mut trial = Trial::start(lab, cell)?;
    trial.refuses("recover --yes", "the cluster is not lost: etcd1 has a quorum")?;
    trial.write("last")?;
    lab.hosts[1].set_link(false)?;
    if !cell.keeps_data() {
        trial.follow_advice()?;
    }
    trial.recover()?;
    trial.survivor.restart()?;
    trial.check_data(0)?;
    trial.undo()?;
    let printed = trial.recover()?;
    trial.replace(printed_rejoin(&printed)?)
}

fn check_cell(owner: Owner, storage: Storage, server: PathBuf) -> Result<()> {
    let seed = std::env::var("QUORATE_TEST_SEED").map_or(Ok(0), |seed| seed.parse())?;
    let is_wanted = |cell: &Cell| cell.owner == owner && cell.storage == storage;
    let cell = sample(seed).into_iter().find(is_wanted).context("no such cell")?;
    println!("seed {seed}: {cell:?}");
    let plan = Plan { members: 2, api_servers: 0, ..Plan::new(Layout::Engines, server) };
    check(&Lab::start(plan)?, cell)
}

/// Generates a module for each owner, with a test for each storage.
macro_rules! cells {
    ($($name:ident: $owner:ident, $server:expr;)*) => {
        $(mod $name {
            use super::*;
            cells!($owner, $server, named: Named, bind: Bind, anonymous: Anonymous, no_volume: None);
        })*
    };
    ($owner:ident, $server:expr, $($name:ident: $storage:ident),*) => {
        $(#[test]
        #[ignore = "long"]
        fn $name() -> Result<()> {
            check_cell(Owner::$owner, Storage::$storage, $server)
        })*
    };
}

cells! {
    engine: Engine, etcd(Version::V3_7_4);
    compose: Compose, etcd(Version::V3_5_37);
    unit_with_rm: UnitWithRm, etcd(Version::V3_6_18);
    unit_without_rm: UnitWithoutRm, programs::server().to_owned();
    podman_unit: PodmanUnit, etcd(Version::V3_6_18);
}
