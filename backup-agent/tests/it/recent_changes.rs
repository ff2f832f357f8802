//! `restore-keys` without a source, on a terminal: it lists the recent changes, and finds the earlier state by itself.

use std::process::Command;

use quorate_advice::shell::join;
use quorate_client::proto::etcdserverpb as pb;
use quorate_client::{Client, prefix_end};
use tempfile::TempDir;
use testbed::{Dialogue, MENU, converse};

use crate::support::{Agent, Cluster, QUORATE, Running, client, get_all};

struct Stage {
    cluster: Cluster,
    client: Client,
    agent: Agent,
    directory: TempDir,
}

impl Stage {
    async fn start() -> Self {
        let cluster = Cluster::start(QUORATE, 1).await;
        let directory = TempDir::new().expect("a directory");
        let agent = Agent::with_directory(&directory.path().join("store"));
        let agent = agent.with("--endpoints", &cluster.endpoints());
        Self { client: client(&cluster.endpoints()).await, cluster, agent, directory }
    }

    async fn put(&self, assignments: &str) {
        for (key, value) in assignments.split(' ').filter_map(|pair| pair.split_once('=')) {
            let request = pb::PutRequest {
                key: key.to_owned().into(),
                value: value.to_owned().into(),
                ..Default::default()
            };
            self.client.kv().put(request).await.expect("a put");
        }
    }

    async fn delete(&self, prefix: &str) {
        let range_end = prefix_end(prefix.as_bytes());
        let request =
            pb::DeleteRangeRequest { key: prefix.to_owned().into(), range_end, prev_kv: false };
        self.client.kv().delete(request).await.expect("deleted");
    }

    async fn compact(&self) {
        self.put("/other=x").await;
        let revision = get_all(&self.client).await.1;
        self.client
            .kv()
            .compact(pb::CompactionRequest { revision, physical: true })
            .await
            .expect("compacted");
    }

    async fn keys(&self) -> String {
        let keys = get_all(&self.client).await.0.into_iter().filter(|(key, _)| key != b"/other");
        let pairs = keys
            .map(|(key, (value, _))| format!("{}={}", key.escape_ascii(), value.escape_ascii()));
        Vec::from_iter(pairs).join(" ")
    }

    fn restore(&self, agent: &Agent, answers: &[(&str, &str)]) -> Dialogue {
        let command = agent.command(&["restore-keys", "/app/"]);
        let words =
            Vec::from_iter(std::iter::once(command.get_program()).chain(command.get_args()));
        let line = format!("stty columns 160 rows 50; {}", join(&words));
        let mut terminal = Command::new("script");
        terminal.args(["--quiet", "--return", "--command", &line, "/dev/null"]);
        terminal.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
        terminal.env("TERM", "xterm").current_dir(self.directory.path());
        let dialogue = converse(&mut terminal, 160, answers).expect("a dialogue");
        println!("{}", dialogue.screen);
        assert_eq!(dialogue.n_unused_answers, 0);
        dialogue
    }
}

#[tokio::test]
async fn the_latest_change_is_selected_and_the_history_needs_no_store() {
    let stage = Stage::start().await;
    let agent = Agent::with_directory(stage.directory.path()).without_store();
    let agent = agent.with("--endpoints", &stage.cluster.endpoints());
    stage.put("/app/a=1 /app/users/x=1 /app/users/y=1").await;
    assert_eq!(stage.restore(&agent, &[]).code, Some(7));

    stage.put("/app/a=2").await;
    stage.delete("/app/users/").await;
    stage.put("/app/new=1").await;
    assert_eq!(stage.restore(&agent, &[]).code, Some(0));
    assert_eq!(stage.keys().await, "/app/a=2 /app/new=1 /app/users/x=1 /app/users/y=1");
    assert_eq!(stage.restore(&agent, &[(MENU, "changed  /app/a")]).code, Some(0));
    assert_eq!(stage.keys().await, "/app/a=1 /app/new=1 /app/users/x=1 /app/users/y=1");
}

#[tokio::test]
async fn the_deltas_and_the_history_complete_each_other() {
    let stage = Stage::start().await;
    let mut recorder = Running::recorder(&stage.agent, "1s");
    let store = Agent::with_directory(&stage.directory.path().join("store"));
    store.wait_for_backups(1).await;
    stage.put("/app/old/x=1 /app/old/y=1 /app/late=1").await;
    stage.delete("/app/old/").await;
    store.wait_recorded(get_all(&stage.client).await.1).await;
    recorder.terminate();
    stage.compact().await;
    stage.put("/app/late=2").await;
    stage.delete("/app/late").await;

    assert!(stage.restore(&stage.agent, &[]).screen.contains("of the live cluster"));
    assert_eq!(stage.keys().await, "/app/late=2");
    let older = stage.restore(&stage.agent, &[(MENU, "deleted  /app/old/")]);
    assert!(older.screen.contains("of timeline") && !older.screen.contains("undo? revision"));
    assert_eq!(stage.keys().await, "/app/late=2 /app/old/x=1 /app/old/y=1");
}

#[tokio::test]
async fn an_unrecorded_deletion_is_found_in_an_older_backup() {
    let stage = Stage::start().await;
    stage.put("/app/x=1 /app/y=1").await;
    stage.agent.run(&["backup", "now"]).await.ok();
    stage.delete("/app/").await;
    stage.compact().await;
    stage.agent.run(&["backup", "now"]).await.ok();

    let restored = stage.restore(&stage.agent, &[]);
    assert!(restored.screen.contains("deleted  2 keys after the backup of"));
    assert_eq!(stage.keys().await, "/app/x=1 /app/y=1");
}
