//! Random clusters lose quorum under load, and the agent is killed during the recovery. No acknowledged write may be lost.
//!
//! `QUORATE_DISASTER_ROUNDS` sets the number of rounds for each server (1 otherwise), `QUORATE_DISASTER_SEED` repeats one.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_client::proto::etcdserverpb as pb;
use quorate_client::{Client, Config, Credentials, EtcdError, Tls};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use testbed::wait::{Polling, until};
use testbed::{Pair, Pki, Plan};

use crate::support::{Agent, Hook, PASSWORD, QUORATE, get_all, server_binary, temp_dir, text};

const N_WRITERS: usize = 4;
/// Purges the WAL after a few entries, so that no member has the start of the log.
const PURGE: [&str; 2] = ["--snapshot-count=100", "--max-wals=1"];

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// What kind of cluster is lost, and how.
#[derive(Debug)]
struct Disaster {
    n_members: usize,
    /// How many data directories are left.
    n_survivors: usize,
    has_auth: bool,
    has_tls: bool,
    is_purged: bool,
    n_kills_of_the_agent: usize,
}

impl Disaster {
    fn random(random: &mut StdRng) -> Self {
        Self {
            n_members: if random.random_bool(0.7) { 3 } else { 5 },
            n_survivors: random.random_range(1..=2),
            has_auth: random.random_bool(0.5),
            has_tls: random.random_bool(0.4),
            is_purged: random.random_bool(0.5),
            n_kills_of_the_agent: random.random_range(0..3),
        }
    }

    /// How many members are killed before the load starts. The number is chosen so that every acknowledged write
    /// reaches a survivor.
    fn n_lost_first(&self) -> usize {
        self.n_members.div_ceil(2) - self.n_survivors
    }
}

/// The cluster's TLS and auth settings.
struct Access {
    pki: Pki,
    pair: Pair,
    has_auth: bool,
    has_tls: bool,
    password_file: PathBuf,
}

impl Access {
    fn new(disaster: &Disaster, dir: &Path) -> Self {
        let pki = Pki::new(&dir.join("pki")).expect("an authority");
        let pair = pki.client("").expect("a certificate");
        let password_file = dir.join("password");
        std::fs::write(&password_file, PASSWORD).expect("written");
        let Disaster { has_auth, has_tls, .. } = *disaster;
        Self { pki, pair, has_auth, has_tls, password_file }
    }

    async fn connect(&self, url: &str, has_auth: bool) -> Client {
        let mut config = Config::new(url.split(','));
        let (user, password) = ("root".to_owned(), PASSWORD.to_owned());
        config.credentials = has_auth.then_some(Credentials::Password { user, password });
        config.tls = self.has_tls.then(|| Tls {
            ca: Some(self.pki.ca()),
            cert: Some(self.pair.cert.clone()),
            key: Some(self.pair.key.clone()),
            ..Tls::default()
        });
        Client::connect(config).await.expect("a client")
    }

    fn server_flags(&self) -> Vec<String> {
        if self.has_tls { self.pki.server_flags().expect("flags") } else { Vec::new() }
    }

    fn agent(&self, mut agent: Agent) -> Agent {
        if self.has_tls {
            agent = agent
                .with("--cacert", text(&self.pki.ca()))
                .with("--cert", text(&self.pair.cert))
                .with("--key", text(&self.pair.key));
        }
        if self.has_auth {
            agent = agent.with_login("root", &self.password_file);
        }
        agent
    }
}

async fn put(client: &Client, key: &str) -> bool {
    let (key, value) = (key.to_owned().into(), "v".repeat(100).into());
    client.kv().put(pb::PutRequest { key, value, ..Default::default() }).await.is_ok()
}

/// Writes new keys until stopped, and returns the acknowledged ones.
async fn write_until(stop: Arc<AtomicBool>, client: Client, writer: usize) -> Vec<String> {
    let mut acknowledged = Vec::new();
    for index in 0.. {
        let key = format!("under-load/{writer}/{index:06}");
        if stop.load(Ordering::SeqCst) || !put(&client, &key).await {
            break;
        }
        acknowledged.push(key);
    }
    acknowledged
}

/// Index of the leader. Waits if an election is in progress.
async fn leader(cluster: &testbed::Cluster, access: &Access) -> usize {
    until("a leader", Polling::secs(60).every_ms(100), async || {
        for (index, member) in cluster.members.iter().enumerate() {
            let client = access.connect(&member.client_url, false).await;
            let status = client.maintenance().status().await.expect("a status");
            if status.header.expect("a header").member_id == status.leader {
                return Some(index);
            }
        }
        None
    })
    .await
}

/// HashKV at one revision, from every member that accepts our token. etcd 3.5.1 rejects tokens after joining, until it is restarted.
async fn hashes(urls: &[String], access: &Access, revision: i64) -> Vec<u32> {
    let mut hashes = Vec::new();
    for url in urls {
        let client = access.connect(url, access.has_auth).await;
        let hash = async || match client.maintenance().hash_kv(revision).await {
            Err(error) if error.etcd() == Some(EtcdError::InvalidAuthToken) => Ok(None),
            answer => answer.map(|answer| Some(answer.hash)),
        };
        hashes.extend(
            until(&format!("the hash of {url}"), Polling::secs(60).every_ms(100), hash).await,
        );
    }
    hashes
}

/// Like `systemctl start`, this hook does nothing if the member is running. A resumed recovery runs the hook again if the
/// member does not listen yet. The member inherits the lock.
fn idempotent(hook: &Hook) -> String {
    let lock = format!("{}.$QUORATE_RECOVER_NAME.lock", hook.script().display());
    format!("flock --nonblock --conflict-exit-code 0 {lock} {}", hook.command())
}

