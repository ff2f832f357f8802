//! `restore-keys` without a source, on a terminal: it lists the recent changes, and finds the earlier state by itself.

use testbed::{Dialogue, MENU, converse};

use crate::support::{
    Agent, QUORATE, Running, Stage, compact_all, delete_prefix, get_all, pairs, put, put_many,
};

impl Stage {
    async fn assign(&self, assignments: &str) {
        for (key, value) in assignments.split(' ').filter_map(|pair| pair.split_once('=')) {
            put(&self.client, key, value).await;
        }
    }

    async fn forget_history(&self) {
        self.assign("/other=x").await;
        compact_all(&self.client).await;
    }

    async fn app_keys(&self) -> String {
        let mut pairs = pairs(&self.client).await;
        pairs.retain(|pair| !pair.starts_with("/other="));
        pairs.join(" ")
    }

    fn choose(&self, agent: &Agent, answers: &[(&str, &str)]) -> Dialogue {
        let mut terminal = agent.terminal("columns 160 rows 50", &["restore-keys", "/app/"]);
        terminal.current_dir(self.dir.path());
        let dialogue = converse(&mut terminal, 160, answers).expect("a dialogue");
        println!("{}", dialogue.screen);
        assert_eq!(dialogue.n_unused_answers, 0);
        dialogue
    }
}

#[tokio::test]
async fn the_latest_change_is_selected_and_the_history_needs_no_store() {
    let stage = Stage::start(QUORATE, 1).await;
    let agent = Agent::default().at(&stage.cluster);
    stage.assign("/app/a=1 /app/users/x=1 /app/users/y=1").await;
    assert_eq!(stage.choose(&agent, &[]).code, Some(7));

    stage.assign("/app/a=2").await;
    delete_prefix(&stage.client, "/app/users/").await;
    stage.assign("/app/new=1").await;
    assert_eq!(stage.choose(&agent, &[]).code, Some(0));
    assert_eq!(stage.app_keys().await, "/app/a=2 /app/new=1 /app/users/x=1 /app/users/y=1");
    assert_eq!(stage.choose(&agent, &[(MENU, "changed  /app/a")]).code, Some(0));
    assert_eq!(stage.app_keys().await, "/app/a=1 /app/new=1 /app/users/x=1 /app/users/y=1");
}

#[tokio::test]
async fn new_keys_do_not_push_an_overwrite_off_the_list() {
    let stage = Stage::start(QUORATE, 1).await;
    stage.assign("/app/a=1 /app/a=2").await;
    put_many(&stage.client, "/app/new", 60, 1).await;
    stage.choose(&Agent::default().at(&stage.cluster), &[(MENU, "changed  /app/a")]);
    assert!(stage.app_keys().await.starts_with("/app/a=1 "));
}

#[tokio::test]
async fn history_starts_with_the_changes_that_the_store_lacks() {
    let mut stage = Stage::start(QUORATE, 1).await;
    stage.assign("/app/a=1").await;
    delete_prefix(&stage.client, "/app/").await;
    stage.assign("/app/a=2").await;
    stage.agent.backup(&["now"]).await.ok();
    delete_prefix(&stage.client, "/app/").await;
    let history = ["history", "/app/", "--deletions"];
    let undos = |text: &str| {
        let lines = text.lines().filter(|line| line.starts_with("    undo: "));
        Vec::from_iter(lines.map(|line| line.contains("--live")))
    };
    let both = stage.agent.run(&history).await.ok().stdout;
    assert_eq!(undos(&both), [true, false], "{both}");
    assert!(both.contains("--revision 4") && both.ends_with("from the live cluster.\n"), "{both}");
    let without_store = Agent::default().at(&stage.cluster).run(&history).await.ok().stdout;
    assert_eq!(undos(&without_store), [true, true], "{without_store}");

    stage.cluster.kill_all();
    let recorded = stage.agent.run(&history).await.ok().stdout;
    assert_eq!(undos(&recorded), [false], "{recorded}");
    assert!(recorded.contains("For later changes, try --live."), "{recorded}");
}

