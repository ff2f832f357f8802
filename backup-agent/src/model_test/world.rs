//! Runs a script against the model cluster, the store in memory and the production logic.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};

use super::cluster::{Data, FIRST_RAFT_INDEX};
use super::oracle::{Goal, Oracle, Question, Verdict};
use super::recorder::{Agent, Link};
use super::script::{N_AGENTS, Op, Script, Txn, seeds};
use super::store::MemoryStore;
use crate::catalogue::Catalogue;
use crate::error::Result;
use crate::format::backup_id::{BackupId, ObjectKind, object_kind};
use crate::format::encryption::Keys;
use crate::format::manifest::Manifest;
use crate::format::manifest::tests::sample;
use crate::format::pin::Pin;
use crate::notify::Event;
use crate::policy::RetentionPolicy;
use crate::retention::delta_merge::merge_deltas;
use crate::retention::prune::{PrunePlan, plan_prune, prune};
use crate::snapshot::History;
use crate::store::SnapshotStore;
use crate::timeline::{Capture, Evidence, mark_superseded, place};

/// The cluster ID that is derived from the members' flags.
const ORIGINAL_CLUSTER: &str = "c0";
const QUESTIONS_PER_RESTORE: usize = 12;

pub struct World {
    pub oracle: Oracle,
    pub store: MemoryStore,
    pub data: Data,
    pub cluster_id: String,
    pub agents: Vec<Agent>,
    /// The content of each backup. Its object in the store holds only the ID.
    pub snapshots: BTreeMap<BackupId, Data>,
    pub n_notifications: usize,
    /// The data of a member that is cut off.
    partitioned_data: Option<Data>,
    /// The states that `Op::Rollback` can return to.
    saved: Vec<Data>,
    policy: RetentionPolicy,
    now: Timestamp,
    clock_offsets: Vec<SignedDuration>,
}

pub struct PlannedPrune {
    catalogue: Catalogue,
    plan: PrunePlan,
}

impl World {
    pub fn new(script: &Script, n_agents: usize) -> Self {
        let now = "2026-06-01T00:00:00Z".parse().expect("a time");
        let (keep_last, age) = (script.keep_last, script.keep_deltas_seconds);
        let keep_deltas = Some(SignedDuration::from_secs(age));
        Self {
            oracle: Oracle::new(now),
            store: MemoryStore::default(),
            data: Data::empty(),
            cluster_id: ORIGINAL_CLUSTER.to_owned(),
            agents: (0..n_agents).map(|_| Agent::default()).collect(),
            snapshots: BTreeMap::new(),
            n_notifications: 0,
            partitioned_data: None,
            saved: Vec::new(),
            policy: RetentionPolicy { keep_last, keep_deltas, ..RetentionPolicy::default() },
            now,
            clock_offsets: vec![SignedDuration::ZERO; n_agents],
        }
    }

    pub async fn run(&mut self, op: &Op) -> Verdict {
        self.now += SignedDuration::from_secs(1);
        self.store.contents().now = self.now;
        match *op {
            Op::Write(ref txns) => txns.iter().for_each(|txn| self.write(txn)),
            Op::Trickle(ref txns) => {
                for txn in txns {
                    self.write(txn);
                    self.record(0).await?;
                }
            }
            Op::RaftEntries(n) => self.data.raft_index += n,
            Op::Compact { keep } => {
                self.data.compact(self.data.revision() - keep);
                self.oracle.compacted(self.data.compact_revision);
            }
            Op::Wait { seconds } => self.now += SignedDuration::from_secs(seconds),
            Op::Backup { agent } => self.backup(agent).await?,
            Op::Record { agent } => self.record(agent).await?,
            Op::Stop { agent } => {
                self.wake(agent).await?;
                self.flush(agent).await.ok();
                self.agents[agent] = Agent::default();
            }
            Op::Kill { agent, after_checkpoint } => {
                if after_checkpoint && self.has_pending(agent) {
                    self.write_checkpoint(agent).await.ok();
                }
                self.agents[agent] = Agent::default();
            }
            Op::Pause { agent, in_prune } => {
                self.agents[agent].is_paused = true;
                if in_prune {
                    self.agents[agent].late_prune = self.plan_prune(agent).await.ok();
                }
            }
            Op::Partition => self.partition(),
            Op::ClockJump { agent, seconds } => {
                self.clock_offsets[agent] += SignedDuration::from_secs(seconds);
                let lowest = self.lowest_clock();
                self.oracle.clock_jumped(lowest);
            }
            Op::Save => {
                self.saved.push(self.data.clone());
                self.oracle.saved();
            }
            Op::Rollback { pick } => {
                self.roll_back(pick).await?;
            }
            Op::Wipe => self.replace_cluster(None, ORIGINAL_CLUSTER).await?,
            Op::Recover => self.recover().await?,
            Op::Outage { after } => self.store.contents().outage_after = Some(after),
            Op::Heal => (self.partitioned_data, self.store.contents().outage_after) = (None, None),
            Op::Damage { pick, how } => {
                self.store.damage(pick, how).inspect(|object| self.oracle.damaged(object));
            }
            Op::Prune => {
                if let Ok(planned) = self.plan_prune(0).await {
                    self.prune(planned).await?;
                }
            }
            Op::Restore { seed } => self.check_restores(seed).await?,
        }
        Ok(())
    }