async fn round(version: &str, seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let mut disaster = Disaster::random(&mut random);
    if version == "3.5.1" {
        // Its bug needs a password, and matters most while several members have just joined.
        (disaster.has_auth, disaster.n_members) = (true, 5);
    }
    let work = temp_dir();
    let access = Access::new(&disaster, work.path());
    let mut extra: Vec<String> = Vec::new();
    if disaster.is_purged {
        extra.extend(PURGE.map(str::to_owned));
    }
    let (program, members) = (server_binary(version), disaster.n_members);
    let plan = Plan { program: &program, members, dir: &work.path().join("old"), extra: &extra };
    std::fs::create_dir(plan.dir).expect("made");
    let mut cluster = match access.has_tls {
        true => testbed::Cluster::start_tls(&plan, &access.pki),
        false => testbed::Cluster::start(&plan),
    }
    .expect("a cluster");
    let urls = cluster.client_urls();
    let leader = leader(&cluster, &access).await;
    if access.has_auth {
        let auth = access.connect(&urls.join(","), false).await.auth();
        auth.user_add("root", Some(PASSWORD)).await.expect("a user");
        auth.user_grant_role("root", "root").await.expect("granted");
        auth.enable().await.expect("enabled");
    }
    let others: Vec<_> = (1..members).map(|step| (leader + step) % members).collect();
    let (lost, left) = others.split_at(disaster.n_lost_first());
    let mut kill = |index: usize| cluster.members[index].process.kill().expect("killed");
    lost.iter().for_each(|index| kill(*index));
    let stop = Arc::new(AtomicBool::new(false));
    let mut writers = Vec::new();
    for writer in 0..N_WRITERS {
        let client = access.connect(&urls[leader], access.has_auth).await;
        writers.push(tokio::spawn(write_until(Arc::clone(&stop), client, writer)));
    }
    tokio::time::sleep(Duration::from_millis(random.random_range(500..3000))).await;
    kill(leader);
    left.iter().for_each(|index| kill(*index));
    stop.store(true, Ordering::SeqCst);
    let mut acknowledged = Vec::new();
    for writer in writers {
        acknowledged.extend(writer.await.expect("a writer"));
    }

    let first = random.random_range(0..left.len());
    let survivors: Vec<_> = left.iter().cycle().skip(first).take(disaster.n_survivors).collect();
    let hook = Hook::with_flags(version, &access.server_flags());
    let mut agent = Agent::with_directory(&work.path().join("store"))
        .recovering_into(work.path())
        .with("--server-binary", text(&program))
        .with("--start-hook", &idempotent(&hook))
        .with("--wait", "90");
    for index in &survivors {
        agent = agent.with("--from-data-dir", text(&plan.dir.join(format!("m{}", *index + 1))));
    }
    let agent = access.agent(agent);
    for _ in 0..disaster.n_kills_of_the_agent {
        let mut run = agent.command(&["recover", "--yes"]);
        run.stdout(std::process::Stdio::null()).stderr(std::process::Stdio::null());
        let mut run = run.spawn().expect("the agent starts");
        tokio::time::sleep(Duration::from_millis(random.random_range(50..5000))).await;
        run.kill().expect("killed");
        run.wait().expect("ended");
    }
    let recovered = agent.run(&["recover", "--yes", "--output", "json"]).await.ok().stdout;
    let recovered: serde_json::Value = serde_json::from_str(&recovered).expect("JSON");
    // The reported times start at the first run of `recover`, so they include the runs that were killed.
    let seconds = |name: &str| recovered["report"][name].as_f64().expect("a time");

    let back = access.connect(&urls.join(","), access.has_auth).await;
    assert!(put(&back, "after it").await, "seed {seed}: no write succeeds");
    let (pairs, revision) = get_all(&back).await;
    let missing: Vec<_> =
        acknowledged.iter().filter(|key| !pairs.contains_key(key.as_bytes())).collect();
    assert!(missing.is_empty(), "seed {seed}: {} writes are lost: {missing:?}", missing.len());
    let listed = back.cluster().member_list().await.expect("a list").members;
    assert_eq!(listed.iter().filter(|member| !member.is_learner).count(), members);
    let hashes = hashes(&urls, &access, revision).await;
    assert!(hashes.len() == members || version == "3.5.1", "seed {seed}: {hashes:?}");
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "seed {seed}: {hashes:?}");
    println!(
        "{version} seed {seed}: {disaster:?}, {} writes kept, first write after {:.1} s, all members after {:.1} s",
        acknowledged.len(),
        seconds("first_write_seconds"),
        seconds("all_members_seconds")
    );
}

async fn rounds(version: &str) {
    let first = number("QUORATE_DISASTER_SEED").unwrap_or_else(|| rand::random_range(0..1_000_000));
    for seed in first..first + number("QUORATE_DISASTER_ROUNDS").unwrap_or(1) {
        println!("{version} seed {seed}");
        round(version, seed).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn no_acknowledged_write_of_quorate_is_lost() {
    rounds(QUORATE).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_acknowledged_write_of_etcd_is_lost() {
    rounds("3.7.4").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn no_acknowledged_write_of_an_old_etcd_is_lost() {
    rounds("3.4.23").await;
}

/// In this etcd release, a member that has just joined rejects password authentication.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn no_acknowledged_write_of_etcd_with_the_join_auth_bug_is_lost() {
    rounds("3.5.1").await;
}