#[tokio::test]
async fn the_deltas_and_the_history_complete_each_other() {
    let stage = Stage::start(QUORATE, 1).await;
    let mut recorder = Running::recorder(&stage.agent, "1s");
    stage.store.wait_for_backups(1).await;
    stage.assign("/app/old/x=1 /app/old/y=1 /app/late=1").await;
    delete_prefix(&stage.client, "/app/old/").await;
    stage.store.wait_recorded(get_all(&stage.client).await.1).await;
    recorder.terminate();
    stage.forget_history().await;
    stage.assign("/app/late=2").await;
    delete_prefix(&stage.client, "/app/late").await;

    assert!(stage.choose(&stage.agent, &[]).screen.contains("of the live cluster"));
    assert_eq!(stage.app_keys().await, "/app/late=2");
    let older = stage.choose(&stage.agent, &[(MENU, "deleted  /app/old/")]);
    assert!(older.screen.contains("of timeline") && !older.screen.contains("undo? revision"));
    assert_eq!(stage.app_keys().await, "/app/late=2 /app/old/x=1 /app/old/y=1");
}

#[tokio::test]
#[ignore = "long"]
async fn the_newest_changes_are_listed_before_a_large_backup_is_read() {
    let stage = Stage::start("3.7.4", 1).await;
    put_many(&stage.client, "/large", 10, 1_000_000).await;
    stage.assign("/app/a=1 /app/old/x=1 /app/old/y=1 /app/new/x=1 /app/new/y=1").await;
    let mut recorder = Running::recorder(&stage.agent, "1s");
    stage.store.wait_for_backups(1).await;
    delete_prefix(&stage.client, "/app/old/").await;
    for _ in 0..10 {
        stage.store.wait_recorded(put_many(&stage.client, "/large/small", 2, 1).await).await;
    }
    stage.assign("/app/a=2").await;
    delete_prefix(&stage.client, "/app/new/").await;
    stage.store.wait_recorded(get_all(&stage.client).await.1).await;
    recorder.terminate();
    delete_prefix(&stage.client, "/large").await;
    stage.forget_history().await;

    let first = stage.store.run(&["history", "/app/", "--limit", "2"]).await.ok().stdout;
    assert!(first.contains("Older changes were not read"), "{first}");
    let text = stage.store.run(&["history", "/app/"]).await.ok().stdout;
    let whole = stage.store.run(&["history", "/app/", "--output", "json"]).await.ok().json();
    let events = whole["events"].as_array().expect("events").iter().rev();
    let expected = Vec::from_iter(events.map(|event| event["undo"].as_str().expect("a command")));
    let printed = text.lines().filter_map(|line| line.strip_prefix("    undo: "));
    assert_eq!(expected.len(), 8);
    assert_eq!(Vec::from_iter(printed), expected);

    stage.choose(&stage.agent, &[]);
    assert_eq!(stage.app_keys().await, "/app/a=2 /app/new/x=1 /app/new/y=1");
    stage.choose(&stage.agent, &[(MENU, "Show older changes"), (MENU, "deleted  /app/old/")]);
    assert!(stage.app_keys().await.ends_with("/app/old/x=1 /app/old/y=1"));
}

#[tokio::test]
async fn an_unrecorded_deletion_is_found_in_an_older_backup() {
    let stage = Stage::start(QUORATE, 1).await;
    stage.assign("/app/x=1 /app/y=1").await;
    stage.agent.backup(&["now"]).await.ok();
    delete_prefix(&stage.client, "/app/").await;
    stage.forget_history().await;
    stage.agent.backup(&["now"]).await.ok();

    let restored = stage.choose(&stage.agent, &[]);
    assert!(restored.screen.contains("deleted  2 keys after the backup of"));
    assert_eq!(stage.app_keys().await, "/app/x=1 /app/y=1");
}
