//! `recover` with several sources: survivors, learners, backups, deltas, or only a store.

use std::path::Path;
use std::time::Duration;

use testbed::wait::{Polling, require, until};

use crate::support::{
    Agent, Cluster, Hook, QUORATE, Running, Stage, assert_shows, client, delete, free_ports,
    get_all, n_keys, put_many, temp_dir, text,
};

/// A recovery into `work`, without a source.
fn recovery(store: &Agent, work: &Path, hook: &Hook) -> Agent {
    store.manual_recovery(work, hook).with_server(QUORATE)
}

/// Two of five members survive. The stale one is listed first, but the other is chosen. On a terminal, the operator
/// sees why and can override it. The report shows the possible data loss and the step durations.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn the_more_up_to_date_survivor_is_chosen() {
    let Stage { cluster, store, agent, dir, .. } = &mut Stage::start(QUORATE, 5).await;
    let writer = client(&cluster.members[0].client_url).await;
    put_many(&writer, "early", 20, 10).await;
    let leader = cluster.leader().await;
    let (behind, ahead) = ((leader + 1) % 5, (leader + 2) % 5);
    // The backup and this member have the same revision, so the newer one ranks higher. Stop its WAL writes first.
    cluster.kill(behind);
    agent.backup(&["now"]).await.ok();
    let writer = client(&cluster.members[leader].client_url).await;
    let revision = put_many(&writer, "late", 30, 10).await;
    // The writes can commit without the survivor. The read waits until it has them, and the pause lets it log them.
    get_all(&client(&cluster.members[ahead].client_url).await).await;
    tokio::time::sleep(Duration::from_millis(500)).await;
    cluster.kill_all();

    let hook = Hook::new(QUORATE);
    let (behind, ahead) = (&cluster.members[behind], &cluster.members[ahead]);
    let agent = recovery(store, dir.path(), &hook).with_survivor(behind).with_survivor(ahead);

    // On a terminal the operator chooses. This is only a dry run.
    let shown = agent.on_terminal(&["recover", "--dry-run"], &["2"]).await.ok().stdout;
    assert_shows(&shown, &["Recommended: source 1, because it has the most up-to-date log"]);
    assert!(shown.contains("Recover from   backup"), "the second is the backup: {shown}");
    assert!(shown.contains("confirmed by members"), "{shown}");

    let done = agent.run(&["recover", "--yes", "--output", "json"]).await.ok().json();
    let sources = done["sources"]["sources"].as_array().expect("sources");
    assert_eq!(sources.len(), 3, "{done}");
    assert_eq!(sources[0]["origin"]["data_dir"]["path"], text(&ahead.data_dir));
    // The last writes of the other three members are unknown.
    let lost = done["report"]["lost"].as_array().expect("losses");
    assert!(lost.len() == 1 && lost[0].to_string().contains("only the other members"), "{done}");
    assert_eq!(done["report"]["revision"], revision);
    let first = done["report"]["first_write_seconds"].as_f64().expect("a time");
    let all = done["report"]["all_members_seconds"].as_f64().expect("a time");
    assert!(first > 0.0 && first < all, "{first} {all}");
    let report = std::fs::read_to_string(dir.path().join("work/report.txt")).expect("a report");
    assert_shows(&report, &[&format!("from revision {} on: writes that", revision + 1)]);
    assert!(report.contains("s  until first write"), "{report}");

    let back = client(&ahead.client_url).await;
    assert_eq!((n_keys(&back, "early/").await, n_keys(&back, "late/").await), (20, 30));
    assert_eq!(back.cluster().member_list().await.expect("a list").members.len(), 5);
}

/// Flips a bit in the oldest revision that contains `rotting`.
fn damage_a_value(data_dir: &Path) {
    let path = data_dir.join("member/snap/state/000001.values");
    let mut values = std::fs::read(&path).expect("a value log");
    let position = values.windows(7).position(|bytes| bytes == b"rotting");
    values[position.expect("a committed key")] ^= 1;
    std::fs::write(&path, values).expect("a value log");
}

