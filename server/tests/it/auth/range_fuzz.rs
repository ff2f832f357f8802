//! Fuzzes permissions with random ranges and every special form of range end. Quorate and etcd must allow the same requests.

use super::pair::{ANONYMOUS, Pair, add_user, auth, grant, revoke};
use crate::support::requests::b;
use crate::wire::{AuthCall, Call};
use quorate_proto::authpb::permission::Type::{Read, Readwrite, Write};
use quorate_proto::etcdserverpb as pb;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

/// Closely spaced keys and ends: first and last keys, neighbours, prefixes, the empty end and the open end.
const EDGES: [&str; 14] =
    ["", "\0", "\0\0", "\u{1}", "a", "a\0", "a\0\0", "aa", "ab", "b", "b\0", "c", "\u{7f}", "~~~"];
const ROUNDS: usize = 30;
const REQUESTS: usize = 24;

fn edge(rng: &mut StdRng) -> &'static str {
    EDGES.choose(rng).copied().unwrap_or_default()
}

fn request(rng: &mut StdRng) -> Call {
    let (key, end) = (edge(rng), if rng.random() { edge(rng) } else { "" });
    // A reversed range contains no keys. etcd's verdict on it depends on the shape of its interval tree.
    let is_backward = !matches!(end, "" | "\0") && end <= key;
    let (key, end) = (b(key), b(if is_backward { "" } else { end }));
    let range = pb::RangeRequest { key, range_end: end, ..Default::default() };
    match rng.random_range(0..5) {
        0 | 1 => Call::Range(range),
        2 => {
            let (key, range_end) = (range.key, range.range_end);
            Call::Delete(pb::DeleteRangeRequest { key, range_end, prev_kv: rng.random() })
        }
        3 => Call::Put(pb::PutRequest {
            key: range.key,
            prev_kv: rng.random(),
            ..Default::default()
        }),
        _ => {
            let (key, range_end) = (range.key.clone(), range.range_end.clone());
            let compare = vec![pb::Compare { key, range_end, ..Default::default() }];
            let op = pb::request_op::Request::RequestRange(range);
            let success = vec![pb::RequestOp { request: Some(op) }];
            Call::Txn(pb::TxnRequest { compare, success, ..Default::default() })
        }
    }
}

/// 700 requests by a user whose permissions change 30 times. The seed is fixed unless `QUORATE_SEED` is set.
#[tokio::test]
async fn random_range_permissions_match_etcd() {
    let seed = std::env::var("QUORATE_SEED").ok().and_then(|seed| seed.parse().ok());
    let seed = seed.unwrap_or(3);
    println!("QUORATE_SEED={seed}");
    let mut rng = StdRng::seed_from_u64(seed);
    let mut pair = Pair::start(&[]).await;
    let calls = [add_user("root", "root"), add_user("u", "u")];
    pair.send_as(ANONYMOUS, calls).await;
    use AuthCall::{Enable, GrantRole, RoleAdd};
    let calls = vec![
        RoleAdd("r"),
        RoleAdd("s"),
        GrantRole("root", "root"),
        GrantRole("u", "r"),
        GrantRole("u", "s"),
        Enable,
    ];
    pair.send_all(auth(ANONYMOUS, calls)).await;
    pair.login("root", "root").await;
    pair.login("u", "u").await;
    for key in EDGES.iter().filter(|key| !key.is_empty()) {
        pair.ask(("root", Call::put(key, "v"))).await;
    }
    let mut granted: Vec<(&str, &str, &str)> = Vec::new();
    for _ in 0..ROUNDS {
        for (role, key, end) in std::mem::take(&mut granted) {
            pair.ask(("root", revoke(role, key, end))).await;
        }
        for _ in 0..rng.random_range(1..6) {
            let role = if rng.random() { "r" } else { "s" };
            let kind = [Read, Write, Readwrite].choose(&mut rng).copied().unwrap_or(Read);
            let (key, end) = (edge(&mut rng), edge(&mut rng));
            pair.ask(("root", grant(role, kind, key, end))).await;
            granted.push((role, key, end));
        }
        for _ in 0..REQUESTS {
            let call = request(&mut rng);
            pair.ask(("u", call)).await;
        }
    }
    pair.finish(700);
}
