//! Plans for keys, leases and snapshots.

use quorate_cluster::plan::{Action, KeyScope, Plan};

use super::*;

/// Puts and deletes are conditional, so a concurrent write is never lost.
#[tokio::test(flavor = "multi_thread")]
async fn concurrent_writes_are_not_lost() {
    for server in both() {
        let cluster = start(&server, 1, &[]);
        let client = client(&cluster).await;
        let key = b"it's \"odd\"\n$(x)\xff".to_vec();
        let value = |text: &str| text.as_bytes().to_vec();
        let put = |value, read_at| Operation::Put { key: key.clone(), value, read_at, lease: 0 };
        done(&client, &put(value("one"), 0)).await;
        let read = async || client.kv().get(key.clone()).await.expect("a read").kvs;
        let first = read().await[0].clone();
        assert_eq!(first.value[..], b"one"[..]);
        let error = refusal(&client, &put(value("two"), 0)).await;
        assert!(error.contains("another client changed the data"), "{error}");
        done(&client, &put(value("two"), first.mod_revision)).await;
        let second = read().await[0].clone();
        // The printed command is conditional too.
        let manual =
            plan(&*poll(&client).await, &put(value("--by 'hand'\t\u{1b}"), second.mod_revision));
        shell(&manual.steps[0].command);
        assert_eq!(read().await[0].value[..], *"--by 'hand'\t\u{1b}".as_bytes());
        shell(&manual.steps[0].command);
        let third = read().await[0].clone();
        assert_eq!(third.version, 3, "running the command again changes nothing");
        let delete = |read_at| Operation::Delete {
            key: key.clone(),
            reach: KeyScope::One,
            read_at,
            n_keys: 1,
        };
        let (_, refused) = run(&client, &delete(second.mod_revision)).await;
        assert!(refused.is_err() && !read().await.is_empty());
        done(&client, &delete(third.mod_revision)).await;
        assert!(read().await.is_empty());
    }
}

fn save_to(plan: &mut Plan, path: &std::path::Path) {
    let Action::SaveKeys { file, .. } = &mut plan.steps[0].action else { panic!("{plan:?}") };
    path.clone_into(file);
}

/// The keys take three pages, and a client writes the first and the last key in turn.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_prefix_is_saved_at_one_revision() {
    let cluster = start(&both()[0], 1, &[]);
    let (client, file) = (client(&cluster).await, cluster.dir().join("deleted.json"));
    let write = async |n: usize| put(&client, &format!("app/{n:04}"), vec![0]).await.unwrap();
    for n in (0..=1000).chain([0]) {
        write(n).await;
    }
    let key = b"app/".to_vec();
    let delete = Operation::Delete { key, reach: KeyScope::Prefix, read_at: 1, n_keys: 1001 };
    let mut recipe = plan(&*poll(&client).await, &delete);
    save_to(&mut recipe, &file);
    let writes = async {
        for n in [1000, 0].into_iter().cycle() {
            write(n).await;
        }
    };
    tokio::select! {
        result = recipe.confirm().unwrap().run(&client, |_, _| {}) => assert!(result.is_err()),
        () = writes => {}
    }
    let saved = std::fs::read_to_string(&file).unwrap();
    let pairs = saved.lines().map(|line| line.parse::<serde_json::Value>().unwrap());
    let revisions = Vec::from_iter(pairs.map(|pair| pair["mod_revision"].as_i64().unwrap()));
    assert_eq!(revisions[0].abs_diff(revisions[1000]), 1);
}

/// A prefix is saved before it is deleted, and a concurrent change aborts the deletion.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_prefix_is_deleted() {
    for server in both() {
        let dir = tempfile::tempdir().expect("a directory");
        let cluster = start(&server, 1, &[]);
        let client = client(&cluster).await;
        let mut revision = 0;
        for n in 0..700 {
            revision = put(&client, &format!("app/{n:03}"), vec![n as u8]).await.expect("a write");
        }
        let act = |read_at| Operation::Delete {
            key: b"app/".to_vec(),
            reach: KeyScope::Prefix,
            read_at,
            n_keys: 700,
        };
        let mut recipe = plan(&*poll(&client).await, &act(revision));
        let file = dir.path().join("deleted.json");
        save_to(&mut recipe, &file);
        put(&client, "app/new", vec![1]).await.expect("a write");
        let confirmed = recipe.confirm().expect("the plan is not blocked");
        let refused = confirmed.run(&client, |_, _| {}).await;
        let error = refused.expect_err("a key is newer").to_string();
        assert!(error.contains("another client changed the data"), "{error}");
        let saved = std::fs::read_to_string(&file).expect("the file is there");
        assert_eq!(saved.lines().count(), 701);
        use std::os::unix::fs::PermissionsExt as _;
        let mode = std::fs::metadata(&file).expect("the file").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        std::fs::remove_file(&file).expect("the file can be removed");
        let now = poll(&client).await;
        let revision = *now.revision.known().expect("a revision");
        let mut recipe = plan(&now, &act(revision));
        save_to(&mut recipe, &file);
        let confirmed = recipe.confirm().expect("the plan is not blocked");
        confirmed.run(&client, |_, _| {}).await.expect("deleted");
        assert!(client.kv().get("app/001").await.expect("a read").kvs.is_empty());
    }
}

/// Revoking a lease deletes its keys.
#[tokio::test(flavor = "multi_thread")]
async fn a_lease_is_revoked() {
    for server in both() {
        let cluster = start(&server, 1, &[]);
        let client = client(&cluster).await;
        let lease = client.lease().grant(600, 0).await.expect("a lease").id;
        let request = pb::PutRequest { key: "k".into(), lease, ..Default::default() };
        client.kv().put(request).await.expect("a write");
        // A key was attached after the keys were counted.
        let error = refusal(&client, &Operation::RevokeLease { lease, n_keys: 0 }).await;
        assert!(error.contains("more keys are attached to the lease"), "{error}");
        done(&client, &Operation::RevokeLease { lease, n_keys: 1 }).await;
        assert!(client.kv().get("k").await.expect("a read").kvs.is_empty());
    }
}

/// etcdutl accepts the saved snapshot, and an existing file is not overwritten.
#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_is_saved() {
    let dir = tempfile::tempdir().expect("a directory");
    for (n, server) in all().iter().enumerate() {
        let cluster = start(server, 1, &[]);
        let client = client(&cluster).await;
        put(&client, "k", vec![7; 5000]).await.expect("a write");
        let file = dir.path().join(format!("{n} it's.db"));
        let act = Operation::SaveSnapshot { file: file.clone(), member: None };
        // Saving a snapshot only reads, so it also runs in read-only mode.
        let confirmed =
            plan(&*poll(&client).await, &act).confirm().expect("the plan is not blocked");
        let (progress, _progress_rx) = mpsc::channel(100);
        let (_keep, stop) = watch::channel(false);
        let runner = Runner::new(&client).read_only();
        runner.run(confirmed, progress, stop).await.1.expect("saved");
        let etcdutl = reference(Version::V3_7_4, "etcdutl");
        let status = Command::new(etcdutl).args(["snapshot", "status"]).arg(&file).output();
        assert!(status.expect("etcdutl runs").status.success());
        assert_eq!(dir.path().read_dir().expect("a listing").count(), n + 1, "no temporary file");
        assert!(plan(&*poll(&client).await, &act).is_blocked(), "the file exists");
        std::fs::remove_file(&file).expect("the file can be removed");
        shell(&plan(&*poll(&client).await, &act).steps[0].command);
        assert!(file.exists());
    }
}
