//! Recovery despite obstacles: a stored alarm, a damaged backup, a replaced host, and a data directory that is a volume.

use quorate_client::proto::etcdserverpb as pb;

use crate::import::shell;
use crate::support::{
    Agent, Cluster, Hook, QUORATE, Stage, assert_shows, client, get_all, put_many, temp_dir, text,
};

#[tokio::test(flavor = "multi_thread")]
async fn a_nospace_alarm_is_shown_and_cleared() {
    for version in ["3.5.1", QUORATE] {
        let mut cluster = Cluster::start_with(version, 1, &["--quota-backend-bytes=500000"]).await;
        let writer = cluster.client().await;
        put_many(&writer, "k", 3, 10).await;
        let value = vec![0; 1_000_000].into();
        let large = pb::PutRequest { key: "large".into(), value, ..Default::default() };
        let error = writer.kv().put(large).await.expect_err("over the quota");
        assert!(error.to_string().contains("space exceeded"), "{error}");
        // etcd 3.5.1 can apply the alarm before it logs it. A linearizable read waits for that.
        get_all(&writer).await;
        cluster.kill(0);

        let (work, hook) = (temp_dir(), Hook::new(version));
        let agent =
            Agent::default().with_survivor(&cluster.members[0]).manual_recovery(work.path(), &hook);
        agent.run(&["recover", "--yes", "-v"]).await.ok().prints("alarm NOSPACE");
        put_many(&cluster.client().await, "after", 1, 10).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_written_into_the_survivor() {
    let mut cluster = Cluster::start("3.5.1", 1).await;
    cluster.kill(0);
    let (old, work) = (&cluster.members[0].data_dir, temp_dir());
    let at = |path: &str| work.path().join(path);
    shell(work.path(), &format!("ln -s {} link && mv link/member/wal wal", text(old)));
    let agent = Agent::default()
        .with("--from-data-dir", text(old))
        .with("--from-wal-dir", text(&at("wal")));
    for (flag, other) in [("--data-dir", "--work-dir"), ("--work-dir", "--data-dir")] {
        let agent = agent.with(other, text(&at("outside")));
        for inside in [old.join("member/new"), at("link/member/snap/new"), at("wal/new")] {
            let output = agent.with(flag, text(&inside)).run(&["recover", "--yes"]).await;
            output.fails_with(7, &format!("Set {flag} to a path outside"));
            assert!(!inside.exists(), "{}", inside.display());
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_source_can_change_until_the_data_directory_is_written() {
    let Stage { cluster, store, agent, dir, .. } = &mut Stage::start("3.5.1", 1).await;
    let mut ids = Vec::new();
    for prefix in ["a", "b", "c", "d"] {
        put_many(&cluster.client().await, prefix, 1, 10).await;
        let taken = agent.back_up().await;
        ids.push(taken["id"].as_str().expect("an ID").to_owned());
    }
    cluster.kill(0);
    for id in &ids[2..] {
        let file = format!("$(ls store/*/{id}.snapshot*)");
        shell(dir.path(), &format!("printf damage | dd of={file} bs=1 seek=50 conv=notrunc"));
    }
    store.backup(&["verify", &ids[3]]).await.fails(3);

    let agent = store.recovering_into(dir.path()).with("--wait", "60");
    let from = async |source: &str, hook: &str| {
        agent.run(&["recover", "--yes", "--from-backup", source, "--start-hook", hook]).await
    };
    from(&ids[3], "false").await.fails(3);
    let older_state = async || {
        let refused = from("latest", "false").await.fails(7).stderr;
        let (_, revision) = refused.rsplit_once("--revision").expect("the way forward");
        let revision = revision.trim().trim_end_matches('.');
        agent.run(&["recover", "--yes", "--revision", revision, "--start-hook", "false"]).await
    };
    let failed = older_state().await.fails(3);
    assert_shows(&failed.stdout, &[&format!("Recover from   backup {}", ids[2])]);
    assert!(failed.stderr.contains("again with --from-backup latest"), "{}", failed.stderr);
    older_state().await.fails(8);
    from(&ids[0], "false").await.fails(7);
    let hook = Hook::new("3.5.1");
    from("latest", &hook.command()).await.ok();
    assert_eq!(get_all(&cluster.client().await).await.0.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn members_that_have_not_joined_can_be_changed_or_left_out() {
    let mut cluster = Cluster::start("3.5.1", 3).await;
    let writer = client(&cluster.members[0].client_url).await;
    put_many(&writer, "k", 3, 10).await;
    // A follower can acknowledge a write before it logs it. A linearizable read waits for that.
    get_all(&writer).await;
    cluster.kill_all();
    let (work, hook) = (temp_dir(), Hook::new("3.5.1"));
    let [m1, m2, _] = &cluster.members[..] else { panic!("three members") };
    let agent =
        Agent::default().recovering_into(work.path()).with("--wait", "60").with_survivor(m1);
    let with = |members: &str| {
        let agent = agent.with_hook(&hook);
        agent.with("--initial-cluster", &format!("m1={},{members}", m1.peer_url))
    };

    let plan =
        with("m2=http://m2.invalid:2380").run(&["recover", "--dry-run", "-v"]).await.ok().stdout;
    let urls = "--listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls http://m2.inv";
    assert!(plan.contains(urls) && plan.contains("-client-urls http://m2.invalid:"), "{plan}");

    // The learner for m2 is added, and its host does not come back.
    let only_first = format!("test $QUORATE_RECOVER_NAME = m1 && {}", hook.command());
    agent.with("--start-hook", &only_first).run(&["recover", "--yes"]).await.fails(8);
    let moved = |url: &str| url.replace("127.0.0.1", "127.0.0.2");
    let renamed = with(&format!("a={}", moved(&m2.peer_url))).run(&["recover", "--yes"]).await;
    renamed.fails_with(2, "--client-urls a=URL");
    with(&format!("m2={}", moved(&m2.peer_url))).run(&["recover", "--yes"]).await.ok();

    let back = client(&moved(&m2.client_url)).await;
    assert_eq!(get_all(&back).await.0.len(), 3);
    assert_eq!(back.cluster().member_list().await.expect("a list").members.len(), 2);
    let refused = with(&format!("m2={}", m2.peer_url)).run(&["recover", "--yes"]).await.fails(7);
    assert!(refused.stderr.contains("cannot change m2"), "{}", refused.stderr);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_with_only_lost_and_found_is_empty() {
    let Stage { cluster, client, store, agent, dir, .. } = &mut Stage::start("3.5.1", 1).await;
    put_many(client, "k", 3, 10).await;
    agent.backup(&["now"]).await.ok();
    cluster.kill(0);
    shell(dir.path(), "mkdir -p new/lost+found volume/lost+found volume/restore.tmp/member");

    let restore = store.with("--data-dir", text(&dir.path().join("volume")));
    restore.backup(&["restore", "latest"]).await.ok();
    assert_eq!(shell(dir.path(), "ls volume"), "lost+found\nmember\n");
    restore.backup(&["restore", "latest"]).await.fails(7);

    let agent =
        store.recovering_into(dir.path()).with("--wait", "60").with("--from-backup", "latest");
    agent.run(&["recover", "--yes", "--start-hook", "false"]).await.fails(8);
    agent.run(&["recover", "--yes", "--undo"]).await.ok();
    assert!(shell(dir.path(), "ls new").starts_with("lost+found\nmember.undone-"));
    let hook = Hook::new("3.5.1");
    agent.run(&["recover", "--yes", "--start-hook", &hook.command()]).await.ok();
    assert_eq!(get_all(&cluster.client().await).await.0.len(), 3);
}
