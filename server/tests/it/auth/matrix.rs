//! The permission matrix: users × requests × key ranges, with each response compared with etcd's.

use super::pair::{ANONYMOUS, FOREIGN_TOKEN, MALFORMED_TOKEN, Pair, Step, add_user, auth, grant};
use crate::support::requests::{always, b, create, put, range, txn, watch_of};
use crate::wire::{AuthCall, Call};
use quorate_proto::authpb::permission::Type::{Read, Readwrite, Write};
use quorate_proto::etcdserverpb as pb;
use quorate_proto::etcdserverpb::request_op::Request as Op;

/// `reader` can read `[a, c)` and `writer` can write it. `mixed` gets its permissions in pieces through two roles, and
/// `nothing` has no role.
const USERS: [&str; 8] =
    [ANONYMOUS, FOREIGN_TOKEN, MALFORMED_TOKEN, "root", "reader", "writer", "mixed", "nothing"];

/// Ranges inside, outside, across and adjacent to the granted one, plus open-ended and reversed ranges.
const INTERVALS: [(&str, &str); 21] = [
    ("a", ""),
    ("b", ""),
    ("bzz", ""),
    ("c", ""),
    ("a", "c"),
    ("a", "b"),
    ("b", "c"),
    ("a", "c\0"),
    ("a", "d"),
    ("A", "b"),
    ("a", "\0"),
    ("\0", "\0"),
    ("b", "a"),
    ("b", "b"),
    ("k", ""),
    ("k", "k\0"),
    ("k", "l"),
    // GHSA-xg4h-6gfc-h4m8: an open-ended range from a granted key.
    ("k", "\0"),
    ("m", "q"),
    ("p", "\0"),
    ("z", ""),
];

fn setup() -> Vec<Step> {
    use AuthCall::{Enable, GrantRole, RoleAdd};
    let users = ["root", "reader", "writer", "mixed", "nothing"];
    let mut steps: Vec<Step> = users.iter().map(|name| (ANONYMOUS, add_user(name, name))).collect();
    steps.extend(auth(ANONYMOUS, ["r", "w", "m1", "m2"].map(RoleAdd).into()));
    let grants = [
        grant("r", Read, "a", "c"),
        grant("w", Write, "a", "c"),
        // Adjacent ranges, one from each role, that add up to [a, c).
        grant("m1", Readwrite, "a", "b"),
        grant("m2", Readwrite, "b", "c"),
        grant("m1", Readwrite, "k", ""),
        grant("m2", Readwrite, "p", "\0"),
        grant("m2", Read, "m", "n"),
        grant("m1", Write, "n", "q"),
    ];
    steps.extend(grants.map(|call| (ANONYMOUS, call)));
    let granted =
        [("root", "root"), ("reader", "r"), ("writer", "w"), ("mixed", "m1"), ("mixed", "m2")];
    steps.extend(auth(ANONYMOUS, granted.map(|(user, role)| GrantRole(user, role)).into()));
    for key in ["a", "b", "c", "k", "n", "p", "z"] {
        steps.push((ANONYMOUS, Call::put(key, "v")));
    }
    steps.extend(auth(ANONYMOUS, vec![Enable]));
    steps
}

/// Requests on one range. Writes stay small, so that every user sees the same state.
fn on_keys(key: &str, end: &str) -> Vec<Call> {
    let read = Op::RequestRange(range(key, end));
    let delete = |prev_kv| pb::DeleteRangeRequest { key: b(key), range_end: b(end), prev_kv };
    let compare = pb::Compare { key: b(key), range_end: b(end), ..Default::default() };
    let write = Op::RequestPut(pb::PutRequest { key: b("a"), ..Default::default() });
    let nested = |op: Op| Op::RequestTxn(txn(vec![], vec![], vec![op]));
    let watch = vec![create(watch_of(key, end))];
    let mut calls = vec![
        Call::Range(range(key, end)),
        Call::Range(pb::RangeRequest { serializable: true, count_only: true, ..range(key, end) }),
        Call::RangeStream(range(key, end)),
        Call::Watch(watch, 1),
        Call::Delete(delete(false)),
        Call::Delete(delete(true)),
        // Read-only transactions: the range is in the branch that is taken, in the branch that is not taken, and in a
        // comparison.
        Call::Txn(always(vec![read.clone()])),
        Call::Txn(txn(vec![], vec![], vec![read.clone()])),
        Call::Txn(txn(vec![compare.clone()], vec![], vec![])),
        // Transactions that write: the range is next to an allowed write, in a nested transaction, and in a nested
        // comparison.
        Call::Txn(txn(vec![compare.clone()], vec![write.clone()], vec![])),
        Call::Txn(always(vec![write.clone(), nested(read.clone())])),
        Call::Txn(txn(vec![], vec![], vec![nested(nested(read))])),
        Call::Txn(always(vec![Op::RequestTxn(txn(vec![compare], vec![], vec![]))])),
        Call::Txn(always(vec![nested(Op::RequestDeleteRange(delete(true)))])),
    ];
    if end.is_empty() {
        let put_prev = pb::PutRequest { prev_kv: true, ..put(key, "v") };
        calls.push(Call::Put(put(key, "v")));
        calls.push(Call::Put(put_prev.clone()));
        // CVE-2026-44283: reading the previous value through a transaction.
        calls.push(Call::Txn(always(vec![Op::RequestPut(put_prev.clone())])));
        calls.push(Call::Txn(always(vec![nested(Op::RequestPut(put_prev))])));
        calls.push(Call::Put(pb::PutRequest { ignore_value: true, ..put(key, "") }));
    }
    calls
}

