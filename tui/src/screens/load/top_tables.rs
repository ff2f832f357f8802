//! The tables by client and by prefix. They come from `Top`, a Quorate member's statistics of its heaviest requests, or
//! on etcd from a sample of writes. A flow is the traffic of one client with one method on one prefix.

use std::collections::BTreeMap;

use quorate_cluster::findings::Rule;
use quorate_cluster::findings::Severity;
use quorate_observe::{Top, Usage};

use super::cells::{Format, row};
use super::metrics_tables::latency;
use super::pane::Table;
use super::scope::Scope;
use crate::app::World;
use crate::query::{SampledPrefix, WriteSample};
use crate::style::{printable, several};
use crate::widgets::{Column, Row};

const fn usage_columns(name: &'static str, heaviest: &'static str) -> [Column; 6] {
    [
        Column::growing(name, 20),
        Column::numeric("REQUESTS", 9, 0),
        Column::numeric("ERRORS", 7, 2),
        Column::numeric("SENT", 9, 0),
        Column::numeric("RECEIVED", 9, 1),
        Column { rank: 3, ..Column::growing(heaviest, 24) },
    ]
}

const CLIENT_COLUMNS: [Column; 6] = usage_columns("CLIENT", "HEAVIEST USE");
const PREFIX_COLUMNS: [Column; 6] = usage_columns("PREFIX", "HEAVIEST USER");

const SLOWEST_COLUMNS: [Column; 7] = [
    Column::growing("KEY", 16),
    Column::numeric("TOOK", 6, 0),
    Column::numeric("SIZE", 7, 1),
    Column::text("METHOD", 12, 0),
    Column::growing("CLIENT", 18),
    Column::text("MEMBER", 10, 3),
    Column::numeric("AGE", 3, 2),
];

const SAMPLE_COLUMNS: [Column; 4] = [
    Column::growing("PREFIX", 20),
    Column::numeric("OF WRITES", 9, 0),
    Column::numeric("OF BYTES", 8, 0),
    Column::numeric("MEAN SIZE", 9, 1),
];

/// How a prefix is shown. It is also the ID of its row.
pub fn prefix_label(prefix: &[u8]) -> String {
    match prefix {
        [] => "(no prefix)".into(),
        [0] => "(all keys)".into(),
        prefix => printable(prefix),
    }
}

pub fn clients(scope: Scope<'_>) -> Table {
    let activity = |flow: &Usage| {
        format!("{} {}", printable(flow.method.as_bytes()), printable(flow.prefix.as_bytes()))
    };
    let table = usage_table(scope, |top| &top.clients, |row| row.client.label(), activity);
    Table { columns: &CLIENT_COLUMNS, ..table }
}

pub fn prefixes(scope: Scope<'_>) -> Table {
    let name = |row: &Usage| prefix_label(row.prefix.as_bytes());
    let user =
        |flow: &Usage| format!("{} {}", printable(flow.method.as_bytes()), flow.client.label());
    Table { columns: &PREFIX_COLUMNS, ..usage_table(scope, |top| &top.prefixes, name, user) }
}

/// Rates, summed over the members.
#[derive(Debug, Default, Clone, Copy)]
struct Rates {
    requests: f64,
    errors: f64,
    sent: f64,
    received: f64,
    /// Upper bounds on the requests and bytes that the server did not count.
    missed_requests: f64,
    missed_bytes: f64,
}

impl Rates {
    fn add(&mut self, usage: &Usage, top: &Top) {
        let rate = |count: u64| count as f64 / top.window_seconds.max(1.0);
        self.requests += rate(usage.requests);
        self.errors += rate(usage.errors);
        self.sent += rate(usage.response_bytes);
        self.received += rate(usage.request_bytes);
        self.missed_requests += rate(usage.max_missed_requests);
        self.missed_bytes += rate(usage.max_missed_bytes);
    }

    /// The server's ranking, in which a request counts as one KiB.
    fn weight(&self) -> f64 {
        self.requests * 1024.0 + self.sent + self.received
    }
}

