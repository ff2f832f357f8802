//! The tables that come from the members' metrics, which etcd and Quorate both have.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_cluster::findings::{Rule, Severity, limits};
use quorate_observe::{MemberLoad, MemberSnapshot, MethodLoad};

use super::cells::{Format, Reading, row};
use super::pane::Table;
use super::scope::Scope;
use crate::app::World;
use crate::style::printable;
use crate::widgets::{Cell, Column, Row};

/// etcd logs a request that takes longer (`--warning-apply-duration`).
const SLOW_REQUEST: Duration = Duration::from_millis(100);

/// Half of etcd's default heartbeat interval.
const PEER_RTT_NOTABLE: Duration = Duration::from_millis(50);
/// The threshold of etcd's alert on slow member communication.
const PEER_RTT_WARNING: Duration = Duration::from_millis(150);

const MEMBER_COLUMNS: [Column; 13] = [
    Column::growing("MEMBER", 8),
    Column::numeric("REQUESTS", 9, 0),
    Column::numeric("ERRORS", 7, 2),
    Column::numeric("SENT", 9, 0),
    Column::numeric("RECEIVED", 9, 8),
    Column::numeric("TO PEERS", 9, 7),
    Column::numeric("PEER RTT", 8, 3),
    Column::numeric("WATCHERS", 8, 5),
    Column::numeric("SLOW", 4, 6),
    Column::numeric("EVENT QUEUE", 11, 9),
    Column::numeric("PROPOSALS", 9, 9),
    Column::numeric("CPU", 5, 1),
    Column::numeric("MEMORY", 7, 1),
];

const METHOD_COLUMNS: [Column; 6] = [
    Column::text("METHOD", 14, 0),
    Column::numeric("REQUESTS", 9, 0),
    Column::numeric("ERRORS", 7, 0),
    Column::numeric("P50", 6, 2),
    Column::numeric("P99", 6, 1),
    Column { rank: 3, ..Column::growing("TOP ERROR", 16) },
];

pub fn members(world: &World) -> Table {
    let rows = world.cluster.members.iter().map(|member| member_row(member, world)).collect();
    let unknown = world.cluster.members.iter().find(|member| member.load.known().is_none());
    let caption = unknown.map_or_else(String::new, |member| {
        let reason = member.load.reason().unwrap_or("cannot read its metrics");
        format!("{} is not counted: {reason}", member.label())
    });
    Table { columns: &MEMBER_COLUMNS, rows, caption, why_empty: "no member is known".into() }
}

fn member_row(member: &MemberSnapshot, world: &World) -> Row {
    let scope = Scope { world, only: Some(member.id) };
    let slowest_peer =
        |load: &MemberLoad| load.peer_round_trips.iter().map(|peer| peer.seconds).reduce(f64::max);
    let readings = [
        requests(scope),
        errors(scope),
        sent(scope),
        Format::BytesPerSecond.of(scope.sum(|load| load.client_received_bytes_per_second)),
        Format::BytesPerSecond.of(scope.sum(|load| Some(load.peer_sent_bytes_per_second))),
        Format::Seconds
            .of(scope.max(slowest_peer))
            .above(PEER_RTT_NOTABLE.as_secs_f64(), Severity::Info)
            .above(PEER_RTT_WARNING.as_secs_f64(), Severity::Warning),
        watchers(scope),
        slow_watchers(scope),
        pending_events(scope),
        pending_proposals(scope),
        Format::Share.of(scope.sum(|load| load.cpu_cores)),
        Format::Bytes.of(member.memory.known().map(|bytes| *bytes as f64)),
    ];
    Row { id: member.id.to_string(), ..row(member.label(), &readings, &[], &world.look) }
}

pub fn requests(scope: Scope<'_>) -> Reading {
    Format::PerSecond.of(scope.sum(|load| Some(load.requests_per_second())))
}

pub fn errors(scope: Scope<'_>) -> Reading {
    let errors = Format::PerSecond.of(scope.sum(|load| Some(load.errors_per_second())));
    errors.above(0.0, Severity::Info).rated(scope.severity(Rule::ErrorRate))
}

