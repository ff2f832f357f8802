//! Injects one fault per round, and every few rounds pauses the load and verifies the data.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use testbed::Cluster;

use super::{Injection, Ledger, Load, PREFIX, Pace, nothing_lost, reads};

const ROUNDS_PER_CHECK: usize = 5;
/// How long members may take to converge after the writers stop.
const AGREE_MAX: Duration = Duration::from_secs(30);
/// The load restarts after each verification. Each restart gets a new range of this many counter values.
const COUNTERS_PER_BATCH: u64 = 1_000_000_000;

pub struct Soak {
    cluster: Cluster,
    writers: usize,
    ledger: Arc<Ledger>,
}

impl Soak {
    /// The cluster must be empty.
    pub fn new(cluster: Cluster, writers: usize) -> Self {
        Self { cluster, writers, ledger: Arc::default() }
    }

    pub async fn run(mut self, injections: impl Iterator<Item = Injection>) -> Result<()> {
        let start = Instant::now();
        let rounds = Vec::from_iter((1..).zip(injections));
        for (batch, rounds) in (0..).zip(rounds.chunks(ROUNDS_PER_CHECK)) {
            let urls = self.cluster.client_urls();
            let counter_base = batch * COUNTERS_PER_BATCH;
            let pause = Duration::from_millis(2);
            let pace = Pace { writers: self.writers, pause, counter_base };
            let load = Load::start(&urls, &self.ledger, pace)?;
            for (round, injection) in rounds {
                println!("soak: round {round}: {injection}");
                let cluster = &mut self.cluster;
                tokio::task::block_in_place(|| injection.inject(cluster))?;
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
            load.stop().await;
            self.verify(start).await?;
        }
        self.cluster.stop()
    }

    async fn verify(&mut self, start: Instant) -> Result<()> {
        let urls = self.cluster.client_urls();
        let expected = self.ledger.keys();
        for url in &urls {
            let found = reads::counters(&reads::keys(url, PREFIX, 0).await?)?;
            nothing_lost(&expected, &found).with_context(|| format!("read from {url}"))?;
        }
        let revision = reads::members_agree(&urls, AGREE_MAX).await?;
        let count = self.ledger.count();
        ensure!(count.acknowledged > 0, "no write was acknowledged");
        // A cluster starts at revision 1 and each put adds one, so this detects lost and duplicated puts.
        let puts = u64::try_from(revision - 1).unwrap_or(0);
        if puts < count.acknowledged || puts > count.acknowledged + count.unknown {
            bail!("revision {revision} does not match the number of puts: {count:?}");
        }
        println!(
            "soak: after {:.0?}: {} acknowledged, {} of unknown outcome, revision {revision}; nothing lost, all members \
             agree, {} MB of memory",
            start.elapsed(),
            count.acknowledged,
            count.unknown,
            self.cluster.usage()?.peak_rss_bytes / 1_000_000,
        );
        Ok(())
    }
}
