//! Runs a script with the agent's binary, a real server and a real store.
//!
//! There is one member and one `run` agent, so partitions and clock jumps are left to the unit test.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant};

use jiff::{SignedDuration, Timestamp};
use quorate_backup::catalogue::Catalogue;
use quorate_backup::store::DirectoryStore;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use super::oracle::{Answer, Goal, Oracle, Question, Verdict};
use super::script::{Corruption, Op, Script, seeds};
use super::server::{Server, state_in};
use crate::support::{Agent, QUORATE, Running, StrictS3, temp_dir, text};

const WAIT_TIMEOUT: Duration = Duration::from_secs(90);
/// After a kill, the next agent may have to wait for the lease to expire. The test therefore waits only this long,
/// and does not require that agent to record.
const TIMEOUT_AFTER_KILL: Duration = Duration::from_secs(2);
/// The real duration of one second in a script.
const SCRIPT_SECOND: SignedDuration = SignedDuration::from_millis(50);
const QUESTIONS_PER_RESTORE: usize = 6;

struct Operator<'a> {
    script: &'a Script,
    oracle: Oracle,
    server: Server,
    agent: Agent,
    daemon: Option<Daemon>,
    was_killed: bool,
    s3: Option<StrictS3>,
    is_store_frozen: bool,
    /// Where the store's objects are files.
    objects: PathBuf,
    seen_backups: BTreeSet<String>,
    saved: Vec<PathBuf>,
    directory: TempDir,
}

struct Daemon {
    process: Running,
    is_paused: bool,
}

fn signal(pid: u32, signal: Signal) {
    kill_process(Pid::from_raw(pid as i32).expect("a process"), signal).expect("signalled");
}