pub fn sent(scope: Scope<'_>) -> Reading {
    let sent = scope.sum(|load| load.client_sent_bytes_per_second);
    Format::BytesPerSecond.of(sent).rated(scope.severity(Rule::LargeReads))
}

pub fn watchers(scope: Scope<'_>) -> Reading {
    Format::Count.of(scope.sum(|load| Some(load.watchers? as f64)))
}

pub fn slow_watchers(scope: Scope<'_>) -> Reading {
    let slow = Format::Count.of(scope.sum(|load| Some(load.slow_watchers? as f64)));
    slow.above(0.0, Severity::Info).rated(scope.severity(Rule::SlowWatchers))
}

pub fn pending_events(scope: Scope<'_>) -> Reading {
    Format::Count.of(scope.sum(|load| Some(load.pending_events? as f64)))
}

pub fn pending_proposals(scope: Scope<'_>) -> Reading {
    let limit = limits::PENDING_PROPOSALS;
    Format::Count.of(scope.sum(|load| load.pending_proposals)).above(limit, Severity::Warning)
}

pub fn latency(seconds: Option<f64>) -> Reading {
    Format::Seconds
        .of(seconds)
        .above(SLOW_REQUEST.as_secs_f64(), Severity::Info)
        .above(limits::LINEARIZABLE_READ.as_secs_f64(), Severity::Warning)
}

pub fn methods(scope: Scope<'_>) -> Table {
    let mut by_name = BTreeMap::<&str, MethodLoad>::new();
    for (name, method) in scope.loads().flat_map(|load| &load.methods) {
        let total = by_name.entry(name.as_str()).or_default();
        total.per_second += method.per_second;
        for (code, rate) in &method.errors_per_second {
            *total.errors_per_second.entry(code.clone()).or_default() += rate;
        }
        let slower = |a: Option<f64>, b: Option<f64>| a.into_iter().chain(b).reduce(f64::max);
        total.p50_seconds = slower(total.p50_seconds, method.p50_seconds);
        total.p99_seconds = slower(total.p99_seconds, method.p99_seconds);
    }
    let mut methods: Vec<_> = by_name.into_iter().collect();
    methods.sort_by(|a, b| b.1.per_second.total_cmp(&a.1.per_second));
    let window = scope.max(|load| Some(load.window.as_secs_f64()));
    let caption = window.map_or_else(String::new, |seconds| {
        let is_untimed = methods.iter().all(|(_, method)| method.p99_seconds.is_none());
        let latency = match is_untimed {
            true if methods.is_empty() => "",
            true => "; latency needs --metrics=extensive on the members",
            false if scope.loads().count() > 1 => "; latency of the slowest member",
            false => "",
        };
        format!("last {seconds:.0} s{latency}")
    });
    let why_empty = match scope.load_error() {
        Some(reason) => format!("unknown: {reason}"),
        None => "no requests, apart from this dashboard's".into(),
    };
    let rows = methods.iter().map(|(name, method)| method_row(name, method, scope.world)).collect();
    Table { columns: &METHOD_COLUMNS, rows, caption, why_empty }
}

fn method_row(name: &str, method: &MethodLoad, world: &World) -> Row {
    let name = printable(name.as_bytes());
    let mut findings = world.report.findings.iter();
    let finding =
        findings.find(|finding| finding.rule == Rule::ErrorRate && finding.subject == name);
    let errors = Format::PerSecond.of(method.failed_per_second()).above(0.0, Severity::Info);
    let readings = [
        Format::PerSecond.of(method.per_second),
        errors.rated(finding.map(|finding| finding.severity)),
        latency(method.p50_seconds),
        latency(method.p99_seconds),
    ];
    let code = method.errors_per_second.iter().max_by(|a, b| a.1.total_cmp(b.1));
    let code = code.map(|(code, _)| printable(code.as_bytes())).unwrap_or_default();
    let mut row = row(name, &readings, &[], &world.look);
    row.cells.push(Cell::text(code, world.look.theme.text));
    row
}