/// A damaged value is found before the choice, although it is not in the newest revision. After the choice, only the export
/// reads the values.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_survivor_with_a_damaged_value_is_not_chosen() {
    let Stage { cluster, store, dir, .. } = &mut Stage::start(QUORATE, 3).await;
    put_many(&cluster.client().await, "rotting", 20, 10).await;
    // Let every member commit its database.
    tokio::time::sleep(Duration::from_secs(3)).await;
    cluster.kill_all();
    damage_a_value(&cluster.members[0].data_dir);

    let hook = Hook::new(QUORATE);
    let agent = recovery(store, dir.path(), &hook)
        .with_survivor(&cluster.members[0])
        .with_survivor(&cluster.members[1]);
    let done = agent.run(&["recover", "--yes", "--output", "json"]).await.ok().json();
    assert!(done["plan"]["found"].to_string().contains("checksum"), "{done}");
    assert_eq!(n_keys(&client(&cluster.members[1].client_url).await, "rotting").await, 20);

    damage_a_value(&cluster.members[1].data_dir);
    let resumed = agent.run(&["recover", "--yes", "-v"]).await.ok().stderr;
    assert!(resumed.contains("already done"), "{resumed}");
    hook.kill_all();
    agent.run(&["recover", "--undo", "--yes"]).await.ok();
}

fn copy(from: &Path, to: &Path) {
    let copied = std::process::Command::new("cp").arg("-r").args([from, to]).status();
    assert!(copied.expect("cp runs").success());
}

/// The store has more data than the given directory, so it is chosen. An explicitly chosen older backup is used, with a warning about the
/// data loss.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn choosing_an_older_source_shows_the_data_loss() {
    let Stage { cluster, store, agent, dir, .. } = &mut Stage::start(QUORATE, 1).await;
    let writer = cluster.client().await;
    put_many(&writer, "k", 5, 10).await;
    let old = dir.path().join("old");
    agent.backup(&["now"]).await.ok();
    cluster.kill(0);
    copy(&cluster.members[0].data_dir, &old);
    // The copy's log gets more entries than the store has revisions, but they change nothing.
    cluster.restart(0).await;
    let writer = cluster.client().await;
    for _ in 0..60 {
        delete(&writer, "absent").await;
    }
    cluster.kill(0);
    copy(&cluster.members[0].data_dir.join("member/wal"), &old.join("member"));
    cluster.restart(0).await;
    let writer = cluster.client().await;
    let revision = put_many(&writer, "k", 40, 10).await;
    agent.backup(&["now"]).await.ok();
    let listed = store.list().await;
    let first = listed["backups"][0]["id"].as_str().expect("an id").to_owned();
    cluster.kill(0);

    let hook = Hook::new(QUORATE);
    let agent = recovery(store, dir.path(), &hook);
    let named = agent.with("--from-data-dir", text(&old));
    let plan = named.run(&["recover", "--dry-run", "--yes"]).await.ok().stdout;
    assert_shows(&plan, &[&format!("(revision {revision}; the"), "Recover from   backup"]);

    let agent = agent.with("--from-backup", &first);
    let plan = agent.run(&["recover", "--dry-run"]).await.ok().stdout;
    assert!(plan.contains(&format!("Recover from   backup {first}")), "{plan}");
    let lacks = format!("writes up to revision {revision} that another source may have");
    assert!(plan.contains(&lacks), "{plan}");
    let report = agent.run(&["recover", "--yes"]).await.ok().stdout;
    let lost = "from revision 7 on: all writes after";
    assert!(report.contains(lost), "{report}");
    // A resumed run reports the same.
    agent.run(&["recover", "--yes"]).await.ok().prints(lost);
}

/// With only the store, all deltas are recovered, and the report shows the first lost revision.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn recovery_from_the_store_includes_deltas() {
    let Stage { cluster, client, store, agent, dir, .. } = &mut Stage::start(QUORATE, 1).await;
    put_many(client, "early", 5, 10).await;
    let recorder = Running::recorder(agent, "200ms");
    store.wait_for_backups(1).await;
    let revision = put_many(client, "late", 10, 10).await;
    store.wait_recorded(revision).await;
    drop(recorder);
    cluster.kill(0);

    let hook = Hook::new(QUORATE);
    let agent = recovery(store, dir.path(), &hook).with("--from-backup", "latest");
    let report = agent.run(&["recover", "--yes"]).await.ok().stdout;
    assert!(report.contains("and its deltas"), "{report}");
    assert_shows(&report, &[&format!("from revision {} on: all writes after", revision + 1)]);
    let back = cluster.client().await;
    assert_eq!((n_keys(&back, "early/").await, n_keys(&back, "late/").await), (5, 10));
    let again = agent.run(&["recover", "--yes", "-v"]).await.ok();
    assert!(again.stderr.contains("already done"), "{}", again.stderr);
}

