//! The members whose load is shown: all of them, or one.

use quorate_cluster::findings::Rule;
use quorate_cluster::findings::Severity;
use quorate_observe::{MemberId, MemberLoad, MemberSnapshot, Top};

use crate::app::World;

/// The rules whose findings the screen shows.
pub const RULES: [Rule; 5] =
    [Rule::LargeReads, Rule::WriteStorm, Rule::LeaseLeak, Rule::SlowWatchers, Rule::ErrorRate];

#[derive(Clone, Copy)]
pub struct Scope<'a> {
    pub world: &'a World,
    pub only: Option<MemberId>,
}

impl<'a> Scope<'a> {
    pub fn members(self) -> impl Iterator<Item = &'a MemberSnapshot> {
        self.world.cluster.members.iter().filter(move |m| self.only.is_none_or(|id| id == m.id))
    }

    /// Stale load metrics are omitted, so that a dead member's last request rate is not added to the total.
    pub fn loads(self) -> impl Iterator<Item = &'a MemberLoad> {
        self.members().filter_map(|member| member.load.known())
    }

    /// Each member's `Top`: the statistics of its heaviest clients, prefixes and requests, which only Quorate reports.
    pub fn tops(self) -> impl Iterator<Item = (&'a MemberSnapshot, &'a Top)> {
        self.members().filter_map(|member| Some((member, member.load.known()?.known_top()?)))
    }

    /// Why Quorate's request statistics could not be read.
    pub fn top_error(self) -> Option<&'a str> {
        self.loads().find_map(|load| load.top.as_ref()?.reason())
    }

    /// Why no load is known.
    pub fn load_error(self) -> Option<&'a str> {
        let reason = self.members().find_map(|member| member.load.reason());
        self.loads().next().is_none().then(|| reason.unwrap_or("no member responds"))
    }

    pub fn sum(self, value: impl Fn(&MemberLoad) -> Option<f64>) -> Option<f64> {
        self.loads().filter_map(value).reduce(|a, b| a + b)
    }

    /// The maximum over the members. Used for replicated work, which every member reports in full.
    pub fn max(self, value: impl Fn(&MemberLoad) -> Option<f64>) -> Option<f64> {
        self.loads().filter_map(value).reduce(f64::max)
    }

    /// The severity of a rule's worst finding about these members, so that colours agree with the findings.
    pub fn severity(self, rule: Rule) -> Option<Severity> {
        let concerns =
            |ids: &[MemberId]| ids.is_empty() || self.only.is_none_or(|id| ids.contains(&id));
        let findings = self.world.report.findings.iter();
        findings.filter(|f| f.rule == rule && concerns(&f.members)).map(|f| f.severity).min()
    }
}
