//! `/v2/stats`: the leader and its uptime, follower latencies, and operation counts.

use super::json::{write_text, write_time};
use super::keys::now;
use super::response::{HttpResponse, JSON, page};
use crate::api::context::SharedContext;
use crate::raft::Role;
use http::StatusCode;
use quorate_v2::Action;
use std::time::Duration;

/// The Unix time in nanoseconds, `elapsed` ago.
fn ago(context: &SharedContext, elapsed: Duration) -> i64 {
    now(context).saturating_sub(i64::try_from(elapsed.as_nanos()).unwrap_or(i64::MAX))
}

/// Formats a duration as Go does.
fn duration(time: Duration) -> String {
    let (seconds, rest) = (time.as_secs(), time.subsec_nanos());
    let fraction = match rest {
        0 => String::new(),
        rest => format!(".{rest:09}").trim_end_matches('0').to_owned(),
    };
    let (hours, minutes, seconds) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    match (hours, minutes) {
        (0, 0) => format!("{seconds}{fraction}s"),
        (0, _) => format!("{minutes}m{seconds}{fraction}s"),
        _ => format!("{hours}h{minutes}m{seconds}{fraction}s"),
    }
}

/// `/v2/stats/self`.
pub fn self_stats(context: &SharedContext) -> HttpResponse {
    let cluster = &context.state.cluster;
    let id = cluster.local_id();
    let info = *context.raft.watch_leader().borrow();
    let state = if info.role == Role::Leader { "StateLeader" } else { "StateFollower" };
    let leader_uptime = info.elected_at.map_or(Duration::ZERO, |since| since.elapsed());
    let mut out = String::from("{\"name\":");
    let name = cluster.member(id).map(|member| member.name.clone()).unwrap_or_default();
    write_text(name.as_bytes(), &mut out);
    out.push_str(&format!(",\"id\":\"{id:x}\",\"state\":\"{state}\",\"startTime\":"));
    let member_uptime = context.clock.now();
    write_time(ago(context, member_uptime), &mut out);
    let leader = info.leader.map(|leader| format!("{leader:x}")).unwrap_or_default();
    out.push_str(&format!(",\"leaderInfo\":{{\"leader\":\"{leader}\""));
    out.push_str(&format!(",\"uptime\":\"{}\",\"startTime\":", duration(leader_uptime)));
    write_time(ago(context, leader_uptime), &mut out);
    out.push_str("},\"recvAppendRequestCnt\":0,\"sendAppendRequestCnt\":0}");
    page(context, StatusCode::OK, JSON, out.into())
}

/// `/v2/stats/leader`: round trips of heartbeats, in milliseconds. The extremes are not tracked, so the minimum and
/// maximum cover only the last and the average value.
pub fn leader_stats(context: &SharedContext) -> HttpResponse {
    let cluster = &context.state.cluster;
    let id = cluster.local_id();
    if !context.raft.is_leader() {
        let text = "{\"message\":\"not current leader\"}";
        return page(context, StatusCode::FORBIDDEN, JSON, text.into());
    }
    let members = cluster.members();
    let followers = members.iter().filter(|member| member.id != id).map(|member| {
        let stats = context.raft.peer_stats(member.id);
        let id = format!("{:x}", member.id);
        let rtt = context.metrics.network.peer_round_trip.with_label_values(&[&id]);
        let count = rtt.get_sample_count();
        let average = rtt.get_sample_sum() * 1000.0 / (count.max(1) as f64);
        let last = stats.round_trip.unwrap_or_default().as_secs_f64() * 1000.0;
        let (least, most) = (last.min(average), last.max(average));
        format!(
            "\"{id}\":{{\"latency\":{{\"current\":{last},\"average\":{average},\"standardDeviation\":0,\
             \"minimum\":{least},\"maximum\":{most}}},\"counts\":{{\"fail\":{},\"success\":{count}}}}}",
            stats.failures
        )
    });
    let followers: Vec<String> = followers.collect();
    let out = format!("{{\"leader\":\"{id:x}\",\"followers\":{{{}}}}}", followers.join(","));
    page(context, StatusCode::OK, JSON, out.into())
}

/// `/v2/stats/store`.
pub fn store_stats(context: &SharedContext) -> HttpResponse {
    let store = &context.state.v2;
    let mut out = String::from("{");
    for (name, action) in [
        ("gets", Action::Get),
        ("sets", Action::Set),
        ("delete", Action::Delete),
        ("update", Action::Update),
        ("create", Action::Create),
        ("compareAndSwap", Action::CompareAndSwap),
        ("compareAndDelete", Action::CompareAndDelete),
    ] {
        let (successes, failures) = store.counted(action);
        out.push_str(&format!("\"{name}Success\":{successes},\"{name}Fail\":{failures},"));
    }
    let (expired, _) = store.counted(Action::Expire);
    out.push_str(&format!("\"expireCount\":{expired},\"watchers\":{}}}", store.watcher_count()));
    page(context, StatusCode::OK, JSON, out.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The format is Go's.
    #[test]
    fn durations() {
        let text = |ms: u64| duration(Duration::from_millis(ms));
        assert_eq!((text(18_500), text(60_000)), ("18.5s".to_owned(), "1m0s".to_owned()));
        assert_eq!(text(3_723_000), "1h2m3s");
    }
}
