//! Sends the same requests to Quorate and etcd 3.7.4. Responses must match field by field, and errors by code and message.
//!
//! Long because it is one table: requests that differ in a single field are easier to read next to each other.

use crate::support::requests::{always, b, delete, put, range, txn, watch_of};
use crate::support::servers::launch_both;
use crate::wire::{Call, Caller, mask};
use quorate_proto::etcdserverpb as pb;
use quorate_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use quorate_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use quorate_proto::etcdserverpb::request_op::Request as Op;
use quorate_proto::etcdserverpb::watch_request::RequestUnion;
use quorate_proto::etcdserverpb::{PutRequest, RangeRequest, WatchCreateRequest};

/// Requests, each with a label for the report.
type Table = Vec<(&'static str, Call)>;

fn compact(revision: i64, physical: bool) -> Call {
    Call::Compact(pb::CompactionRequest { revision, physical })
}

/// Reads `a` at a revision, inside a transaction.
fn get_at(revision: i64) -> Op {
    Op::RequestRange(RangeRequest { revision, ..range("a", "") })
}

fn compare(
    key: &str,
    target: CompareTarget,
    result: CompareResult,
    value: TargetUnion,
) -> pb::Compare {
    pb::Compare {
        result: result as i32,
        target: target as i32,
        key: b(key),
        range_end: b(""),
        target_union: Some(value),
    }
}

/// Writes test keys over several revisions, deleting and recreating one.
fn writes() -> Table {
    let mut table: Table = Vec::new();
    for (key, value) in
        [("a", "1"), ("b", "2"), ("c", "3"), ("b", "22"), ("d", ""), ("aa", "x"), ("b/1", "y")]
    {
        table.push(("put", Call::put(key, value)));
    }
    let delete_prev = pb::DeleteRangeRequest { prev_kv: true, ..delete("aa", "ab") };
    table.extend([
        ("put prev", Call::Put(PutRequest { prev_kv: true, ..put("a", "11") })),
        ("put prev of nothing", Call::Put(PutRequest { prev_kv: true, ..put("new", "n") })),
        ("put ignore value", Call::Put(PutRequest { ignore_value: true, ..put("a", "") })),
        ("delete", Call::Delete(delete("c", ""))),
        ("delete nothing", Call::Delete(delete("nothing", ""))),
        ("put again", Call::put("c", "33")),
        ("delete prev", Call::Delete(delete_prev)),
        ("delete empty range", Call::Delete(delete("z", "a"))),
    ]);
    table
}

fn write_errors() -> Table {
    let big = "x".repeat(1_600_000);
    let bigger = "x".repeat(2_200_000);
    vec![
        ("put no key", Call::put("", "v")),
        (
            "put ignore value with value",
            Call::Put(PutRequest { ignore_value: true, ..put("a", "v") }),
        ),
        (
            "put ignore value missing",
            Call::Put(PutRequest { ignore_value: true, ..put("missing", "") }),
        ),
        (
            "put ignore lease missing",
            Call::Put(PutRequest { ignore_lease: true, ..put("missing", "v") }),
        ),
        (
            "put ignore lease with lease",
            Call::Put(PutRequest { ignore_lease: true, lease: 5, ..put("a", "v") }),
        ),
        ("put unknown lease", Call::Put(PutRequest { lease: 12345, ..put("a", "v") })),
        (
            "put ignore and unknown lease",
            Call::Put(PutRequest { ignore_value: true, lease: 9, ..put("missing", "") }),
        ),
        ("put too large", Call::Put(put("a", big))),
        ("put larger than grpc takes", Call::Put(put("a", bigger))),
        ("delete no key", Call::Delete(delete("", ""))),
        ("delete no key with end", Call::Delete(delete("", "z"))),
        ("range no key", Call::Range(range("", ""))),
        ("range unknown order", Call::Range(RangeRequest { sort_order: 9, ..range("a", "z") })),
        ("range unknown target", Call::Range(RangeRequest { sort_target: 9, ..range("a", "z") })),
        ("range future", Call::Range(RangeRequest { revision: 10_000, ..range("a", "z") })),
        (
            "range future serializable",
            Call::Range(RangeRequest { revision: 10_000, serializable: true, ..range("a", "") }),
        ),
        ("compact future", compact(10_000, false)),
        ("compact negative", compact(-5, false)),
    ]
}

/// Every field of a range in many combinations.
fn ranges() -> Table {
    let mut table: Table = Vec::new();
    let intervals = [
        ("a", ""),
        ("a", "c"),
        ("b", "b0"),
        ("a", "\0"),
        ("\0", "\0"),
        ("z", "a"),
        ("missing", ""),
        ("b", "b"),
    ];
    for (key, end) in intervals {
        for (name, request) in [
            ("range", range(key, end)),
            ("range keys only", RangeRequest { keys_only: true, ..range(key, end) }),
            ("range count only", RangeRequest { count_only: true, ..range(key, end) }),
            ("range serializable", RangeRequest { serializable: true, ..range(key, end) }),
            ("range limit", RangeRequest { limit: 2, ..range(key, end) }),
            ("range negative limit", RangeRequest { limit: -1, ..range(key, end) }),
        ] {
            table.push((name, Call::Range(request)));
        }
    }
    for order in [SortOrder::None, SortOrder::Ascend, SortOrder::Descend] {
        for target in [
            SortTarget::Key,
            SortTarget::Version,
            SortTarget::Create,
            SortTarget::Mod,
            SortTarget::Value,
        ] {
            for limit in [0, 3] {
                let sorted = RangeRequest {
                    sort_order: order as i32,
                    sort_target: target as i32,
                    limit,
                    ..range("a", "\0")
                };
                let keys = RangeRequest { keys_only: true, ..sorted.clone() };
                table.push(("range sorted", Call::Range(sorted)));
                table.push(("range sorted keys", Call::Range(keys)));
            }
        }
    }
    for revision in [1, 2, 3, 5, 8, 12, -1] {
        table.push(("range at", Call::Range(RangeRequest { revision, ..range("a", "\0") })));
        table.push((
            "count at",
            Call::Range(RangeRequest { revision, count_only: true, ..range("a", "\0") }),
        ));
    }
    for (min_mod, max_mod, min_create, max_create) in
        [(3, 0, 0, 0), (0, 5, 0, 0), (0, 0, 4, 0), (0, 0, 0, 4), (3, 9, 2, 8), (9, 3, 0, 0)]
    {
        let filtered = RangeRequest {
            min_mod_revision: min_mod,
            max_mod_revision: max_mod,
            min_create_revision: min_create,
            max_create_revision: max_create,
            ..range("a", "\0")
        };
        let limited = RangeRequest { limit: 1, ..filtered.clone() };
        table.push(("range filtered", Call::Range(filtered.clone())));
        table.push(("range filtered limited", Call::Range(limited)));
        table.push(("stream filtered", Call::RangeStream(filtered)));
    }
    let descending = SortOrder::Descend as i32;
    for (name, request) in [
        ("stream", range("a", "\0")),
        ("stream limit", RangeRequest { limit: 2, ..range("a", "\0") }),
        ("stream count", RangeRequest { count_only: true, ..range("a", "\0") }),
        ("stream one", range("a", "")),
        ("stream sorted", RangeRequest { sort_order: descending, ..range("a", "\0") }),
        ("stream no key", range("", "")),
    ] {
        table.push((name, Call::RangeStream(request)));
    }
    table
}

fn txns() -> Table {
    use CompareResult::{Equal, Greater, Less, NotEqual};
    let get = |key: &str| Op::RequestRange(range(key, ""));
    let set = |key: &str, value: &str| Op::RequestPut(put(key, value));
    let del = |key: &str, end: &str| Op::RequestDeleteRange(delete(key, end));
    let nest = |txn: pb::TxnRequest| Op::RequestTxn(txn);
    let a_or_b = |condition: pb::Compare| txn(vec![condition], vec![get("a")], vec![get("b")]);
    let mut table: Table = Vec::new();
    for result in [Equal, NotEqual, Greater, Less] {
        for (target, value) in [
            (CompareTarget::Version, TargetUnion::Version(1)),
            (CompareTarget::Create, TargetUnion::CreateRevision(2)),
            (CompareTarget::Mod, TargetUnion::ModRevision(5)),
            (CompareTarget::Value, TargetUnion::Value(b("22"))),
            (CompareTarget::Lease, TargetUnion::Lease(0)),
            (CompareTarget::Version, TargetUnion::Value(b("odd"))),
        ] {
            for key in ["b", "missing"] {
                let condition = compare(key, target, result, value.clone());
                table.push(("txn compare", Call::Txn(a_or_b(condition))));
            }
        }
    }
    // Enum values from a client that is newer than the server.
    for (target, result) in [(0, 9), (0, -1), (9, 0), (9, 1), (9, 2), (9, 3), (-1, 0)] {
        for key in ["b", "missing"] {
            let known = compare(key, CompareTarget::Version, Equal, TargetUnion::Version(77));
            let condition = pb::Compare { target, result, ..known };
            table.push(("txn compare of a newer client", Call::Txn(a_or_b(condition))));
        }
    }
    let over_range = |end: &str, version: i64| pb::Compare {
        range_end: b(end),
        ..compare("a", CompareTarget::Version, Greater, TargetUnion::Version(version))
    };
    let exists = compare("a", CompareTarget::Version, Greater, TargetUnion::Version(0));
    let if_exists = |ops: Vec<Op>| txn(vec![exists.clone()], ops, vec![]);
    let is_absent =
        |key: &str| compare(key, CompareTarget::Version, Equal, TargetUnion::Version(0));
    let sets = |prefix: &str, n: usize| -> Vec<Op> {
        (0..n).map(|i| set(&format!("{prefix}{i}"), "v")).collect()
    };
    let numbered = |n: usize| always((0..n).map(|i| set(&format!("m{i:03}"), "v")).collect());
    let inner = txn(vec![exists.clone()], vec![set("n1", "1"), get("n1")], vec![set("n2", "2")]);
    let unknown_lease = Op::RequestPut(PutRequest { lease: 77, ..put("no", "no") });
    let no_value = Op::RequestPut(PutRequest { ignore_value: true, ..put("missing", "") });
    let put_prev = Op::RequestPut(PutRequest { prev_kv: true, ..put("a", "p") });
    let delete_prev = pb::DeleteRangeRequest { prev_kv: true, ..delete("t", "u") };
    for (name, request) in [
        ("txn empty", always(vec![])),
        ("txn range compare", a_or_b(over_range("\0", 0))),
        ("txn range compare fails", a_or_b(over_range("\0", 1))),
        ("txn range compare empty", a_or_b(pb::Compare { key: b("x"), ..over_range("y", 0) })),
        ("txn put", if_exists(vec![set("t1", "1"), get("t1"), set("t2", "2"), get("t2")])),
        ("txn delete and range", if_exists(vec![del("t1", ""), get("t1"), set("t3", "3")])),
        ("txn delete nothing", if_exists(vec![del("nothing", "")])),
        ("txn failed branch", txn(vec![is_absent("a")], vec![set("n", "n")], vec![set("f", "f")])),
        ("txn nested", if_exists(vec![nest(inner), set("n3", "3")])),
        ("txn nested read only", if_exists(vec![nest(always(vec![get("a")]))])),
        ("txn read only", if_exists(vec![get("a"), get("b")])),
        ("txn range future", if_exists(vec![get_at(9999)])),
        ("txn put and range future", if_exists(vec![set("no", "no"), get_at(9999)])),
        ("txn put unknown lease", if_exists(vec![set("ok", "1"), unknown_lease])),
        ("txn put ignore value missing", if_exists(vec![no_value])),
        ("txn put prev", if_exists(vec![put_prev])),
        ("txn delete prev", if_exists(vec![Op::RequestDeleteRange(delete_prev)])),
        ("txn empty key", always(vec![set("", "x")])),
        ("txn compare empty key", txn(vec![is_absent("")], vec![], vec![])),
        ("txn duplicate put", always(vec![set("d", "1"), set("d", "2")])),
        ("txn put in deleted range", always(vec![set("d5", "1"), del("d", "e")])),
        ("txn put after open delete", always(vec![del("d", "\0"), set("e", "1")])),
        (
            "txn put before open delete",
            always(vec![set("e", "2"), set("f", "3"), del("f", "\0"), get("f")]),
        ),
        ("txn put and delete again", always(vec![set("f", "4"), del("d", "\0"), set("g", "5")])),
        ("txn delete twice", always(vec![del("t", "u"), del("t2", "")])),
        ("txn same key in both branches", txn(vec![], vec![set("s", "1")], vec![set("s", "2")])),
        ("txn nested duplicate", always(vec![set("d", "1"), nest(always(vec![set("d", "2")]))])),
        (
            "txn nested both branches",
            always(vec![nest(txn(vec![], vec![set("s", "1")], vec![set("s", "2")]))]),
        ),
        ("txn 128 ops", numbered(128)),
        ("txn 129 ops", numbered(129)),
        ("txn 129 compares", txn(vec![exists.clone(); 129], vec![], vec![])),
        (
            "txn nested too many",
            always([vec![nest(always(sets("o", 70)))], sets("p", 63)].concat()),
        ),
    ] {
        table.push((name, Call::Txn(request)));
    }
    let empty =
        pb::TxnRequest { success: vec![pb::RequestOp { request: None }], ..Default::default() };
    table.push(("txn empty op", Call::Txn(empty)));
    table
}

fn leases() -> Table {
    let grant = |id: i64, ttl: i64| Call::Grant(pb::LeaseGrantRequest { ttl, id });
    let ttl = |id: i64, keys: bool| Call::TimeToLive(pb::LeaseTimeToLiveRequest { id, keys });
    let attached = |key: &str, lease: i64| Call::Put(PutRequest { lease, ..put(key, "v") });
    vec![
        ("grant", grant(7, 1000)),
        ("grant again", grant(7, 1000)),
        ("grant small", grant(8, 1)),
        ("grant zero ttl", grant(9, 0)),
        ("grant negative ttl", grant(10, -3)),
        ("grant too large", grant(11, 9_000_000_001)),
        ("grant largest", grant(12, 9_000_000_000)),
        ("attach", attached("l1", 7)),
        ("attach", attached("l2", 7)),
        ("ttl with keys", ttl(7, true)),
        ("ttl without keys", ttl(7, false)),
        ("ttl unknown", ttl(999, true)),
        ("move", attached("l2", 12)),
        ("ttl after move", ttl(12, true)),
        ("detach", attached("l1", 0)),
        ("ttl after detach", ttl(7, true)),
        ("ignore lease keeps it", Call::Put(PutRequest { ignore_lease: true, ..put("l2", "new") })),
        ("ttl after ignore", ttl(12, true)),
        ("get leased", Call::Range(range("l2", ""))),
        (
            "get leased keys only",
            Call::Range(RangeRequest { keys_only: true, ..range("l1", "l3") }),
        ),
        ("keep alive", Call::KeepAlive(7)),
        ("keep alive unknown", Call::KeepAlive(999)),
        ("revoke with key", Call::Revoke(pb::LeaseRevokeRequest { id: 12 })),
        ("revoked key", Call::Range(range("l2", ""))),
        ("revoke without key", Call::Revoke(pb::LeaseRevokeRequest { id: 7 })),
        ("revoke unknown", Call::Revoke(pb::LeaseRevokeRequest { id: 7 })),
        ("revoke", Call::Revoke(pb::LeaseRevokeRequest { id: 8 })),
        ("revoke", Call::Revoke(pb::LeaseRevokeRequest { id: 9 })),
        ("revoke", Call::Revoke(pb::LeaseRevokeRequest { id: 10 })),
        ("leases", Call::Leases),
    ]
}

fn watch_create(key: &str, end: &str, start: i64) -> WatchCreateRequest {
    WatchCreateRequest { start_revision: start, ..watch_of(key, end) }
}

fn watch(requests: Vec<RequestUnion>, n: usize) -> Call {
    let wrap = |union| pb::WatchRequest { request_union: Some(union) };
    Call::Watch(requests.into_iter().map(wrap).collect(), n)
}

fn watches() -> Table {
    use RequestUnion::{CancelRequest, CreateRequest, ProgressRequest};
    let create = |key: &str, end: &str, start: i64| CreateRequest(watch_create(key, end, start));
    let cancel = |watch_id| CancelRequest(pb::WatchCancelRequest { watch_id });
    let progress = || ProgressRequest(pb::WatchProgressRequest {});
    let history = |request: WatchCreateRequest| watch(vec![CreateRequest(request)], 2);
    let with_id =
        |key: &str| CreateRequest(WatchCreateRequest { watch_id: 42, ..watch_of(key, "") });
    vec![
        ("watch from now", watch(vec![create("w", "", 0)], 1)),
        ("watch history", watch(vec![create("b", "", 1)], 2)),
        ("watch history range", watch(vec![create("a", "c", 2)], 2)),
        ("watch everything", watch(vec![create("\0", "\0", 2)], 2)),
        ("watch no key", watch(vec![create("", "\0", 2)], 2)),
        ("watch prev", history(WatchCreateRequest { prev_kv: true, ..watch_create("a", "d", 2) })),
        (
            "watch no puts",
            history(WatchCreateRequest { filters: vec![0], ..watch_create("a", "d", 2) }),
        ),
        (
            "watch no deletes",
            history(WatchCreateRequest { filters: vec![1], ..watch_create("a", "d", 2) }),
        ),
        ("watch own id", history(WatchCreateRequest { watch_id: 42, ..watch_create("b", "", 2) })),
        ("watch same id twice", watch(vec![with_id("q"), with_id("r")], 2)),
        ("watch empty range", watch(vec![create("b", "a", 0)], 1)),
        ("watch range of nothing", watch(vec![create("b", "b", 0)], 1)),
        ("watch negative start", watch(vec![create("b", "", -1)], 1)),
        ("watch future", watch(vec![create("b", "", 100_000)], 1)),
        ("watch and cancel", watch(vec![create("q", "", 0), cancel(0)], 2)),
        ("watch cancel unknown", watch(vec![create("q", "", 0), cancel(9), cancel(0)], 2)),
        ("watch progress", watch(vec![create("q", "", 0), progress()], 2)),
        ("watch two", watch(vec![create("q", "", 0), create("r", "", 0)], 2)),
    ]
}

fn compactions() -> Table {
    vec![
        ("hash", Call::HashKv(0)),
        ("hash at", Call::HashKv(5)),
        ("hash before all", Call::HashKv(-1)),
        ("hash future", Call::HashKv(100_000)),
        ("compact", compact(6, true)),
        ("hash after", Call::HashKv(0)),
        ("hash at compact", Call::HashKv(6)),
        ("hash below", Call::HashKv(4)),
        ("hash before all after", Call::HashKv(-3)),
        ("compact again", compact(6, false)),
        ("compact below", compact(3, false)),
        ("range below", Call::Range(RangeRequest { revision: 5, ..range("a", "\0") })),
        ("range at compact", Call::Range(RangeRequest { revision: 6, ..range("a", "\0") })),
        ("txn below", Call::Txn(always(vec![get_at(3)]))),
        ("txn put below", Call::Txn(always(vec![Op::RequestPut(put("no", "no")), get_at(3)]))),
        ("stream below", Call::RangeStream(RangeRequest { revision: 3, ..range("a", "\0") })),
        ("watch compacted", watch(vec![RequestUnion::CreateRequest(watch_create("a", "", 2))], 2)),
        ("compact on", compact(14, true)),
        ("hash after second", Call::HashKv(0)),
        ("hash at second", Call::HashKv(14)),
        ("hash above second", Call::HashKv(15)),
        ("range after", Call::Range(range("\0", "\0"))),
    ]
}

fn clusters() -> Table {
    let add = |url: &str, is_learner: bool| {
        let peer_ur_ls = if url.is_empty() { vec![] } else { vec![url.to_owned()] };
        Call::MemberAdd(pb::MemberAddRequest { peer_ur_ls, is_learner })
    };
    let update = |url: &str| {
        Call::MemberUpdate(pb::MemberUpdateRequest { id: 99, peer_ur_ls: vec![url.to_owned()] })
    };
    let alarm = |action, alarm| Call::Alarm(pb::AlarmRequest { action, member_id: 77, alarm });
    let downgrade = |action, version: &str| {
        Call::Downgrade(pb::DowngradeRequest { action, version: version.to_owned() })
    };
    vec![
        ("add bad url", add("nonsense", false)),
        ("add no url", add("", false)),
        ("add url with path", add("http://127.0.0.1:1/x", true)),
        ("remove unknown", Call::MemberRemove(99)),
        ("update unknown", update("http://127.0.0.1:9")),
        ("update bad url", update("x")),
        ("promote unknown", Call::MemberPromote(99)),
        ("move leader unknown", Call::MoveLeader(99)),
        ("alarm get", alarm(0, 0)),
        ("alarm activate nothing", alarm(1, 0)),
        ("alarm activate", alarm(1, 1)),
        ("alarm get one", alarm(0, 1)),
        ("alarm get other", alarm(0, 2)),
        ("put under nospace", Call::put("a", "v")),
        ("grant under nospace", Call::Grant(pb::LeaseGrantRequest { ttl: 10, id: 55 })),
        ("txn put under nospace", Call::Txn(always(vec![Op::RequestPut(put("a", "v"))]))),
        (
            "txn delete under nospace",
            Call::Txn(always(vec![Op::RequestDeleteRange(delete("nothing", ""))])),
        ),
        ("delete under nospace", Call::Delete(delete("nothing", ""))),
        ("alarm deactivate", alarm(2, 1)),
        ("alarm deactivate again", alarm(2, 1)),
        ("put after", Call::put("a", "v")),
        ("downgrade bad text", downgrade(0, "x")),
        ("downgrade far", downgrade(0, "3.4.0")),
        ("downgrade enable far", downgrade(1, "3.1")),
    ]
}

async fn differences(ours: &Caller, theirs: &Caller, table: Table) -> (usize, Vec<String>) {
    let mut found = Vec::new();
    let n = table.len();
    for (name, call) in table {
        let (our, their) = tokio::join!(ours.call(call.clone()), theirs.call(call.clone()));
        let (our, their) = (mask(&our), mask(&their));
        if our != their {
            let mut request = format!("{call:?}");
            request.truncate(300);
            found.push(format!("{name}: {request}\n  etcd:    {their}\n  quorate: {our}"));
        }
    }
    (n, found)
}

/// More than 200 requests of all kinds get the same responses from Quorate and from etcd 3.7.4.
#[tokio::test]
async fn responses_match_etcd() {
    let dir = tempfile::tempdir().unwrap();
    let [ours, theirs] = launch_both(dir.path(), 1, &[]);
    let our_wire = Caller::to(&ours.client_urls()[0]).await;
    let their_wire = Caller::to(&theirs.client_urls()[0]).await;
    let (mut n, mut found) = (0, Vec::new());
    for table in
        [writes(), write_errors(), ranges(), txns(), leases(), watches(), compactions(), clusters()]
    {
        let (n_table, found_table) = differences(&our_wire, &their_wire, table).await;
        n += n_table;
        found.extend(found_table);
    }
    assert!(n >= 200, "only {n} requests");
    assert!(found.is_empty(), "{} of {n} responses differ:\n{}", found.len(), found.join("\n"));
}