/// Requests whose permissions do not depend on keys.
fn without_keys() -> Vec<Call> {
    let alarm = |action| Call::Alarm(pb::AlarmRequest { action, member_id: 1, alarm: 2 });
    vec![
        Call::Status,
        Call::Hash,
        Call::HashKv(100_000),
        Call::Snapshot,
        Call::Defragment,
        Call::MemberList(true),
        Call::MemberList(false),
        Call::MemberAdd(pb::MemberAddRequest { peer_ur_ls: vec!["x".into()], is_learner: true }),
        Call::MemberRemove(99),
        Call::MemberUpdate(pb::MemberUpdateRequest { id: 99, peer_ur_ls: vec!["x".into()] }),
        Call::MemberPromote(99),
        Call::MoveLeader(99),
        Call::Downgrade(pb::DowngradeRequest { action: 0, version: "x".into() }),
        alarm(0),
        alarm(2),
        Call::Alarm(pb::AlarmRequest { action: 1, member_id: 1, alarm: 0 }),
        Call::Compact(pb::CompactionRequest { revision: 100_000, physical: false }),
        Call::Txn(pb::TxnRequest::default()),
        Call::Put(pb::PutRequest::default()),
        Call::Range(pb::RangeRequest::default()),
    ]
}

/// Lease 50 has no keys, 51 has a key in `[a, c)`, and 52 has a key that only root can access.
fn on_leases() -> Vec<Call> {
    let time = |id, keys| Call::TimeToLive(pb::LeaseTimeToLiveRequest { id, keys });
    let attach = |key: &str, lease| Call::Put(pb::PutRequest { lease, ..put(key, "v") });
    let nested = |key: &str, lease| {
        let put = Op::RequestPut(pb::PutRequest { lease, ..put(key, "v") });
        Call::Txn(always(vec![Op::RequestTxn(always(vec![put]))]))
    };
    vec![
        time(50, false),
        time(50, true),
        time(51, false),
        time(51, true),
        time(52, false),
        time(52, true),
        time(99, true),
        attach("b", 51),
        attach("b", 52),
        attach("b", 99),
        nested("b", 52),
        Call::KeepAlive(50),
        Call::KeepAlive(51),
        Call::KeepAlive(52),
        Call::KeepAlive(99),
        Call::Leases,
        Call::Revoke(pb::LeaseRevokeRequest { id: 52 }),
        Call::Revoke(pb::LeaseRevokeRequest { id: 99 }),
        Call::Grant(pb::LeaseGrantRequest { ttl: 9_000_000_001, id: 60 }),
    ]
}

fn grant_leases() -> Vec<Step> {
    let lease = |id| Call::Grant(pb::LeaseGrantRequest { ttl: 1000, id });
    let attach = |key: &str, lease| Call::Put(pb::PutRequest { lease, ..put(key, "v") });
    // Attach at most one key to each lease, because etcd lists a lease's keys in no particular order.
    [lease(50), lease(51), lease(52), attach("a", 51), attach("z", 52)]
        .map(|call| ("root", call))
        .into()
}

async fn ready() -> Pair {
    let mut pair = Pair::start(&[]).await;
    pair.send_all(setup()).await;
    for user in USERS.iter().filter(|user| user.chars().all(char::is_alphabetic)) {
        if !user.is_empty() {
            pair.login(user, user).await;
        }
    }
    pair
}

