//! Resuming an interrupted recovery, and starting a second one while old data directories and members still exist.

use std::path::Path;

use testbed::wait::{Polling, until};

use crate::support::{Agent, Cluster, Hook, QUORATE, client, get_all, put_many, temp_dir, text};

/// The flags that all these tests share: the source and target directories.
fn recovery(cluster: &Cluster, dir: &Path, name: &str) -> Agent {
    let client_urls =
        cluster.members.iter().map(|member| format!("{}={}", member.name, member.client_url));
    Agent::default()
        // Operators often pass the `member` subdirectory.
        .with("--from-data-dir", text(&cluster.members[0].data_dir.join("member")))
        .with("--client-urls", &client_urls.collect::<Vec<_>>().join(","))
        .with("--data-dir", text(&dir.join(name)))
        .with("--work-dir", text(&dir.join(format!("{name}-work"))))
}

/// The first recovery's source is rejected for the second, with or without the old work directory.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn the_source_of_an_earlier_recovery_is_rejected() {
    let mut cluster = Cluster::start(QUORATE, 1).await;
    put_many(&cluster.client().await, "early", 3, 10).await;
    let dir = temp_dir();
    let store = format!("file://{}", dir.path().join("store").display());
    let take = Agent::default().with("--store", &store).at(&cluster);
    cluster.kill(0);
    let hook = Hook::new(QUORATE);
    let first = recovery(&cluster, dir.path(), "first").with("--store", &store);
    first.with_hook(&hook).run(&["recover", "--yes"]).await.ok();
    put_many(&cluster.client().await, "late", 3, 10).await;
    take.backup(&["now"]).await.ok();
    drop(hook);

    let hook = Hook::new(QUORATE);
    let second = recovery(&cluster, dir.path(), "second").with_hook(&hook);
    let refused = second.with("--store", &store).run(&["recover", "--yes"]).await.fails(7);
    assert!(refused.stderr.contains("--from-backup latest --cluster-id"), "{}", refused.stderr);
    // The operator can still choose the old state.
    second.run(&["recover", "--yes"]).await.ok();
    assert_eq!(get_all(&cluster.client().await).await.0.len(), 3);
}

/// Between two runs of `recover`, the old member ran with a quorum. The writes that it acknowledged must not be
/// dropped silently.
#[tokio::test(flavor = "multi_thread")]
async fn writes_between_two_runs_are_not_dropped() {
    let mut cluster = Cluster::start(QUORATE, 1).await;
    put_many(&cluster.client().await, "early", 3, 10).await;
    cluster.kill(0);
    let dir = temp_dir();
    let agent = recovery(&cluster, dir.path(), "new");
    agent.with("--start-hook", "false").run(&["recover", "--yes"]).await.fails(8);

    let hook = Hook::new(QUORATE);
    let agent = agent.with_hook(&hook);
    cluster.restart(0).await;
    put_many(&cluster.client().await, "between", 3, 10).await;
    agent.run(&["recover", "--yes"]).await.fails_with(7, "a running server has");
    cluster.kill(0);
    agent.run(&["recover", "--yes"]).await.fails_with(7, "has new writes since");

    agent.run(&["recover", "--yes", "--without-later-writes"]).await.ok();
    assert_eq!(get_all(&cluster.client().await).await.0.len(), 3);
}

/// A rebooted host starts its old member before the recovery adds it.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn an_old_member_is_not_mistaken_for_a_new_one() {
    let mut cluster = Cluster::start(QUORATE, 3).await;
    put_many(&cluster.client().await, "k", 3, 10).await;
    cluster.kill_all();
    let dir = temp_dir();
    let hook = Hook::new(QUORATE);
    // The hook starts the first member only; the others are left to their old units.
    let only_first = format!("test -z \"$QUORATE_RECOVER_DATA_DIR\" || {}", hook.command());
    let agent = recovery(&cluster, dir.path(), "new")
        .with("--start-hook", &only_first)
        .with("--wait", "60");
    let command = tokio::spawn(async move { agent.run(&["recover", "--yes"]).await });
    // Once the first member serves, start the old ones.
    let first = client(&cluster.members[0].client_url).await;
    let serves_or_exited =
        async || first.maintenance().status().await.is_ok() || command.is_finished();
    until("the first member", Polling::secs(300).every_ms(100), serves_or_exited).await;
    if !command.is_finished() {
        cluster.restart_all(&[1, 2]).await;
    }
    command.await.expect("a run").fails_with(7, "runs on its old data");
}