    /// Every read advances the clock, so that no two events have the same time.
    pub fn clock(&mut self, agent: usize) -> Timestamp {
        self.now += SignedDuration::from_micros(2_300);
        self.now + self.clock_offsets[agent]
    }

    fn lowest_clock(&mut self) -> Timestamp {
        (0..self.agents.len()).map(|agent| self.clock(agent)).min().expect("an agent")
    }

    pub fn is_healthy(&self) -> bool {
        self.partitioned_data.is_none() && self.store.contents().outage_after.is_none()
    }

    pub async fn catalogue(&mut self, agent: usize) -> Result<Catalogue> {
        let now = self.clock(agent);
        Catalogue::read_as_of(&self.store, now).await
    }

    fn write(&mut self, txn: &Txn) {
        let now = self.lowest_clock();
        self.data.write(txn);
        self.oracle.wrote(self.data.state.clone(), now);
        for agent in 0..self.agents.len() {
            self.deliver(agent);
        }
    }

    fn partition(&mut self) {
        self.partitioned_data = Some(self.data.clone());
        let sessions = self.agents.iter_mut().flat_map(|agent| &mut agent.session);
        sessions
            .filter(|session| session.link == Link::Up)
            .for_each(|session| session.link = Link::CutOff);
    }

    /// Replaces the cluster with restored data, or with an empty one.
    async fn replace_cluster(&mut self, data: Option<Data>, cluster_id: &str) -> Verdict {
        for agent in 0..self.agents.len() {
            if !self.agents[agent].is_paused {
                self.flush(agent).await.ok();
            }
            let has_unflushed = self.has_pending(agent);
            let Some(session) = &mut self.agents[agent].session else { continue };
            session.link = Link::Broken;
            if has_unflushed {
                self.oracle.contest(session.recording.timeline());
            }
        }
        let now = self.lowest_clock();
        match &data {
            Some(data) => self.oracle.restored(&data.state, now)?,
            None => self.oracle.wiped(now),
        }
        self.data = data.unwrap_or_else(Data::empty);
        self.oracle.compacted(self.data.compact_revision);
        self.data.raft_index = FIRST_RAFT_INDEX;
        (self.cluster_id, self.partitioned_data) = (cluster_id.to_owned(), None);
        Ok(())
    }

    async fn roll_back(&mut self, pick: usize) -> Verdict {
        let index = self.saved.len() - 1 - pick % self.saved.len();
        self.oracle.rolling_back_to(index);
        self.replace_cluster(Some(self.saved[index].clone()), ORIGINAL_CLUSTER).await
    }

    async fn recover(&mut self) -> Verdict {
        let Ok(catalogue) = self.catalogue(0).await else { return Ok(()) };
        let latest = Question { scope: None, goal: Goal::Latest };
        let Ok((data, timeline)) = self.restore(&catalogue, &latest).await else { return Ok(()) };
        let cluster_id = format!("{:x}", self.now.as_second());
        let mut notes = catalogue.notes(&timeline).clone();
        notes.add_successor(cluster_id.clone());
        notes.write(&self.store, &timeline).await.ok();
        self.replace_cluster(Some(data), &cluster_id).await
    }

    pub async fn backup(&mut self, agent: usize) -> Verdict {
        let (has_quorum, is_healthy) = (self.partitioned_data.is_none(), self.is_healthy());
        let data = self.partitioned_data.take().unwrap_or_else(|| self.data.clone());
        let manifest = match self.run_backup(agent, &data, has_quorum).await {
            Ok(manifest) => manifest,
            Err(error) if is_healthy => return Err(format!("the backup failed: {error}")),
            Err(_) => return Ok(()),
        };
        let (id, timeline) = (manifest.id.as_str(), &manifest.cluster_id);
        self.oracle.backed_up(id, timeline, &data.state, manifest.captured_at())?;
        self.n_notifications += Event::findings(&manifest).len();
        self.snapshots.insert(manifest.id, data);
        Ok(())
    }

