//! Finds the client and the prefix behind a load finding in Quorate's request statistics.

use std::collections::BTreeMap;

use crate::findings::{Finding, Location, Remedy};
use quorate_advice::text::printable;
use quorate_observe::{MemberLoad, Source, Top, Usage};

/// The client and the prefix that each account for more than half of some load.
#[derive(Debug, Default)]
pub(super) struct Culprit {
    pub client: Option<Source>,
    pub prefix: Option<String>,
    /// Why Quorate's statistics could not be read.
    pub unreadable: Option<String>,
}

impl Culprit {
    /// Finds the culprit among the requests to the gRPC `methods`. `weight` measures a row of the statistics, for
    /// example in requests or in bytes.
    pub(super) fn of<'a>(
        loads: impl Iterator<Item = &'a MemberLoad> + Clone,
        methods: &[&str],
        weight: fn(&Usage) -> u64,
    ) -> Self {
        let unreadable = loads.clone().find_map(|load| load.top.as_ref()?.reason());
        if let Some(reason) = unreadable {
            return Self { unreadable: Some(reason.to_owned()), ..Self::default() };
        }
        let rows = |list: fn(&Top) -> &Vec<Usage>| {
            let rows = loads.clone().filter_map(MemberLoad::known_top).flat_map(list);
            rows.filter(|row| methods.contains(&row.method.as_str()))
        };
        let total: u64 = rows(|top| &top.methods).map(weight).sum();
        // Keeps a running sum per group (client or prefix), and stops at the row that takes one above half of the total.
        let dominant_row = |group: fn(&Usage) -> String| {
            let mut sums = BTreeMap::<String, u64>::new();
            rows(|top| &top.flows).find(|&row| {
                let sum = sums.entry(group(row)).or_default();
                *sum += weight(row);
                *sum > total / 2
            })
        };
        Self {
            client: dominant_row(|row| row.client.label()).map(|row| row.client.clone()),
            prefix: dominant_row(|row| row.prefix.clone()).map(|row| row.prefix.clone()),
            unreadable: None,
        }
    }

    /// Adds what is known to a finding's title, evidence and remedies.
    pub(super) fn add_to(self, mut finding: Finding) -> Finding {
        let prefix = self.prefix.filter(|prefix| !prefix.is_empty());
        let prefix = prefix.map(|prefix| match prefix.as_str() {
            "\0" => "all keys".to_owned(),
            prefix => printable(prefix.as_bytes()),
        });
        match (self.client.as_ref().map(Source::label), prefix) {
            (Some(client), Some(prefix)) => finding.title += &format!(": {client} on {prefix}"),
            (Some(client), None) => finding.title += &format!(": {client}"),
            (None, Some(prefix)) => finding.title += &format!(": several clients on {prefix}"),
            (None, None) => {}
        }
        if let Some(reason) = self.unreadable {
            finding.evidence += &format!("; the statistics by client are unavailable: {reason}");
        }
        if let Some(client @ Source { port: Some(port), .. }) = &self.client {
            let host = printable(client.address.as_bytes());
            let title =
                format!("find the process: on {host}, `ss -tnp` shows which one uses port {port}");
            finding.remedies.insert(0, Remedy::manual(title));
        }
        finding.location(Location::Load)
    }
}