/// Only the learner survives. Its data is recovered, and it becomes a voter.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn recovers_from_a_learner() {
    let mut cluster = Cluster::start(QUORATE, 1).await;
    let writer = cluster.client().await;
    let [client_port, peer_port] = free_ports();
    let (url, peer_url) =
        (format!("http://127.0.0.1:{client_port}"), format!("http://127.0.0.1:{peer_port}"));
    writer.cluster().member_add_learner(vec![peer_url.clone()]).await.expect("added");
    let learner = Hook::new(QUORATE);
    let initial_cluster = format!("{},learner={peer_url}", cluster.initial_cluster());
    learner.start("learner", &url, &peer_url, &initial_cluster);
    until("the learner to be listed", Polling::secs(30).every_ms(50), async || {
        let members = writer.cluster().member_list().await.expect("a list").members;
        require(members.iter().any(|member| member.name == "learner"), format!("{members:?}"))
    })
    .await;
    let last = put_many(&writer, "k", 12, 10).await;
    let follower = client(&url).await;
    until(&format!("revision {last} on the learner"), Polling::secs(30).every_ms(50), async || {
        let status = follower.maintenance().status().await.expect("a status");
        status.header.is_some_and(|header| header.revision == last)
    })
    .await;
    cluster.kill(0);
    learner.kill_all();

    let work = temp_dir();
    let hook = Hook::new(QUORATE);
    let agent = recovery(&Agent::default(), work.path(), &hook)
        .with("--from-data-dir", text(&learner.data_dir("learner")));
    agent.run(&["recover", "--yes"]).await.ok().prints("learner was a learner and is now a voter");
    let back = client(&url).await;
    assert_eq!(n_keys(&back, "k/").await, 12);
    let members = back.cluster().member_list().await.expect("a list").members;
    assert_eq!(members.iter().filter(|member| !member.is_learner).count(), 2, "{members:?}");
}

/// A member that restarts with an empty data directory keeps its cluster ID. The store has two histories with that ID,
/// and the survivor has a third.
#[tokio::test(flavor = "multi_thread")]
async fn a_survivor_of_an_unknown_history_is_not_assigned_a_timeline() {
    let Stage { cluster, store, agent, dir, .. } = &mut Stage::start(QUORATE, 1).await;
    for (prefix, n_keys) in [("first", 3), ("second", 8)] {
        put_many(&cluster.client().await, prefix, n_keys, 1).await;
        agent.backup(&["now"]).await.ok();
        cluster.restart_empty(0).await;
    }
    put_many(&cluster.client().await, "third", 4, 1).await;
    cluster.kill(0);

    let hook = Hook::new(QUORATE);
    let agent = recovery(store, dir.path(), &hook).with_survivor(&cluster.members[0]);
    let printed = agent.run(&["recover", "--yes"]).await.ok();
    let (plan, progress) = (&printed.stdout, &printed.stderr);
    assert!(plan.contains("contradicts all of") && !plan.contains("belongs to"), "{plan}");
    assert!(progress.contains("not stored"), "{progress}");
    assert_eq!(get_all(&cluster.client().await).await.0.len(), 4);
}

/// The store shows that the survivor lacks the writes of a restored cluster, even after its own backups have expired.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn the_survivor_of_a_replaced_cluster_is_rejected() {
    let mut old = Cluster::start(QUORATE, 1).await;
    let work = temp_dir();
    let store = Agent::with_directory(&work.path().join("store"));
    put_many(&old.client().await, "old", 3, 1).await;
    store.at(&old).backup(&["now"]).await.ok();
    let mut timelines = std::fs::read_dir(work.path().join("store")).expect("a store").flatten();
    let timeline = timelines.find(|entry| entry.path().is_dir()).expect("a timeline").path();
    old.kill(0);
    let restored = work.path().join("restored");
    store.backup(&["restore", "latest", "--data-dir", text(&restored)]).await.ok();
    let new = Cluster::boot(QUORATE, &restored, "default").await;
    store.at(&new).backup(&["now"]).await.ok();

    let agent = recovery(&store, work.path(), &Hook::new(QUORATE)).with_survivor(&old.members[0]);
    let assert_rejected = async || {
        agent.run(&["recover", "--dry-run"]).await.fails_with(7, "is out of date");
    };
    assert_rejected().await;
    for file in std::fs::read_dir(timeline).expect("a timeline").flatten() {
        let name = file.file_name().to_string_lossy().into_owned();
        if name.contains(".manifest.") || name.contains(".snapshot.") {
            std::fs::remove_file(file.path()).expect("removed");
        }
    }
    assert_rejected().await;
}
