//! Injects one fault at each step of `set`, a rolling `upgrade` and both moves. Then it repairs what it broke, and resumes or undoes.
//!
//! `QUORATE_TEST_SEED` is the first seed and `QUORATE_TEST_SEEDS` the number of seeds of each test. Eight consecutive seeds
//! pair every step with every fault.

use anyhow::{Context, Result, ensure};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde_json::Value;
use testbed::hosts::Layout;
use testbed::wait_for;

use super::background::{Background, Ended};
use super::servers::{Server, V3_5, V3_6, V3_7};
use super::site::{DEFAULT_QUOTA, FAILED, GIB, QUOTA, REFUSED, Site, has_words};
use super::timeline::Phase::{Converting, Done, Held, Started, Starting, Stopping, Waiting};
use super::timeline::{Phase, STATE_DIR, Timeline, is_held};
use super::writer::Writer;

const N_HOSTS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Job {
    Set,
    Upgrade,
    MoveToQuorate,
    MoveToEtcd,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Victim {
    /// The host whose member has reached the step.
    Current,
    Other,
    /// The host of the command.
    Caller,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Interrupt,
    KillCommand,
    KillMember(Victim),
    PowerCut(Victim),
    /// The current member does not start with the new setting or binary, so the phase does not matter.
    BadValue,
}

const FAULTS: [Fault; 8] = [
    Fault::Interrupt,
    Fault::KillMember(Victim::Other),
    Fault::PowerCut(Victim::Caller),
    Fault::BadValue,
    Fault::KillCommand,
    Fault::PowerCut(Victim::Current),
    Fault::KillMember(Victim::Current),
    Fault::PowerCut(Victim::Other),
];

#[derive(Clone, Copy, Debug)]
struct Trial {
    /// The place of the current member in the order of a rolling run.
    position: usize,
    phase: Phase,
    fault: Fault,
    is_undone: bool,
    /// The distance from the current member's host to that of the command.
    to_caller: usize,
    /// Likewise, and never 0.
    to_other: usize,
    /// The distance from the host of the command, or from one whose member is held, to the host that resumes or undoes.
    to_finisher: usize,
}

impl Trial {
    fn host(self, victim: Victim, current: usize) -> usize {
        let distance = match victim {
            Victim::Current => 0,
            Victim::Other => self.to_other,
            Victim::Caller => self.to_caller,
        };
        (current + distance) % N_HOSTS
    }
}

/// What every member has between two trials.
#[derive(Clone, Copy)]
struct State {
    server: Server,
    quota: u64,
}

struct History {
    site: Site,
    job: Job,
    state: State,
    /// How often the command came from `doctor`.
    n_advised: usize,
}

impl Job {
    fn is_rolling(self) -> bool {
        matches!(self, Self::Set | Self::Upgrade)
    }

    fn first_server(self) -> Server {
        match self {
            Self::Set => V3_6,
            Self::Upgrade => V3_5,
            Self::MoveToQuorate => V3_7,
            Self::MoveToEtcd => Server::Quorate,
        }
    }

    fn target(self, state: State) -> State {
        match self {
            Self::Set => State { quota: state.quota + GIB, ..state },
            Self::Upgrade if state.server == V3_5 => State { server: V3_6, ..state },
            Self::Upgrade | Self::MoveToEtcd => State { server: V3_7, ..state },
            Self::MoveToQuorate => State { server: Server::Quorate, ..state },
        }
    }
}

impl History {
    fn start(job: Job) -> Result<Self> {
        let server = job.first_server();
        let site = Site::start(Layout::CfsslUnit, server, N_HOSTS)?;
        // A killed member then stays down until the repair.
        site.members().try_for_each(|host| site.allow_starts(host))?;
        Ok(Self { site, job, state: State { server, quota: DEFAULT_QUOTA }, n_advised: 0 })
    }

    fn has_no_later_release(&self) -> bool {
        self.job == Job::Upgrade && self.state.server == V3_7
    }

    /// Takes back an earlier move, or waits until the cluster has noticed an earlier upgrade.
    fn prepare(&mut self) -> Result<()> {
        let site = &self.site;
        let first = self.job.first_server();
        if !self.job.is_rolling() && self.state.server != first {
            site.succeeds(0, &format!("upgrade {} --yes", site.provide(first)?))?;
            self.state.server = first;
        }
        if self.job == Job::Upgrade && self.state.server == V3_6 {
            for member in site.members() {
                wait_for("the storage version", || {
                    let versions: Value = serde_json::from_str(&site.page(member, "/version")?)?;
                    ensure!(versions["storage"] == "3.6.0", "{versions}");
                    Ok(())
                })?;
            }
        }
        Ok(())
    }

    fn run(&mut self, trial: Trial) -> Result<()> {
        println!("== {trial:?}");
        self.prepare()?;
        let target = self.job.target(self.state);
        let command = match self.job {
            Job::Set => format!("quorate set {QUOTA}={}", target.quota),
            _ => format!("quorate upgrade {}", self.site.provide(target.server)?),
        };
        let definitions = self.site.definitions()?;
        let writer = Writer::start(&self.site)?;
        let before = self.site.wait_until_healthy()?;
        let mut order = Vec::from_iter(self.site.members());
        order.sort_by_key(|&member| member == before.leader);
        let current = order[trial.position];

        self.disturb(trial, current, &command)?;
        self.repair(trial, current)?;
        let is_undone = self.finish(trial, current, command)?;
        if !is_undone {
            self.state = target;
        }

        let site = &self.site;
        let after = site.wait_until_healthy()?;
        ensure!(after.ids == before.ids && after.term >= before.term);
        site.check_server(self.state.server)?;
        site.check_quota(self.state.quota)?;
        if is_undone || self.job != Job::Set {
            assert_eq!(site.definitions()?, definitions);
        }
        ensure!(!site.lab.hosts.iter().any(is_held), "a member is still held");
        // An unfinished run would refuse this.
        site.succeeds(current, "restart --dry-run")?;
        writer.check(site).map(drop)
    }

    /// Runs the command to its end, with the fault.
    fn disturb(&mut self, trial: Trial, current: usize, command: &str) -> Result<()> {
        let target = self.job.target(self.state);
        if trial.fault == Fault::BadValue {
            let condition = match self.job {
                Job::Set => format!("grep -qr {} /etc/systemd/system /etc/etcd.env", target.quota),
                _ => self.site.installed_condition(target.server)?,
            };
            self.site.fail_starts_if(current, &condition)?;
        }
        let lab = &mut self.site.lab;
        let caller = trial.host(Victim::Caller, current);
        let mut timeline = Timeline::begin(lab)?;
        let mut running = Background::start(&lab.hosts[caller], &format!("{command} --yes"))?;
        if trial.fault != Fault::BadValue {
            timeline.follow_to(lab, &mut running, current, trial.phase)?;
        }
        match trial.fault {
            Fault::Interrupt => running.interrupt(&lab.hosts[caller])?,
            Fault::KillCommand => running.kill(&lab.hosts[caller])?,
            Fault::KillMember(victim) => {
                // It may be stopped already.
                lab.hosts[trial.host(victim, current)]
                    .run("systemctl kill --signal=KILL etcd || true")?;
            }
            Fault::PowerCut(victim) => lab.hosts[trial.host(victim, current)].power_off()?,
            Fault::BadValue => {}
        }
        let ended = timeline.follow(lab, running)?;
        if self.job.is_rolling() {
            timeline.check_turns()?;
        }
        if trial.fault == Fault::BadValue {
            ensure!(ended.code == Some(FAILED), "exit code {:?}", ended.code);
            self.site.check_server_on(current, self.state.server)?;
            assert_eq!(self.site.quota(current)?, self.state.quota);
        }
        Ok(())
    }

    /// Reverses the fault, and waits until the hosts have settled. It leaves alone what the command has done.
    fn repair(&mut self, trial: Trial, current: usize) -> Result<()> {
        match trial.fault {
            Fault::Interrupt | Fault::KillCommand => {}
            Fault::KillMember(victim) => self.site.lab.start_member(trial.host(victim, current))?,
            Fault::PowerCut(victim) => {
                self.site.lab.hosts[trial.host(victim, current)].power_on()?
            }
            Fault::BadValue => self.site.allow_starts(current)?,
        }
        let site = &self.site;
        let hosts = &site.lab.hosts;
        // Another host finishes the operation that it has begun for a caller that is gone.
        for host in hosts {
            host.run(&format!("flock {STATE_DIR}/lock true"))?;
        }
        if trial.fault == Fault::Interrupt {
            wait_for("the members that Ctrl-C promises to start", || {
                ensure!(!hosts.iter().any(is_held));
                Ok(())
            })?;
        }
        // An unfinished move may have no quorum.
        if self.job.is_rolling() || !hosts.iter().any(is_held) {
            for member in site.members().filter(|&member| !is_held(&hosts[member])) {
                wait_for("a member to serve", || site.status(member))?;
            }
        }
        Ok(())
    }

    /// Resumes or undoes the run. Returns whether it was undone.
    fn finish(&mut self, trial: Trial, current: usize, mut command: String) -> Result<bool> {
        let mut host = trial.host(Victim::Caller, current);
        if let Some(held) = self.site.lab.hosts.iter().position(is_held) {
            command = self.advice(held)?;
            host = held;
            self.n_advised += 1;
        }
        let host = (host + trial.to_finisher) % N_HOSTS;
        if trial.is_undone {
            let code = self.watch(host, &format!("{command} --undo --yes"))?.code;
            if code == Some(0) {
                return Ok(true);
            }
            ensure!(self.job == Job::Upgrade && code == Some(REFUSED), "undo: exit code {code:?}");
            let target = self.job.target(self.state);
            self.site.check_server(target.server).context("before the point of no return")?;
        }
        let before = self.site.processes()?;
        let ended = self.watch(host, &format!("{command} --yes"))?;
        ensure!(ended.code == Some(0), "resumption: exit code {:?}", ended.code);
        if !self.job.is_rolling() && !before.is_empty() {
            let after = self.site.processes()?;
            let has_stopped = before.iter().any(|process| !after.contains(process));
            assert_eq!(has_words(&ended.printed, "will stop together"), has_stopped);
        }
        Ok(false)
    }

    /// Runs a command without a fault.
    fn watch(&self, host: usize, line: &str) -> Result<Ended> {
        let lab = &self.site.lab;
        let mut timeline = Timeline::begin(lab)?;
        let ended = timeline.follow(lab, Background::start(&lab.hosts[host], line)?)?;
        if self.job.is_rolling() {
            timeline.check_turns()?;
            ensure!(timeline.fewest_running() + 1 >= N_HOSTS, "two members were down");
        }
        Ok(ended)
    }

    /// The command that `doctor` prints on a host whose member is held.
    fn advice(&self, host: usize) -> Result<String> {
        let printed = self.site.lab.hosts[host].run("quorate doctor -w json || true")?;
        let report: Value = serde_json::from_str(&printed)?;
        let is_about_the_run = |finding: &&Value| {
            finding["title"].as_str().is_some_and(|title| title.contains("unfinished"))
        };
        let finding = report["findings"].as_array().into_iter().flatten().find(is_about_the_run);
        let command = finding.and_then(|finding| finding["remedies"][0]["commands"][0].as_str());
        Ok(command.with_context(|| format!("doctor has no command: {report:#}"))?.to_owned())
    }
}

fn run_seed(seed: u64, job: Job, position: usize, phases: &[Phase]) -> Result<()> {
    println!("seed {seed}: {job:?}");
    // The tests of one seed begin at different faults, so that each job meets most of them.
    let offset = job as usize + 4 * position;
    let mut random = StdRng::seed_from_u64(seed.wrapping_mul(100).wrapping_add(offset as u64));
    let faults = FAULTS.into_iter().cycle().skip(offset + seed as usize % FAULTS.len());
    let trials = phases.iter().zip(faults).map(|(&phase, fault)| Trial {
        position,
        phase,
        fault,
        is_undone: random.random_bool(0.5),
        to_caller: random.random_range(0..N_HOSTS),
        to_other: random.random_range(1..N_HOSTS),
        to_finisher: random.random_range(0..N_HOSTS),
    });
    let mut history = History::start(job)?;
    for trial in trials {
        if history.has_no_later_release() {
            drop(history);
            history = History::start(job)?;
        }
        history.run(trial).with_context(|| format!("seed {seed}, {trial:?}"))?;
    }
    Ok(())
}

fn run_seeds(job: Job, position: usize, phases: &[Phase]) -> Result<()> {
    let setting = |name, default| std::env::var(name).map_or(Ok(default), |text| text.parse());
    let first: u64 = setting("QUORATE_TEST_SEED", 0)?;
    let mut seeds = first..first + setting("QUORATE_TEST_SEEDS", 1)?;
    seeds.try_for_each(|seed| run_seed(seed, job, position, phases))
}

/// Generates a test for each row: the job, the position of the current member, and its phases.
macro_rules! steps {
    ($($name:ident: $job:ident, $position:literal, $phases:expr;)*) => {
        $(#[test]
        #[ignore = "long"]
        fn $name() -> Result<()> {
            run_seeds(Job::$job, $position, &$phases)
        })*
    };
}

steps! {
    set_at_the_first_member: Set, 0, [Waiting, Stopping, Starting, Started, Done];
    set_at_the_second_member: Set, 1, [Stopping, Starting, Started, Done];
    set_at_the_leader: Set, 2, [Stopping, Starting, Started, Done];
    upgrade_at_the_first_member: Upgrade, 0, [Waiting, Stopping, Starting, Started, Done];
    upgrade_at_the_second_member: Upgrade, 1, [Stopping, Starting, Started, Done];
    upgrade_at_the_leader: Upgrade, 2, [Stopping, Starting, Started, Done];
    move_to_quorate_before_the_start: MoveToQuorate, 0, [Waiting, Stopping, Held];
    move_to_quorate_from_the_start: MoveToQuorate, 1, [Starting, Started, Done];
    move_to_etcd_before_the_start: MoveToEtcd, 0, [Waiting, Stopping, Held, Converting];
    move_to_etcd_from_the_start: MoveToEtcd, 1, [Starting, Started, Done];
}

/// The trials that must not depend on the seed.
fn fixed_trial(phase: Phase, fault: Fault, is_undone: bool) -> Trial {
    Trial { position: 1, phase, fault, is_undone, to_caller: 0, to_other: 1, to_finisher: 0 }
}

#[test]
#[ignore = "long"]
fn doctor_advises_the_command_that_frees_a_held_member() -> Result<()> {
    let mut history = History::start(Job::Set)?;
    for host in &history.site.lab.hosts {
        // The fault has to come before the member is started again.
        host.run(
            r"printf '[Service]\nExecStopPost=/bin/sleep 4\n' > /etc/systemd/system/etcd.service.d/stop.conf
            systemctl daemon-reload",
        )?;
    }
    history.run(fixed_trial(Held, Fault::PowerCut(Victim::Current), false))?;
    history.run(fixed_trial(Held, Fault::KillCommand, true))?;
    assert_eq!(history.n_advised, 2);
    Ok(())
}

/// The command is interrupted while it copies the binary.
#[test]
#[ignore = "long"]
fn undoing_a_move_that_has_stopped_no_member_moves_nothing() -> Result<()> {
    History::start(Job::MoveToQuorate)?.run(fixed_trial(Waiting, Fault::Interrupt, true))
}
