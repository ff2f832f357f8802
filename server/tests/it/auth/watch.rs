//! A watch is cancelled when its user loses permission. etcd does not do this.

use super::pair::{accounts, add_user, change_password, grant, revoke};
use crate::support::requests::{create, watch_of};
use crate::support::servers::ours;
use crate::wire::{AuthCall, Call, Caller};
use AuthCall::{Disable, Enable, GrantRole, RevokeRole, RoleAdd, UserDelete};
use quorate_proto::authpb::permission::Type::{Read, Write};
use quorate_proto::etcdserverpb as pb;
use std::time::Duration;
use testbed::Cluster;
use tokio::sync::mpsc;
use tonic::Streaming;

/// Timeout for one message on a loaded host.
const TIMEOUT: Duration = Duration::from_secs(30);

const DENIED: &str = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
const INVALID: &str = "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token";
const NO_USER: &str = "rpc error: code = InvalidArgument desc = etcdserver: user name is empty";

struct Fixture {
    _cluster: Cluster,
    _dir: tempfile::TempDir,
    open: Caller,
    root: Caller,
}

/// One stream of watches.
struct WatchStream {
    requests: mpsc::Sender<pb::WatchRequest>,
    answers: Streaming<pb::WatchResponse>,
}

impl WatchStream {
    async fn open(wire: &Caller) -> WatchStream {
        let (requests, queue) = mpsc::channel(16);
        let queue = tokio_stream::wrappers::ReceiverStream::new(queue);
        // The response headers arrive with the first message, so create a watch first.
        requests.send(create(watch_of("mark", ""))).await.unwrap();
        let answers = wire.watch_stream(queue).await.unwrap();
        WatchStream { requests, answers }
    }

    async fn next(&mut self) -> pb::WatchResponse {
        let next = tokio::time::timeout(TIMEOUT, self.answers.message()).await;
        next.expect("timed out waiting for a message").unwrap().expect("the stream ended")
    }

    /// Creates a watch and returns its id.
    async fn watch(&mut self, key: &str, range_end: &str) -> i64 {
        self.requests.send(create(watch_of(key, range_end))).await.unwrap();
        let created = self.next().await;
        assert!(created.created && !created.canceled, "{created:?}");
        created.watch_id
    }

    /// Asserts that the next message cancels this watch for this reason.
    async fn assert_canceled(&mut self, id: i64, reason: &str) {
        let end = self.next().await;
        assert!(end.canceled && end.events.is_empty(), "{end:?}");
        assert_eq!((end.watch_id, end.cancel_reason.as_str()), (id, reason));
    }
}

async fn put(wire: &Caller, key: &str) {
    wire.ok(Call::put(key, "v")).await;
}

/// A member with root and with user `u`, which may read `[k, m)` and `mark`.
async fn fixture() -> Fixture {
    let dir = tempfile::tempdir().unwrap();
    let cluster = ours(dir.path(), 1, &["--bcrypt-cost=4"]);
    let open = Caller::to(&cluster.client_urls()[0]).await;
    let mut calls =
        accounts("rootpw", "pw", vec![grant("r", Read, "k", "m"), grant("r", Read, "mark", "")]);
    calls.push(Call::Auth(Enable));
    for call in calls {
        open.ok(call).await;
    }
    let root = open.as_user("root", "rootpw").await;
    Fixture { _cluster: cluster, _dir: dir, open, root }
}

impl Fixture {
    async fn user(&self) -> Caller {
        self.open.as_user("u", "pw").await
    }
}

/// Every way of revoking a permission cancels the watches that depend on it, before any later write is delivered. Other
/// watches continue.
#[tokio::test]
async fn revoking_a_permission_cancels_its_watches() {
    let fixture = fixture().await;
    let root = &fixture.root;
    let undo_role = Call::Auth(GrantRole("u", "r"));
    let cases: [(Call, &str, bool, Vec<Call>); 5] = [
        (revoke("r", "k", "m"), DENIED, true, vec![grant("r", Read, "k", "m")]),
        (grant("r", Write, "k", "m"), DENIED, true, vec![grant("r", Read, "k", "m")]),
        (Call::Auth(RevokeRole("u", "r")), DENIED, false, vec![undo_role.clone()]),
        (change_password("u", "pw"), INVALID, false, vec![]),
        (Call::Auth(UserDelete("u")), INVALID, false, vec![add_user("u", "pw"), undo_role]),
    ];
    for (loss, reason, keeps_mark, undo) in cases {
        let mut watching = WatchStream::open(&fixture.user().await).await;
        let mark = watching.next().await;
        assert!(mark.created && !mark.canceled, "{mark:?}");
        let id = watching.watch("k", "m").await;
        put(root, "k1").await;
        let event = watching.next().await;
        assert_eq!((event.watch_id, event.events.len()), (id, 1), "{event:?}");
        // The revocation and the put are consecutive log entries. The put must not be delivered.
        root.ok(loss.clone()).await;
        put(root, "k1").await;
        put(root, "mark").await;
        if keeps_mark {
            watching.assert_canceled(id, reason).await;
            let event = watching.next().await;
            assert_eq!((event.watch_id, event.events.len()), (mark.watch_id, 1), "{event:?}");
        } else {
            let cancellations = [watching.next().await, watching.next().await];
            for end in cancellations {
                assert!(end.canceled && end.cancel_reason == reason, "{loss:?}: {end:?}");
            }
        }
        for call in undo {
            root.ok(call).await;
        }
    }
}

/// Enabling authentication cancels anonymous watches. A change that affects no permissions cancels nothing.
#[tokio::test]
async fn enabling_auth_cancels_anonymous_watches() {
    let fixture = fixture().await;
    fixture.root.ok(Call::Auth(Disable)).await;
    let mut watching = WatchStream::open(&fixture.open).await;
    watching.next().await;
    let id = watching.watch("k", "").await;
    for call in [Call::Auth(RoleAdd("new")), grant("new", Read, "k", "")] {
        fixture.open.ok(call).await;
    }
    put(&fixture.open, "k").await;
    assert_eq!(watching.next().await.watch_id, id);
    fixture.open.ok(Call::Auth(Enable)).await;
    let mut ended = [watching.next().await, watching.next().await];
    ended.sort_by_key(|end| end.watch_id);
    for (n, end) in ended.iter().enumerate() {
        let expected = (n as i64, true, NO_USER);
        assert_eq!((end.watch_id, end.canceled, end.cancel_reason.as_str()), expected);
    }
    // The stream stays open, and rejects a new watch with the same error.
    watching.requests.send(create(watch_of("k", ""))).await.unwrap();
    watching.assert_canceled(-1, NO_USER).await;
}
