//! How long a store of ten thousand backups takes to read, with its index and without.

use std::path::Path;
use std::time::Instant;

use quorate_backup::format::backup_id::BackupId;
use quorate_backup::format::manifest::Manifest;

use crate::support::{Agent, Cluster, StrictS3, put_many, temp_dir, text};

const N_BACKUPS: u32 = 10_000;

/// Copies the directory's only backup until there are ten thousand, an hour apart.
fn multiply(store: &Path) {
    let cluster =
        std::fs::read_dir(store).expect("a store").next().expect("one").expect("a directory");
    let files = std::fs::read_dir(cluster.path()).expect("a directory").flatten();
    let manifest =
        files.map(|file| file.path()).find(|path| text(path).ends_with(".manifest.json"));
    let manifest = std::fs::read(manifest.expect("a manifest")).expect("read");
    let first = Manifest::decode("m", &manifest).expect("a manifest");
    let snapshot = std::fs::read(store.join(&first.snapshot.object)).expect("a snapshot");
    for number in 1..N_BACKUPS {
        let mut copy = first.clone();
        copy.started_at -= jiff::SignedDuration::from_hours(i64::from(number));
        copy.finished_at = copy.started_at;
        copy.id = BackupId::new(copy.started_at, copy.snapshot.revision, number);
        copy.snapshot.object = format!("{}.zst", copy.id.snapshot_object(&copy.cluster_id));
        std::fs::write(store.join(&copy.snapshot.object), &snapshot).expect("written");
        let manifest = store.join(copy.id.manifest_object(&copy.cluster_id));
        std::fs::write(manifest, copy.encode()).expect("written");
    }
}

async fn measure(what: &str, agent: &Agent, take: &Agent, store: &Path) {
    take.backup(&["now"]).await.ok();
    multiply(store);
    for index in ["without an index", "with the index"] {
        for command in ["list", "check"] {
            let began = Instant::now();
            let output = agent.backup(&[command]).await.ok();
            let seconds = began.elapsed().as_secs_f64();
            println!("{what}, {index}: {command} takes {seconds:.2} s");
            assert!(command != "list" || output.stdout.lines().count() > N_BACKUPS as usize);
        }
        // Taking a backup writes the index if it is missing.
        take.backup(&["now"]).await.ok();
    }
}

/// Prints the times that the manual states.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn ten_thousand_backups() {
    let cluster = Cluster::start("3.7.4", 1).await;
    put_many(&cluster.client().await, "k", 3, 10).await;
    let dir = temp_dir();
    let agent = Agent::with_directory(dir.path());
    let take = agent.at(&cluster);
    measure("a directory", &agent, &take, dir.path()).await;
    let server = StrictS3::start().await;
    let agent = Agent::with_s3_at(&server.url, "b");
    let take = agent.at(&cluster);
    measure("S3", &agent, &take, &server.bucket().join("b")).await;
}
