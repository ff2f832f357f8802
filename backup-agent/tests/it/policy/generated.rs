//! Adds, rebuilds, restarts and upgrades agents at random. The first one encrypts, and keeps every backup for 90 days.
//!
//! `QUORATE_POLICY_SEED` repeats a run.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::site::{Site, start};
use crate::support::{Observed, put};

const N_HOSTS: usize = 3;
const N_STEPS: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Release {
    Latest,
    Today,
}

struct Host {
    name: String,
    flags: String,
    release: Release,
    agent: Observed,
}

impl Host {
    fn start(site: &Site, name: String, flags: String, release: Release) -> Self {
        println!("{name} starts {release:?} with {}", flags.replace(&site.key, "KEY"));
        let program = site.host(&name);
        let program = if release == Release::Latest { program.released() } else { program };
        Self { agent: start(&program, &flags), name, flags, release }
    }
}

fn careful_flags(site: &Site) -> String {
    format!("--keep-within 90d --delta-every 200ms --encrypt-to {}", site.key)
}

/// The latest release applies its own settings, so only today's gets careless ones.
fn new_host(site: &Site, name: String, oldest: Release, random: &mut StdRng) -> Host {
    if oldest == Release::Latest && random.random_bool(0.3) {
        return Host::start(site, name, careful_flags(site), Release::Latest);
    }
    let rules = [
        "",
        "--keep-last 1",
        "--keep-within 1s --keep-deltas 1s",
        "--keep-hourly 1 --keep-within off",
    ];
    let mut flags = rules[random.random_range(0..rules.len())].to_owned();
    if random.random_bool(0.6) {
        flags = format!("{flags} --encrypt-to {}", site.key);
    }
    Host::start(site, name, flags, Release::Today)
}

async fn run(seed: u64, oldest: Release) {
    println!("QUORATE_POLICY_SEED={seed}");
    let mut random = StdRng::seed_from_u64(seed);
    let site = Site::start().await;
    let mut hosts = vec![Host::start(&site, "first".to_owned(), careful_flags(&site), oldest)];
    site.wait_for_two_backups().await;
    let mut seen = BTreeSet::new();
    let mut check = async || {
        let ids = site.ids().await;
        assert!(ids.is_superset(&seen), "deleted: {:?}", &seen - &ids);
        assert!(site.plaintext().is_empty(), "{:?}", site.plaintext());
        seen = ids;
    };
    for step in 0..N_STEPS {
        let name = format!("host{step}");
        if hosts.len() < N_HOSTS && random.random_bool(0.4) {
            hosts.push(new_host(&site, name, oldest, &mut random));
        } else {
            let Host { name: old_name, flags, release, agent } =
                hosts.remove(random.random_range(0..hosts.len()));
            if random.random_bool(0.5) {
                agent.stop().await;
            }
            drop(agent);
            hosts.push(match random.random_range(0..3) {
                0 => new_host(&site, name, oldest, &mut random),
                1 => Host::start(&site, old_name, flags, release),
                _ => Host::start(&site, old_name, flags, Release::Today),
            });
        }
        // It must be able to handle SIGTERM.
        hosts[hosts.len() - 1].agent.until(|status| status["role"].is_string()).await;
        put(&site.stage.client, "secret", "value").await;
        tokio::time::sleep(Duration::from_millis(random.random_range(0..2500))).await;
        check().await;
    }

    // The most careless host that can work gets its turn, and prunes.
    drop(hosts);
    let careless = format!("--keep-last 1 --keep-within off --encrypt-to {}", site.key);
    let _last = Host::start(&site, "last".to_owned(), careless, Release::Today);
    site.wait_for_two_backups().await;
    check().await;
}

async fn run_seeds(oldest: Release) {
    if let Ok(seed) = std::env::var("QUORATE_POLICY_SEED") {
        return run(seed.parse().expect("a number"), oldest).await;
    }
    for seed in 1..=testbed::thorough(1, 4) {
        Box::pin(run(seed, oldest)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_agent_stores_plaintext_or_deletes_a_kept_backup() {
    run_seeds(Release::Today).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn with_released_agents_among_them() {
    run_seeds(Release::Latest).await;
}