    /// Follows `backup::pipeline`.
    async fn run_backup(
        &mut self,
        agent: usize,
        data: &Data,
        has_quorum: bool,
    ) -> Result<Manifest> {
        let started_at = self.clock(agent);
        let catalogue = self.catalogue(agent).await?;
        let id = BackupId::new(started_at, data.revision(), self.now.as_millisecond() as u32);
        let (cluster_id, captured_at) = (self.cluster_id.clone(), self.clock(agent));
        let mut manifest =
            Manifest { cluster_id, started_at, finished_at: captured_at, ..sample(id.as_str()) };
        let facts = &mut manifest.snapshot;
        (facts.revision, facts.compact_revision) = (data.revision(), data.compact_revision);
        (facts.size_bytes, facts.total_keys) =
            (id.as_str().len() as u64, data.state.keys.len() as u64);
        facts.hash_kv = data.hash_kv(data.revision())?;
        let previous = Capture::previous_timeline(&catalogue, &manifest);
        let mut evidence = match previous {
            Some(name) => Evidence::read(&self.store, &catalogue, name, &Keys::default()).await,
            None => Evidence::default(),
        };
        if let Agent { session: Some(session), is_paused: false, .. } = &self.agents[agent]
            && has_quorum
            && session.link != Link::Broken
            && previous == Some(session.recording.timeline())
            && session.recording.has_reached(data.revision())
        {
            evidence.add_unbroken_watch(session.recording.tail().clone());
        }
        let capture = Capture { manifest: &manifest, history: data, captured_at, has_quorum };
        let placement = place(&catalogue, previous.zip(Some(&evidence)), &capture)?;
        for backup in placement.apply_to(&mut manifest) {
            Pin::KeyLoss.set(&self.store, &backup).await?;
        }
        self.store.put_bytes(&manifest.snapshot.object, id.to_string().into()).await?;
        let object = id.manifest_object(&manifest.cluster_id);
        self.store.put_bytes(&object, manifest.encode().into()).await?;
        // The model does not cover an outage that begins after the manifest is written but before
        // the previous timeline is marked as superseded.
        let outage = self.store.contents().outage_after.take();
        mark_superseded(&self.store, &manifest).await;
        self.store.contents().outage_after = outage;
        Ok(manifest)
    }

    /// Resumes a paused agent, and runs the prune that it had planned.
    pub async fn wake(&mut self, agent: usize) -> Verdict {
        self.agents[agent].is_paused = false;
        match self.agents[agent].late_prune.take() {
            Some(planned) => self.prune(planned).await,
            None => Ok(()),
        }
    }

    async fn plan_prune(&mut self, agent: usize) -> Result<PlannedPrune> {
        let catalogue = self.catalogue(agent).await?;
        let plan = plan_prune(&catalogue, &self.policy, catalogue.read_at(), |_| true)?;
        Ok(PlannedPrune { catalogue, plan })
    }

    async fn prune(&mut self, PlannedPrune { catalogue, plan }: PlannedPrune) -> Verdict {
        if let Some(timeline) = catalogue.current_timeline(&self.cluster_id) {
            merge_deltas(&self.store, &catalogue, timeline).await.ok();
        }
        prune(&plan, &catalogue, &self.store).await.ok();
        let id = |name: &String| match object_kind(name) {
            ObjectKind::Manifest(id) => Some(id.to_string()),
            _ => None,
        };
        let kept: Vec<_> = self.store.contents().objects.keys().filter_map(id).collect();
        let cutoff = catalogue.read_at() - self.policy.keep_deltas.expect("an age");
        self.oracle.pruned(&kept, self.policy.keep_last, cutoff)
    }

    async fn check_restores(&mut self, seed: u64) -> Verdict {
        let outage = self.store.contents().outage_after.take();
        let catalogue = self.catalogue(0).await.map_err(|error| error.to_string())?;
        for question in self.oracle.questions(seed, QUESTIONS_PER_RESTORE, catalogue.read_at()) {
            let restored = self.restore(&catalogue, &question).await;
            let answer = restored.map(|(data, timeline)| (data.state, timeline));
            self.oracle.evaluate(&question, &answer.map_err(|error| error.to_string()))?;
        }
        self.store.contents().outage_after = outage;
        Ok(())
    }
}

#[tokio::test]
async fn every_restore_gives_a_state_that_the_cluster_had() {
    let (seeds, mut n_required, mut failures) = (seeds(200), 0, Vec::new());
    for script in seeds.clone().map(Script::generate) {
        let mut world = World::new(&script, N_AGENTS);
        for (at, op) in script.ops.iter().enumerate() {
            if let Err(what) = Box::pin(world.run(op)).await {
                println!("seed {}, operation {at}: {what}", script.seed);
                let objects: Vec<_> = world.store.contents().objects.keys().cloned().collect();
                failures.push(format!("{}\n{objects:#?}", script.failure(at, &what)));
                break;
            }
        }
        n_required += world.oracle.n_required as u64;
    }
    assert!(failures.is_empty(), "{} seeds failed. The first:\n{}", failures.len(), failures[0]);
    println!("seeds {seeds:?}: {n_required} restores were required to succeed, and did");
    let n_seeds = seeds.end - seeds.start;
    assert!(n_seeds < 100 || n_required > n_seeds * 5, "the oracle demands too little");
}