impl<'a> Operator<'a> {
    async fn new(script: &'a Script, version: &'static str, uses_s3: bool) -> Self {
        let directory = temp_dir();
        let s3 = if uses_s3 { Some(StrictS3::start().await) } else { None };
        let objects = s3.as_ref().map_or(directory.path().to_owned(), StrictS3::bucket).join("s");
        let agent = match &s3 {
            Some(s3) => Agent::with_s3_at(&s3.url, "s"),
            None => Agent::with_directory(&objects),
        };
        std::fs::create_dir(&objects).expect("a directory");
        Self {
            script,
            oracle: Oracle::new(Timestamp::now()),
            server: Server::start(version).await,
            agent,
            daemon: None,
            was_killed: false,
            s3,
            is_store_frozen: false,
            objects,
            seen_backups: BTreeSet::new(),
            saved: Vec::new(),
            directory,
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    async fn run(&mut self, op: &Op) -> Verdict {
        // A store outage ends at the first operation that needs the store.
        if !matches!(
            op,
            Op::Write(_) | Op::Compact { .. } | Op::Save | Op::Rollback { .. } | Op::Wipe
        ) {
            self.freeze_store(false);
            self.note_backups().await?;
        }
        match *op {
            Op::Write(ref txns) | Op::Trickle(ref txns) => {
                for txn in txns {
                    let before = Timestamp::now();
                    self.server.write(txn).await;
                    self.oracle.wrote(self.server.state().await.0, before);
                }
            }
            Op::Compact { keep } => {
                self.server.compact(keep).await.inspect(|at| self.oracle.compacted(*at));
            }
            Op::Wait { seconds } => {
                tokio::time::sleep((SCRIPT_SECOND * seconds as i32).unsigned_abs() / 4).await;
            }
            Op::Backup { .. } => {
                let agent = self.agent.at(&self.server.cluster);
                let output = agent.backup(&["now"]).await;
                (output.code == 0).then_some(()).ok_or(output.stderr)?;
                self.note_backups().await?;
            }
            Op::Record { .. } => self.record().await?,
            Op::Stop { .. } => self.stop(),
            Op::Kill { .. } => self.was_killed |= self.daemon.take().is_some(),
            Op::Pause { .. } => self.pause(true),
            Op::Save => {
                self.saved.push(self.path(&format!("saved-{}.db", self.saved.len())));
                self.server.save(self.saved.last().expect("a file"));
                self.oracle.saved();
            }
            Op::Rollback { pick } => {
                let index = self.saved.len() - 1 - pick % self.saved.len();
                self.oracle.rolling_back_to(index);
                let snapshot = &self.saved[index];
                self.server.restore_with_etcdutl(snapshot, &self.path("restored"));
                self.restart(Some(self.path("restored"))).await?;
            }
            Op::Wipe => self.restart(None).await?,
            Op::Recover => self.recover().await?,
            Op::Outage { .. } => self.freeze_store(true),
            Op::Damage { pick, how } => self.damage(pick, how).await?,
            Op::Prune => self.prune().await?,
            Op::Restore { seed } => self.check_restores(seed).await?,
            Op::RaftEntries(_) | Op::Partition | Op::ClockJump { .. } | Op::Heal | Op::Setup(_) => {
            }
        }
        Ok(())
    }

    fn stop(&mut self) {
        self.pause(false);
        if let Some(mut daemon) = self.daemon.take() {
            signal(daemon.process.0.id(), Signal::TERM);
            daemon.process.0.wait().expect("the agent exits");
        }
    }

    fn pause(&mut self, is_paused: bool) {
        if let Some(daemon) = &mut self.daemon {
            signal(daemon.process.0.id(), if is_paused { Signal::STOP } else { Signal::CONT });
            daemon.is_paused = is_paused;
        }
    }

    fn freeze_store(&mut self, is_frozen: bool) {
        if let Some(s3) = &self.s3 {
            signal(s3.pid(), if is_frozen { Signal::STOP } else { Signal::CONT });
            self.is_store_frozen = is_frozen;
        }
    }

    async fn catalogue(&self) -> Catalogue {
        Catalogue::read(&DirectoryStore::new(&self.objects)).await.expect("a catalogue")
    }

    /// Reports new backups to the oracle, including those that the running agent took automatically.
    async fn note_backups(&mut self) -> Verdict {
        for backup in self.catalogue().await.backups {
            let id = backup.id.to_string();
            if self.seen_backups.insert(id.clone()) {
                let (state, timeline) =
                    self.fetch(&Question { scope: None, goal: Goal::Backup(id.clone()) }).await?;
                self.oracle.backed_up(&id, &timeline, &state, backup.captured_at())?;
            }
        }
        Ok(())
    }

    async fn record(&mut self) -> Verdict {
        let (status_file, log) = (self.path("status.json"), self.path("agent.log"));
        self.pause(false);
        if self.daemon.is_none() {
            let mut run = self.agent.command(&["backup", "run"]);
            run.args(["--schedule=0 0 1 1 *", "--delta-every=200ms"]);
            run.args(["--endpoints", &self.server.cluster.endpoints()]);
            run.args(["--status-file", text(&status_file)]).stdout(Stdio::null());
            let log = std::fs::File::options().create(true).append(true).open(log).expect("a log");
            run.stderr(log);
            self.daemon = Some(Daemon { process: Running::spawn(&mut run), is_paused: false });
        }
        let recorded_at = || -> Option<Timestamp> {
            let status: serde_json::Value =
                serde_json::from_slice(&std::fs::read(&status_file).ok()?).ok()?;
            status["recorded_at"].as_str()?.parse().ok()
        };
        let since = Timestamp::now();
        let deadline =
            Instant::now() + if self.was_killed { TIMEOUT_AFTER_KILL } else { WAIT_TIMEOUT };
        while recorded_at() < Some(since) {
            if Instant::now() > deadline {
                return self.was_killed.then_some(()).ok_or("recording does not resume".to_owned());
            }
            tokio::time::sleep(Duration::from_millis(25)).await;
        }
        self.note_backups().await?;
        let (catalogue, (_, cluster_id)) = (self.catalogue().await, self.server.state().await);
        // Damage can remove a timeline's only backup.
        let Some(timeline) = catalogue.current_timeline(&cluster_id) else { return Ok(()) };
        self.oracle.recorded(timeline, Timestamp::now())
    }

    async fn restart(&mut self, data_dir: Option<PathBuf>) -> Verdict {
        if self.daemon.as_ref().is_some_and(|daemon| daemon.is_paused || self.is_store_frozen) {
            let (catalogue, (_, cluster_id)) = (self.catalogue().await, self.server.state().await);
            catalogue
                .current_timeline(&cluster_id)
                .inspect(|timeline| self.oracle.contest(timeline));
        }
        self.server.cluster.kill(0);
        let before = Timestamp::now();
        self.server.restart(data_dir.as_deref()).await;
        match data_dir {
            Some(_) => self.oracle.restored(&self.server.state().await.0, before)?,
            None => self.oracle.wiped(before),
        }
        Ok(())
    }

    async fn recover(&mut self) -> Verdict {
        let (data_dir, flags) = (self.path("restored"), self.server.member_flags());
        let mut arguments =
            vec!["backup", "restore", "latest", "--bump-revision=0", "--data-dir", text(&data_dir)];
        arguments.extend(flags.iter().map(String::as_str));
        match self.agent.run(&arguments).await.code {
            0 => self.restart(Some(data_dir)).await,
            _ => Ok(()),
        }
    }

    async fn damage(&mut self, pick: usize, how: Corruption) -> Verdict {
        let catalogue = self.catalogue().await;
        let seen = catalogue
            .backups
            .iter()
            .filter(|backup| self.seen_backups.contains(backup.id.as_str()));
        let backups = seen.flat_map(|backup| {
            [backup.snapshot.object.clone(), backup.id.manifest_object(&backup.cluster_id)]
        });
        let names: Vec<_> =
            backups.chain(catalogue.deltas().map(|delta| delta.object.clone())).collect();
        let Some(name) = pick.checked_rem(names.len()).map(|at| &names[at]) else { return Ok(()) };
        let file = self.objects.join(name);
        let mut bytes = std::fs::read(&file).map_err(|error| error.to_string())?;
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        let done = match how {
            Corruption::FlipByte => std::fs::write(&file, bytes),
            Corruption::Truncate => std::fs::write(&file, &bytes[..middle]),
            Corruption::Delete => std::fs::remove_file(&file),
        };
        self.oracle.damaged(name);
        // A running agent would replace the lost backups at a time that the script does not control.
        if self.catalogue().await.backups.is_empty() {
            self.stop();
        }
        done.map_err(|error| error.to_string())
    }

    async fn prune(&mut self) -> Verdict {
        let Script { keep_last, keep_deltas_seconds, .. } = *self.script;
        let age = SCRIPT_SECOND * keep_deltas_seconds as i32;
        let agent = self.agent.with("--keep-last", &keep_last.to_string());
        let agent = agent.with("--keep-deltas", &format!("{}ms", age.as_millis()));
        let output = agent.backup(&["prune", "--yes"]).await;
        (output.code == 0).then_some(()).ok_or(output.stderr)?;
        self.note_backups().await?;
        let kept: Vec<_> =
            self.catalogue().await.backups.iter().map(|backup| backup.id.to_string()).collect();
        self.oracle.pruned(&kept, keep_last, Timestamp::now() - age)
    }

    async fn check_restores(&mut self, seed: u64) -> Verdict {
        for question in self.oracle.questions(seed, QUESTIONS_PER_RESTORE, Timestamp::now()) {
            let answer = self.fetch(&question).await;
            self.note_backups().await?;
            self.oracle.evaluate(&question, &answer)?;
        }
        Ok(())
    }

    async fn fetch(&self, question: &Question) -> Answer {
        let file = self.path("fetched.db");
        let goal = match &question.goal {
            Goal::Latest | Goal::LatestRecorded => "latest".to_owned(),
            Goal::Backup(id) => id.clone(),
            Goal::Revision(revision) => format!("--revision={revision}"),
            Goal::Time(time) => format!("--time={time}"),
        };
        let fetch = async |goal: &str| {
            let mut arguments = vec!["backup", "fetch", goal, text(&file), "--output=json"];
            arguments.extend(question.scope.iter().flat_map(|scope| ["--cluster-id", scope]));
            self.agent.run(&arguments).await
        };
        let mut output = fetch(&goal).await;
        // The state that a refusal offers must keep the promises too.
        if let Some((_, advice)) = output.stderr.split_once(" anyway, ") {
            let words = Vec::from_iter(advice.split_whitespace().skip(1).take(2));
            output = fetch(words.join("=").trim_end_matches('.')).await;
        }
        if output.code != 0 {
            return Err(output.stderr + &output.stdout);
        }
        let fetched = output.json();
        let state = state_in(&file, fetched["revision"].as_i64().expect("a revision"));
        std::fs::remove_file(&file).expect("removed");
        Ok((state, fetched["timeline"].as_str().expect("a timeline").to_owned()))
    }
}

/// Each server takes every third seed, and every other seed uses versitygw.
async fn run_seeds(version: &'static str, remainder: u64) {
    let mut failures = Vec::new();
    for script in seeds(3).filter(|seed| seed % 3 == remainder).map(Script::generate) {
        let mut operator = Operator::new(&script, version, script.seed % 2 == 1).await;
        for (at, op) in script.ops.iter().enumerate() {
            if let Err(what) = Box::pin(operator.run(op)).await {
                let log = std::fs::read_to_string(operator.path("agent.log")).unwrap_or_default();
                println!("{}\n{log}", script.failure(at, &what));
                failures.push(script.seed);
                break;
            }
        }
        let n_required = operator.oracle.n_required;
        println!("seed {} on {version}: {n_required} restores had to succeed", script.seed);
    }
    assert!(failures.is_empty(), "failed seeds: {failures:?}");
}

#[tokio::test]
#[ignore = "long"]
async fn histories_on_etcd_3_5() {
    Box::pin(run_seeds("3.5.1", 0)).await;
}

#[tokio::test]
#[ignore = "long"]
async fn histories_on_etcd_3_7() {
    Box::pin(run_seeds("3.7.4", 1)).await;
}

#[tokio::test]
async fn histories_on_quorate() {
    Box::pin(run_seeds(QUORATE, 2)).await;
}
