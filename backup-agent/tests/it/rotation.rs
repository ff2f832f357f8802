//! Secrets that are replaced while `run` is running.

use rustix::process::Signal;
use testbed::{Leaf, Pki};

use crate::support::{
    Agent, Cluster, Observed, StrictS3, YEARLY, compact, key_files, put, put_many, root_client,
    temp_dir, text,
};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn rotated_secrets_reach_backups_and_the_recorder() {
    let cluster = Cluster::start("3.7.4", 1).await;
    cluster.enable_auth("old").await;
    let directory = temp_dir();
    let pki = Pki::new(&directory.path().join("pki")).expect("a CA");
    let pair = pki.issue(&Leaf { file: "store", ..Leaf::default() }).expect("a certificate");
    let server = StrictS3::start_with(Some((&pair.cert, &pair.key))).await;
    let (password, ca) = (directory.path().join("password"), directory.path().join("ca"));
    let (id, secret) = key_files(directory.path());
    std::fs::write(&password, "old").expect("written");
    std::fs::copy(pki.ca(), &ca).expect("copied");
    let agent = Agent::with_s3_at(&server.url, "b")
        .at(&cluster)
        .with_login("root", &password)
        .with("--s3-cacert", text(&ca))
        .with_key_files(id, &secret);
    let flags = [YEARLY[0], YEARLY[1], "--delta-every", "200ms", "--store-timeout", "10"];
    let running = Observed::start(&agent, &flags);
    running.until(|status| status["recorded_at"].is_string()).await;

    // The S3 server's secret key and certificate do not change. So if a wrong secret or CA in the
    // agent's file causes an error, the agent has reloaded that file.
    let other = Pki::new(&directory.path().join("other")).expect("a CA");
    for (file, wrong, error) in [
        (&secret, b"wrong".to_vec(), "SignatureDoesNotMatch"),
        (&ca, std::fs::read(other.ca()).expect("a CA"), "certificate"),
    ] {
        let right = std::fs::read(file).expect("a file");
        std::fs::write(file, wrong).expect("written");
        running.signal(Signal::HUP);
        running
            .until(|status| {
                status["lease_error"].to_string().contains(error)
                    || status["recording_error"].to_string().contains(error)
            })
            .await;
        std::fs::write(file, right).expect("written");
        running.signal(Signal::HUP);
        running.until_healthy("active").await;
    }

    let root = async |password: &str| root_client(&cluster.endpoints(), password).await;
    let n_stored = running.status()["n_stored"].as_u64();
    root("old").await.auth().user_change_password("root", "new").await.expect("changed");
    std::fs::write(&password, "new").expect("written");
    running.until(|status| status["n_stored"].as_u64() > n_stored).await;
    let last = put_many(&root("new").await, "k", 3, 10).await;
    running.until(|status| status["recorded_revision"] == last && status["healthy"] == true).await;
}

/// The cluster has compacted these changes, so the agent's buffer has the only copy.
#[tokio::test(flavor = "multi_thread")]
async fn changes_that_wait_for_a_new_ca_are_kept() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let directory = temp_dir();
    let issue = || {
        let pki = Pki::new(&directory.path().join("pki")).expect("a CA");
        (pki.ca(), pki.issue(&Leaf { file: "store", ..Leaf::default() }).expect("a certificate"))
    };
    let ((ca, pair), trusted) = (issue(), directory.path().join("trusted"));
    std::fs::copy(&ca, &trusted).expect("copied");
    let mut server = StrictS3::start_with(Some((&pair.cert, &pair.key))).await;
    let [store, agent] =
        [(); 2].map(|()| Agent::with_s3_at(&server.url, "b").with("--s3-cacert", text(&trusted)));
    let agent = agent.at(&cluster);
    let running = Observed::start(&agent, &[YEARLY[0], YEARLY[1], "--delta-every", "200ms"]);
    running.until(|status| status["recorded_at"].is_string()).await;

    issue();
    server.restart().await;
    let client = cluster.client().await;
    put_many(&client, "first", 1, 10).await;
    running.until(|status| status["recording_error"].to_string().contains("x509")).await;
    let buffered = put(&client, "buffered", "kept").await;
    let revision = put_many(&client, "last", 3, 10).await;
    compact(&client, revision).await;

    std::fs::copy(&ca, &trusted).expect("copied");
    running.until(|status| status["recorded_revision"] == revision).await;
    let found =
        store.backup(&["get", "buffered", "--raw", "--revision", &buffered.to_string()]).await;
    assert_eq!(found.ok().stdout, "kept");
}
