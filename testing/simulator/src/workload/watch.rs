//! A watcher of the contended keys that moves between members, and resumes where it stopped.

use std::future::ready;
use std::time::Duration;

use futures::{StreamExt, stream};
use quorate_proto::etcdserverpb::watch_client::WatchClient;
use quorate_proto::etcdserverpb::watch_request::RequestUnion;
use quorate_proto::etcdserverpb::{WatchCreateRequest, WatchProgressRequest, WatchRequest};
use tonic::Status;

use crate::check::{HISTORY, key_range};
use crate::cluster::{CLUSTER, Channel, Machine};
use crate::world::random::between;
use crate::world::{self, trace};

pub(super) async fn run() {
    let mut next = 1;
    loop {
        let stay = Duration::from_millis(between(300..=2500));
        let machine = CLUSTER.wait().any_machine();
        let ended = tokio::time::timeout(stay, follow(machine, &mut next)).await;
        // A simulated member never shuts down gracefully, so this error means that installing a snapshot wrongly ended the stream.
        if matches!(ended, Ok(Err(status)) if status.message() == "etcdserver: server stopped") {
            trace::fail(&format!("m{} ended a watch, although it is not stopping", machine.number));
        }
        world::sleep(between(0..=200)).await;
    }
}

/// Watches on `machine` and records the events. Advances `next`, the first revision that has not been received.
async fn follow(machine: &'static Machine, next: &mut i64) -> Result<(), Status> {
    trace::note(format!("client: watch from revision {next} on m{}", machine.number));
    let (key, range_end) = key_range();
    let create = WatchCreateRequest { key, range_end, start_revision: *next, ..Default::default() };
    let progress = stream::repeat(()).then(|()| async {
        world::sleep(between(100..=1000)).await;
        RequestUnion::ProgressRequest(WatchProgressRequest {})
    });
    let requests = stream::once(ready(RequestUnion::CreateRequest(create))).chain(progress);
    let requests = requests.map(|request| WatchRequest { request_union: Some(request) });
    let mut responses = WatchClient::new(Channel(machine)).watch(requests).await?.into_inner();
    while let Some(response) = responses.message().await? {
        if response.compact_revision > 0 {
            *next = HISTORY.lock().check_watch_compacted(*next, response.compact_revision);
            break;
        }
        if response.created || response.canceled {
            continue;
        }
        let last = response.events.last().and_then(|event| event.kv.as_ref());
        let progress = response.header.map_or(0, |header| header.revision);
        let reached = last.map_or(progress, |pair| pair.mod_revision);
        HISTORY.lock().record_watched(*next..reached + 1, response.events);
        *next = (reached + 1).max(*next);
    }
    Ok(())
}
