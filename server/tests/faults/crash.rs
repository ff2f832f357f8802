//! kill -9 of random members, the leader included, under concurrent writers.

use std::sync::Arc;
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::{Rng as _, seq::index};

use super::fixture::{Fixture, seeded_rng};
use super::history::History;
use super::load::Load;
use super::{journal, linearizable, query};

const EXTRA_ROUNDS_MAX: usize = 50;

/// Every acknowledged write survives, exactly once and at its revision. Revisions have no gaps, members agree, client histories
/// are linearizable, and a killed member restarts with its unchanged command line.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_writes_survive_kills() {
    let rounds = testbed::thorough(16, 50);
    let mut rng = seeded_rng("crash");
    let mut fixture = Fixture::start(&[]);
    query::leader(&fixture.urls, Duration::from_secs(20)).await;
    let load = Load::start(&fixture.urls, &mut rng);
    let start = Instant::now();
    let (mut round, mut killed) = (0, 0);
    // Whether a restarted member needs a snapshot depends on the victims, so continue until one has.
    while round < rounds || snapshots(&fixture) == 0 {
        assert!(round < rounds + EXTRA_ROUNDS_MAX, "the short log should have forced a snapshot");
        load.next_epoch();
        load.more_writes(rng.random_range(20..80)).await;
        let victims = victims(&fixture, &mut rng).await;
        fixture.cluster.kill(&victims);
        killed += victims.len();
        if round == rounds / 2 {
            // From here on the log is purged after a few entries, so restarted members need a snapshot.
            shorten_logs(&mut fixture);
        }
        // If a quorum is left, wait for more writes. Otherwise no write can succeed, so wait for a random time before the
        // restart.
        if victims.len() == 1 {
            if round >= rounds {
                // The leader keeps its log for a member that is away only briefly.
                tokio::time::sleep(Duration::from_secs(3)).await;
            }
            load.more_writes(rng.random_range(1..120)).await;
        } else {
            tokio::time::sleep(Duration::from_millis(rng.random_range(0..400))).await;
        }
        fixture.cluster.start_again(&victims);
        round += 1;
    }
    load.more_writes(100).await;
    let history = load.stop().await;
    println!("{round} rounds, {killed} kills in {:.0?}", start.elapsed());
    verify_members(&fixture, &history).await;
    println!("{} snapshots were sent to restarted members", snapshots(&fixture));
}

fn snapshots(fixture: &Fixture) -> usize {
    let members = fixture.cluster.members.iter();
    let logs = members.map(|member| std::fs::read_to_string(&member.process.log).unwrap());
    logs.map(|log| log.matches("applying snapshot").count()).sum()
}

/// Picks the leader half of the time, and otherwise one, two or all members.
async fn victims(fixture: &Fixture, rng: &mut StdRng) -> Vec<usize> {
    match rng.random_range(0..10) {
        0..5 => vec![query::leader(&fixture.urls, Duration::from_secs(30)).await.0],
        5..7 => vec![rng.random_range(0..3)],
        7..9 => index::sample(rng, 3, 2).into_vec(),
        _ => vec![0, 1, 2],
    }
}

/// The flags take effect at each member's next start.
fn shorten_logs(fixture: &mut Fixture) {
    for member in &mut fixture.cluster.members {
        for flag in [
            "--snapshot-count=20",
            "--snapshot-catchup-entries=5",
            "--backend-batch-interval=100ms",
        ] {
            member.process.add_argument(flag);
        }
    }
}

/// Checks the members' data against the responses that the clients received.
pub async fn verify_members(fixture: &Fixture, history: &Arc<History>) {
    let revision = query::members_agree(&fixture.urls).await;
    let mut journals = Vec::new();
    for url in &fixture.urls {
        let answers = query::watched(&mut query::watch(url).await, revision).await;
        journals.push(journal::read(&answers).unwrap_or_else(|error| panic!("{url}: {error}")));
    }
    assert!(journals[0] == journals[1] && journals[0] == journals[2], "members differ");
    let writes = history.writes();
    journal::holds(&journals[0], &writes).unwrap_or_else(|error| panic!("{error}"));
    let calls = linearizable::check_histories(&history.calls());
    println!(
        "{} acknowledged writes, {} calls without a response, {calls} calls checked, revision {revision}",
        writes.len(),
        history.unknown(),
    );
}
