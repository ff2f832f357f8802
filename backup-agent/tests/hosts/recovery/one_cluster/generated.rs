//! Seeded histories that cut and heal the network around a recovery. Whatever else happens, only a cluster that a recovery
//! has replaced may get an alarm.
//!
//! `QUORATE_TEST_SEED` is the first seed and `QUORATE_TEST_SEEDS` the number of seeds of each test.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{Rng, SeedableRng};
use rustix::process::Signal;
use testbed::Version;

use super::site::{Protection, Site};
use crate::recovery::operator::{NONE, bring_back, etcd, power_off, wait_for_no_quorum};

const ALL: [usize; 3] = [0, 1, 2];
const MAJORITY: [usize; 2] = [1, 2];
const VERSIONS: [Version; 4] =
    [Version::V3_4_23, Version::V3_5_37, Version::V3_6_18, Version::V3_7_4];

/// Each begins and ends with one cluster on the three hosts.
#[derive(Clone, Copy, Debug)]
enum Event {
    Rehearsal,
    RollbackAndUndo,
    SlowStore,
    /// The first host is cut off from the others, and recovered there.
    Partition {
        has_majority_store: bool,
    },
    PowerLoss,
}

struct History {
    site: Site,
    random: StdRng,
}

impl History {
    fn apply(&mut self, event: Event) -> Result<()> {
        match event {
            Event::Rehearsal => self.rehearse(),
            Event::RollbackAndUndo => self.roll_back_and_undo(),
            Event::SlowStore => self.slow_store(),
            Event::Partition { has_majority_store } => self.partition(has_majority_store),
            Event::PowerLoss => self.power_loss(),
        }
    }

    fn has_agents(&self) -> bool {
        self.site.protection == Protection::Agents
    }

    /// The restart afterwards would look like the cluster's return, if the rehearsal had left a record.
    fn rehearse(&mut self) -> Result<()> {
        let spare = self.site.lab.add_replacement()?;
        let site = &self.site;
        site.cut(spare, &ALL)?;
        let flag =
            if self.has_agents() || self.random.random_bool(0.5) { "--rehearsal" } else { "" };
        site.recover(spare, &format!("--in-place --from-backup latest {flag}"))?.expect(0, "")?;
        site.heal()?;
        for host in ALL {
            site.host(host).run("systemctl restart etcd")?;
        }
        site.check_writes_continue(&ALL)?;
        self.site.lab.hosts[spare].power_off()
    }

    fn roll_back_and_undo(&self) -> Result<()> {
        let site = &self.site;
        site.recover(0, "--roll-back --from-backup latest --ssh node2,node3")?.expect(0, "")?;
        site.check_writes_continue(&ALL)?;
        site.recover(0, "--undo")?.expect(0, "").map(drop)
    }

    fn slow_store(&mut self) -> Result<()> {
        for _ in 0..2 {
            self.site.s3.signal(Signal::STOP)?;
            std::thread::sleep(Duration::from_secs(self.random.random_range(2..10)));
            self.site.lab.write_keys(0, 1)?;
            self.site.s3.signal(Signal::CONT)?;
            std::thread::sleep(Duration::from_millis(500));
        }
        Ok(())
    }

    fn partition(&mut self, has_majority_store: bool) -> Result<()> {
        let site = &self.site;
        site.cut(0, &MAJORITY)?;
        if !has_majority_store {
            site.cut_from_store(&MAJORITY)?;
        }
        wait_for_no_quorum(&site.lab, 0)?;
        let ended = site.recover(0, "")?;
        if self.has_agents() && has_majority_store {
            ended.expect(7, "is not lost")?;
            return site.heal();
        }
        // Nobody can know that the majority runs.
        ended.expect(0, "Make sure that node2 and node3 cannot run")?;
        site.heal()?;
        self.end_two_clusters()
    }

    fn power_loss(&mut self) -> Result<()> {
        power_off(&mut self.site.lab, &MAJORITY)?;
        self.site.recover(0, "")?.expect(0, "Recovered in")?;
        for host in MAJORITY {
            bring_back(&mut self.site.lab, host)?;
            self.site.start_agent(host)?;
        }
        self.end_two_clusters()
    }

    fn end_two_clusters(&mut self) -> Result<()> {
        let site = &self.site;
        if self.has_agents() {
            site.wait_until_writes_stop(1)?;
        } else {
            site.lab.write_keys(1, 1)?;
            ensure!(site.quorate(0, "doctor")?.printed.contains("two clusters are running"));
        }
        site.check_writes_continue(&[0])?;
        if self.random.random_bool(0.5) {
            site.recover(0, "--undo")?.expect(0, "rolled back")?;
            return site.lab.write_keys(1, 1).map(drop);
        }
        let rejoin = format!("rejoin --yes --endpoints {}", site.host(0).client_url());
        MAJORITY
            .into_iter()
            .try_for_each(|host| site.quorate(host, &rejoin)?.expect(0, "").map(drop))
    }
}

fn run_seed(seed: u64, protection: Protection, mut events: Vec<Event>) -> Result<()> {
    let mut random = StdRng::seed_from_u64(seed);
    events.shuffle(&mut random);
    let version = *VERSIONS.choose(&mut random).context("no versions")?;
    println!("seed {seed}: etcd {version}, {events:?}");
    let mut history = History { site: Site::start(etcd(version), protection)?, random };
    for event in events {
        println!("== {event:?}");
        history.apply(event).with_context(|| format!("seed {seed}, {event:?}"))?;
        let site = &history.site;
        site.lab.wait_for_voters(&ALL)?;
        site.check_writes_continue(&ALL)
            .with_context(|| format!("seed {seed}, after {event:?}"))?;
        assert_eq!(site.lab.missing_keys(2, &site.keys)?, NONE);
    }
    Ok(())
}

fn run(protection: Protection, events: &[Event]) -> Result<()> {
    let setting = |name, default| std::env::var(name).map_or(Ok(default), |text| text.parse());
    let first: u64 = setting("QUORATE_TEST_SEED", 0)?;
    let mut seeds = first..first + setting("QUORATE_TEST_SEEDS", 1)?;
    seeds.try_for_each(|seed| run_seed(seed, protection, events.to_vec()))
}

#[test]
#[ignore = "long"]
fn partitions_with_agents() -> Result<()> {
    let [seen, unseen] =
        [true, false].map(|has_majority_store| Event::Partition { has_majority_store });
    run(Protection::Agents, &[seen, unseen, Event::SlowStore, Event::PowerLoss])
}

#[test]
#[ignore = "long"]
fn rehearsals_and_rollbacks_with_agents() -> Result<()> {
    let unseen = Event::Partition { has_majority_store: false };
    run(Protection::Agents, &[Event::Rehearsal, Event::RollbackAndUndo, Event::SlowStore, unseen])
}

#[test]
#[ignore = "long"]
fn with_only_a_store() -> Result<()> {
    let partition = Event::Partition { has_majority_store: true };
    run(Protection::Cron, &[partition, Event::Rehearsal, Event::RollbackAndUndo])
}

#[test]
#[ignore = "long"]
fn without_a_store() -> Result<()> {
    run(Protection::None, &[Event::Partition { has_majority_store: true }, Event::PowerLoss])
}