/// Every kind of access to every range, as every user.
#[tokio::test]
#[ignore = "long"]
async fn keys_are_guarded_as_by_etcd() {
    let mut pair = ready().await;
    for who in USERS {
        for (key, end) in INTERVALS {
            // With several grants, etcd's verdict on a reversed range depends on the shape of its interval tree. Such a range
            // contains no keys anyway.
            if (who, key, end) == ("mixed", "b", "a") {
                continue;
            }
            pair.send_as(who, on_keys(key, end)).await;
        }
    }
    pair.finish(2000);
}

/// Membership, maintenance, alarms and leases, as every user.
#[tokio::test]
async fn everything_else_is_guarded_as_by_etcd() {
    let mut pair = ready().await;
    for who in USERS {
        pair.send_as(who, without_keys()).await;
    }
    for who in USERS {
        pair.send_all(grant_leases()).await;
        pair.send_as(who, on_leases()).await;
        let revoke = |id| ("root", Call::Revoke(pb::LeaseRevokeRequest { id }));
        pair.send_all([50, 51, 52].map(revoke).into()).await;
    }
    // The alarm is also reported to users who lack write permission.
    let alarm = |action| ("root", Call::Alarm(pb::AlarmRequest { action, member_id: 1, alarm: 1 }));
    pair.ask(alarm(1)).await;
    for who in USERS {
        pair.send_as(who, ["z", "a", ""].map(|key| Call::put(key, "v"))).await;
    }
    pair.ask(alarm(2)).await;
    pair.finish(300);
}

/// The permission-related exploits published in 2026 are all rejected, regardless of what etcd does.
#[tokio::test]
async fn published_vulnerabilities_are_closed() {
    let mut pair = ready().await;
    pair.send_all(grant_leases()).await;
    let nested = |op: Op| Call::Txn(always(vec![Op::RequestTxn(always(vec![op]))]));
    let get = |key: &str, end: &str| Op::RequestRange(range(key, end));
    let set = |key: &str| Op::RequestPut(put(key, "v"));
    let previous = Op::RequestPut(pb::PutRequest { prev_kv: true, ..put("a", "v") });
    let leased = Op::RequestPut(pb::PutRequest { lease: 52, ..put("a", "v") });
    let (nobody, denied) = ("etcdserver: user name is empty", "etcdserver: permission denied");
    let attacks: Vec<(&'static str, Call, &str)> = vec![
        // GHSA-q8m4-xhhv-38mg: RPCs without an authorization check.
        (ANONYMOUS, Call::MemberList(false), nobody),
        (ANONYMOUS, Call::Alarm(pb::AlarmRequest::default()), nobody),
        (ANONYMOUS, Call::Alarm(pb::AlarmRequest { action: 2, member_id: 0, alarm: 1 }), nobody),
        (ANONYMOUS, Call::Grant(pb::LeaseGrantRequest { ttl: 10, id: 70 }), nobody),
        (ANONYMOUS, Call::Revoke(pb::LeaseRevokeRequest { id: 50 }), nobody),
        (ANONYMOUS, Call::KeepAlive(50), nobody),
        (ANONYMOUS, Call::TimeToLive(pb::LeaseTimeToLiveRequest { id: 50, keys: false }), nobody),
        (ANONYMOUS, Call::Leases, nobody),
        (ANONYMOUS, Call::Compact(pb::CompactionRequest { revision: 2, physical: false }), nobody),
        (ANONYMOUS, Call::Snapshot, nobody),
        (ANONYMOUS, Call::Defragment, nobody),
        (ANONYMOUS, Call::Hash, nobody),
        (
            ANONYMOUS,
            Call::Downgrade(pb::DowngradeRequest { action: 2, version: "".into() }),
            nobody,
        ),
        // GHSA-rfx7-8w68-q57q: a transaction inside a transaction.
        ("reader", nested(get("z", "")), denied),
        ("reader", nested(get("a", "\0")), denied),
        ("writer", nested(set("z")), denied),
        // CVE-2026-44283: the previous value and another user's lease, through a transaction.
        ("writer", Call::Txn(always(vec![previous.clone()])), denied),
        ("writer", nested(previous), denied),
        ("writer", Call::Txn(always(vec![leased.clone()])), denied),
        ("writer", nested(leased), denied),
        // GHSA-xg4h-6gfc-h4m8: permission for one key, used for all later keys.
        ("mixed", Call::Watch(vec![create(watch_of("k", "\0"))], 1), denied),
        ("mixed", Call::Range(range("k", "\0")), denied),
        ("mixed", Call::RangeStream(range("k", "\0")), denied),
    ];
    for (who, call, refusal) in attacks {
        let answer = pair.ask((who, call.clone())).await;
        assert!(answer.contains(refusal), "{who:?} {call:?}: {answer}");
    }
    pair.finish(20);
}
