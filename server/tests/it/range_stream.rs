//! Compares `KV.RangeStream` with etcd 3.7.4 for every sort order and target, filters, limits and counts.

use crate::support::requests::{put, range};
use crate::support::servers::launch_both;
use crate::wire::{Call, Caller, mask};
use quorate_proto::etcdserverpb as pb;

fn requests() -> Vec<pb::RangeRequest> {
    let all = range("k", "l");
    let mut requests = Vec::new();
    for sort_order in 0..3 {
        for sort_target in 0..5 {
            requests.push(pb::RangeRequest { sort_order, sort_target, ..all.clone() });
        }
    }
    requests.extend([
        pb::RangeRequest { limit: 12, ..all.clone() },
        pb::RangeRequest { limit: 10, ..all.clone() },
        pb::RangeRequest { revision: 6, ..all.clone() },
        pb::RangeRequest { keys_only: true, ..all.clone() },
        pb::RangeRequest { count_only: true, ..all.clone() },
        pb::RangeRequest { serializable: true, ..all.clone() },
        range("none", ""),
        pb::RangeRequest { min_mod_revision: 1, ..all.clone() },
        pb::RangeRequest { max_create_revision: 1, ..all.clone() },
        pb::RangeRequest { max_mod_revision: 4, sort_order: 2, ..all },
        pb::RangeRequest::default(),
    ]);
    requests
}

/// Chunks, headers and errors match etcd's, except for one bug in etcd 3.7.4. With a sort target and no order, it sorts each
/// chunk separately, which duplicates keys and inflates the count. Quorate returns one chunk, sorted like `Range`.
#[tokio::test]
async fn streams_equal_those_of_etcd() {
    let dir = tempfile::tempdir().unwrap();
    let [ours, theirs] = launch_both(dir.path(), 1, &[]);
    let our = Caller::to(&ours.client_urls()[0]).await;
    let their = Caller::to(&theirs.client_urls()[0]).await;
    // The final rewrites make revision order differ from key order.
    for n in (0..25).chain([3, 17, 8]) {
        let put = put(&format!("k{n:02}"), "v");
        let (a, b) = tokio::join!(our.call(Call::Put(put.clone())), their.call(Call::Put(put)));
        assert_eq!(mask(&a), mask(&b));
    }
    for request in requests() {
        let call = Call::RangeStream(request.clone());
        if request.sort_order == 0 && request.sort_target != 0 {
            let whole = our.call(Call::Range(request.clone())).await;
            let (a, b) = (
                our.call(call).await,
                format!("RangeStreamResponse {{ range_response: Some({whole}) }}"),
            );
            assert_eq!(a, b, "{request:?}");
            continue;
        }
        let (a, b) = tokio::join!(our.call(call.clone()), their.call(call));
        assert_eq!(mask(&a), mask(&b), "{request:?}");
    }
}
