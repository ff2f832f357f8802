//! A store that takes time for every request gets several at once, within a limit, and in a safe order.

use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use quorate_backup::catalogue::Catalogue;
use quorate_backup::format::backup_id::BackupId;
use quorate_backup::format::delta::{Batch, Delta};
use quorate_backup::format::encryption::Keys;
use quorate_backup::format::manifest::Manifest;
use quorate_backup::format::pin::Pin;
use quorate_backup::retention::delta_merge::merge_deltas;
use quorate_backup::store::{REQUESTS_MAX, SnapshotStore, open_store};
use quorate_proto::mvccpb::{Event, KeyValue};

use crate::support::{Agent, Cluster, Fault, S3Server, put_many, s3_options, temp_dir, text};

const N_OBJECTS: i64 = 100;

struct Lab {
    server: S3Server,
    agent: Agent,
    store: Arc<dyn SnapshotStore>,
    backup: Manifest,
    dir: tempfile::TempDir,
}

impl Lab {
    async fn start() -> Self {
        let cluster = Cluster::start("3.7.4", 1).await;
        put_many(&cluster.client().await, "k", 3, 10).await;
        let server = S3Server::start().await;
        let agent = Agent::with_s3(&server, "b");
        agent.at(&cluster).back_up().await;
        let dir = temp_dir();
        let location = server.store("b").parse().expect("a URL");
        let store = open_store(&location, &s3_options(&server.url, dir.path())).await;
        let store = store.expect("a store");
        let backup = Catalogue::read(store.as_ref()).await.expect("read").backups.remove(0);
        Self { server, agent, store, backup, dir }
    }

    async fn catalogue(&self) -> Catalogue {
        Catalogue::read(self.store.as_ref()).await.expect("read")
    }

    /// Delta `n` sets the key `counter` to `n`.
    async fn add_deltas(&self) {
        let base = self.backup.snapshot.revision;
        for n in 1..=N_OBJECTS {
            let kv = KeyValue {
                key: "counter".into(),
                value: n.to_string().into(),
                create_revision: base + 1,
                mod_revision: base + n,
                version: n,
                lease: 0,
            };
            let now = Timestamp::now();
            let events = vec![Event { kv: Some(kv), ..Event::default() }];
            let batches = vec![Batch { at_ms: now.as_millisecond(), events, is_late: false }];
            let delta = Delta { after: base + n - 1, batches, ..Delta::default() };
            let (name, bytes) =
                delta.encode(&self.backup.cluster_id, now, &Keys::default()).expect("encoded");
            self.store.put_bytes(&name.object, bytes.into()).await.expect("written");
        }
    }

    async fn add_older_backups(&self) {
        let snapshot = self.store.get_bytes(&self.backup.snapshot.object, u64::MAX).await;
        let snapshot = snapshot.expect("read");
        for hours in 1..=N_OBJECTS {
            let mut copy = self.backup.clone();
            copy.started_at -= SignedDuration::from_hours(hours);
            copy.finished_at = copy.started_at;
            copy.id = BackupId::new(copy.started_at, copy.snapshot.revision, 0);
            copy.snapshot.object = format!("{}.zst", copy.id.snapshot_object(&copy.cluster_id));
            self.store.put_bytes(&copy.snapshot.object, snapshot.clone()).await.expect("written");
            self.store.put_bytes(&copy.object(), copy.encode().into()).await.expect("written");
        }
    }

    /// Checks the most requests with this method that were in flight during `work`. The base backup is one more.
    async fn assert_concurrent(&self, method: hyper::Method, work: impl Future) {
        self.server.set_fault(Fault::Distant);
        work.await;
        let n_requests = self.server.take_most_in_flight(&method);
        assert!((4..=REQUESTS_MAX + 1).contains(&n_requests), "{n_requests} of {method} at once");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deltas_are_read_ahead_and_applied_in_order() {
    let lab = Lab::start().await;
    lab.add_deltas().await;
    let get = async || {
        let value = lab.agent.backup(&["get", "counter", "--raw"]).await.ok().stdout;
        assert_eq!(value, N_OBJECTS.to_string());
    };
    lab.assert_concurrent(hyper::Method::GET, get()).await;
    let verify = async {
        let verified = lab.agent.report(&["verify", "latest"]).await;
        assert_eq!(verified["revision"], lab.backup.snapshot.revision + N_OBJECTS);
    };
    lab.assert_concurrent(hyper::Method::GET, verify).await;
    let copy = async {
        let both = lab.agent.with("--store", text(&lab.dir.path().join("copy")));
        both.backup(&["copy"]).await.ok().prints("100 objects with recorded changes copied");
    };
    lab.assert_concurrent(hyper::Method::GET, copy).await;
    let catalogue = lab.catalogue().await;
    let merge = async {
        merge_deltas(lab.store.as_ref(), &catalogue, &lab.backup.cluster_id).await.expect("merged");
    };
    lab.assert_concurrent(hyper::Method::DELETE, merge).await;
    assert_eq!(lab.catalogue().await.deltas().count(), 1);
    get().await;
}

/// That takes more retries than the SDK allows all requests together by default.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn concurrent_reads_outlast_a_short_outage() {
    let lab = Lab::start().await;
    lab.add_deltas().await;
    lab.server.set_fault(Fault::DeltasBusy);
    let value = lab.agent.backup(&["get", "counter", "--raw"]).await.ok().stdout;
    assert_eq!(value, N_OBJECTS.to_string());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_concurrent_prune_leaves_no_manifest_without_its_snapshot() {
    let lab = Lab::start().await;
    lab.add_older_backups().await;
    let pinned = lab.catalogue().await.backups.remove(50);
    Pin::Manual.set(lab.store.as_ref(), &pinned).await.expect("pinned");
    let prune = ["prune", "--keep-last", "1"];
    lab.server.set_fault(Fault::SomeManifestsStay);
    lab.agent.backup(&prune).await.fails(6);
    let catalogue = lab.catalogue().await;
    assert_eq!(catalogue.damaged, []);
    assert_eq!(catalogue.unfinished, [], "every deletion that began has finished");
    assert!((10..100).contains(&catalogue.backups.len()), "{}", catalogue.backups.len());
    let finish = async { lab.agent.backup(&prune).await.ok() };
    lab.assert_concurrent(hyper::Method::DELETE, finish).await;
    let left = Vec::from_iter(lab.catalogue().await.backups.into_iter().map(|backup| backup.id));
    assert_eq!(left, [pinned.id, lab.backup.id]);
}
