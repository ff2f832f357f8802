//! Manual recoveries that earlier releases began, and that today's agent finishes.
//!
//! `testing/released/COMMIT/journals/README.md` describes the saved states.

use std::collections::BTreeMap;
use std::fs;

use crate::support::{Agent, Hook, client, get_all, text, unpack};

/// The directory in which the release ran. Journals hold absolute paths.
const SAVED_ROOT: &str = "/srv/recovery";

/// What the saved recovery was going to create.
struct Expected {
    /// The ports are fixed, because the cluster ID depends on the peer URL.
    client_url: &'static str,
    cluster_id: u64,
    n_members: usize,
    /// A recovery that loses no write keeps the revision.
    is_bumped: bool,
}

/// Repeats the interrupted command, whose source flags are `source`, in a copy of its directory.
async fn assert_resumes(release: &str, name: &str, source: &[&str], expected: Expected) {
    let archive = format!("testing/released/{release}/journals/{name}.tar.gz");
    let dir = unpack(&testbed::repository().join(archive));
    let relocate = |saved: &str| saved.replace(SAVED_ROOT, text(dir.path()));
    let journal = dir.path().join("work/journal.jsonl");
    let saved = fs::read_to_string(&journal).expect("a journal");
    fs::write(&journal, relocate(&saved)).expect("a journal");

    let hook = Hook::new("3.6.18");
    let agent = Agent::default().recovering_into(dir.path()).with_hook(&hook).with("--wait", "120");
    let source: Vec<_> = source.iter().map(|word| relocate(word)).collect();
    let words = ["recover", "--yes"].into_iter().chain(source.iter().map(String::as_str));
    agent.run(&words.collect::<Vec<_>>()).await.ok();

    let client = client(expected.client_url).await;
    let (pairs, revision) = get_all(&client).await;
    let values: BTreeMap<_, _> = pairs.into_iter().map(|(key, (value, _))| (key, value)).collect();
    let written = (1..=3).map(|n| (format!("/saved/{n}").into(), format!("value {n}").into()));
    assert_eq!(values, written.collect());
    assert_eq!(revision > 1_000_000_000, expected.is_bumped, "revision {revision}");
    let list = client.cluster().member_list().await.expect("a member list");
    let cluster_id = list.header.expect("a header").cluster_id;
    assert_eq!(cluster_id, expected.cluster_id, "a new recovery would choose another ID");
    let voters = list.members.iter().filter(|member| !member.is_learner);
    assert_eq!(voters.count(), expected.n_members);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_recovery_from_a_data_directory_resumes() {
    let expected = Expected {
        client_url: "http://127.0.0.1:11010",
        cluster_id: 0xaaeb_8f22_0a31_1df4,
        n_members: 3,
        is_bumped: true,
    };
    assert_resumes("51b29e9", "manual-data-dir", &["--from-data-dir=/srv/recovery/m1"], expected)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_from_a_backup_resumes() {
    let expected = Expected {
        client_url: "http://127.0.0.1:11020",
        cluster_id: 0x0938_73c9_4db4_7183,
        n_members: 1,
        is_bumped: true,
    };
    let source = ["--from-backup=latest", "--store=file:///srv/recovery/store"];
    assert_resumes("51b29e9", "manual-backup", &source, expected).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_from_a_file_resumes() {
    let expected = Expected {
        client_url: "http://127.0.0.1:11030",
        cluster_id: 0xa750_00b7_3e71_d0de,
        n_members: 1,
        is_bumped: true,
    };
    assert_resumes("51b29e9", "manual-file", &["--from-file=/srv/recovery/snapshot.db"], expected)
        .await;
}

/// This journal has format 4.
#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_from_a_backup_and_a_wal_resumes() {
    let expected = Expected {
        client_url: "http://127.0.0.1:11040",
        cluster_id: 0x180e_56b3_c6cc_1e4d,
        n_members: 1,
        is_bumped: false,
    };
    let source = ["--from-data-dir=/srv/recovery/m1", "--store=file:///srv/recovery/store"];
    assert_resumes("8f28fa7b", "manual-wal", &source, expected).await;
}