/// Groups the rows of `list` by `name`. The last column describes each group's heaviest flow.
fn usage_table(
    scope: Scope<'_>,
    list: fn(&Top) -> &Vec<Usage>,
    name: fn(&Usage) -> String,
    describe: fn(&Usage) -> String,
) -> Table {
    let look = &scope.world.look;
    let mut groups = BTreeMap::<String, Rates>::new();
    let mut flows = BTreeMap::<(String, String), Rates>::new();
    for (_, top) in scope.tops() {
        list(top).iter().for_each(|row| groups.entry(name(row)).or_default().add(row, top));
        for flow in &top.flows {
            flows.entry((name(flow), describe(flow))).or_default().add(flow, top);
        }
    }
    let mut groups: Vec<_> = groups.into_iter().collect();
    groups.sort_by(|a, b| b.1.weight().total_cmp(&a.1.weight()));
    let window = scope.tops().map(|(_, top)| top.window_seconds).reduce(f64::max);
    let mut caption = window.map(|seconds| format!("last {seconds:.0} s")).unwrap_or_default();
    let highest =
        |value: fn(&Rates) -> f64| groups.iter().map(|group| value(&group.1)).fold(0.0, f64::max);
    if highest(|rates| rates.missed_bytes) > 0.0 {
        let requests = Format::PerSecond.of(highest(|rates| rates.missed_requests)).text(look);
        let bytes = Format::BytesPerSecond.of(highest(|rates| rates.missed_bytes)).text(look);
        caption += &format!("; rates may be up to {requests} and {bytes} too low");
    }
    let total = |value: fn(&Rates) -> f64| groups.iter().map(|group| value(&group.1)).sum::<f64>();
    let (all_sent, all_received) = (total(|rates| rates.sent), total(|rates| rates.received));
    let rows = groups.iter().map(|(name, rates)| {
        let own_flows = flows.iter().filter(|((group, _), _)| group == name);
        let heaviest = own_flows.max_by(|a, b| a.1.weight().total_cmp(&b.1.weight()));
        let heaviest = heaviest.map(|((_, text), _)| text.trim_end().to_owned());
        // A finding colours only the row that causes more than half of the traffic.
        let if_dominant =
            |part: f64, all: f64, rule| scope.severity(rule).filter(|_| part > all / 2.0);
        let large_reads = if_dominant(rates.sent, all_sent, Rule::LargeReads);
        let write_storm = if_dominant(rates.received, all_received, Rule::WriteStorm);
        let readings = [
            Format::PerSecond.of(rates.requests),
            Format::PerSecond.of(rates.errors).above(0.0, Severity::Info),
            Format::BytesPerSecond.of(rates.sent).rated(large_reads),
            Format::BytesPerSecond.of(rates.received).rated(write_storm),
        ];
        row(name.clone(), &readings, &[heaviest.unwrap_or_default()], look)
    });
    Table { columns: &[], rows: rows.collect(), caption, why_empty: why_empty(scope) }
}

fn why_empty(scope: Scope<'_>) -> String {
    match scope.load_error().or(scope.top_error()) {
        Some(reason) => format!("request statistics are unavailable: {reason}"),
        None => "no requests, apart from health checks".into(),
    }
}

pub fn slowest(scope: Scope<'_>) -> Table {
    let world = scope.world;
    let all =
        scope.tops().flat_map(|(member, top)| top.slowest.iter().map(move |slow| (member, slow)));
    let mut all: Vec<_> = all.collect();
    all.sort_by(|a, b| b.1.seconds.total_cmp(&a.1.seconds));
    let rows = all.into_iter().map(|(member, slow)| {
        let size = Format::Bytes.of((!slow.failed).then_some(slow.response_bytes as f64));
        let texts = [
            printable(slow.method.as_bytes()) + if slow.failed { " failed" } else { "" },
            slow.client.label(),
            member.label(),
            format!("{}s", slow.age_seconds),
        ];
        let key = printable(slow.key.as_bytes());
        let row = row(key, &[latency(Some(slow.seconds)), size], &texts, &world.look);
        Row { id: format!("{} {} {}", member.id, slow.seconds, row.id), ..row }
    });
    let caption = "last 30 to 60 s; TOOK excludes sending the response".into();
    Table { columns: &SLOWEST_COLUMNS, rows: rows.collect(), caption, why_empty: why_empty(scope) }
}

pub fn sampled_prefixes(sample: Option<&Result<WriteSample, String>>, world: &World) -> Table {
    let table = Table { columns: &SAMPLE_COLUMNS, ..Table::default() };
    let sample = match sample {
        Some(Ok(sample)) => sample,
        Some(Err(reason)) => {
            let why_empty = format!("cannot sample writes: {}", printable(reason.as_bytes()));
            return Table { why_empty, ..table };
        }
        None => return Table { why_empty: "sampling writes".into(), ..table },
    };
    let sample_row = |group: &SampledPrefix| {
        let readings = [
            Format::Share.of(group.writes as f64 / sample.writes as f64),
            Format::Share.of(group.bytes as f64 / sample.bytes as f64),
            Format::Bytes.of(group.bytes as f64 / group.writes as f64),
        ];
        row(prefix_label(&group.prefix), &readings, &[], &world.look)
    };
    Table {
        rows: sample.prefixes.iter().map(sample_row).collect(),
        caption: format!(
            "writes only; a sample of {} in {:.1} s, {} ago",
            several(sample.writes, "write"),
            sample.duration.as_secs_f64(),
            world.short_age(sample.at),
        ),
        why_empty: "no writes in the sample. etcd does not report reads by prefix or client."
            .into(),
        ..table
    }
}
