//! One thing that is wrong with a member.

use crate::examination::reasons::{
    DATA_LOST, FOREIGN, NO_CLUSTER, Next, REMOVED, Reason, WAL_MISSING,
};
use quorate_advice::{Place, Repair};
use serde::{Deserialize, Serialize};

/// A reason, with the particulars that this host shows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    pub id: String,
    /// Completes "the member is down: ".
    pub cause: String,
    /// Empty if the log is the only evidence.
    pub evidence: String,
    /// Sentences, to be shown through [`Fault::fix_for`]. Those about `next` are added later.
    pub fix: String,
    /// Empty if `fix` has to be carried out by hand.
    pub repairs: Vec<Repair>,
    pub next: Next,
    #[serde(default)]
    pub weight: Weight,
    /// It is harmless in a cluster of one member.
    #[serde(default)]
    pub needs_peers: bool,
    /// It does no harm yet.
    #[serde(default)]
    pub is_forecast: bool,
    /// Whether only the log shows it, and the host does not.
    #[serde(skip)]
    pub is_past: bool,
}

/// How urgent a fault is while the member serves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Weight {
    Critical,
    #[default]
    Warning,
    /// Nobody has to act.
    Note,
}

impl Fault {
    pub fn new(id: &str, cause: impl Into<String>) -> Self {
        let (evidence, fix, repairs) = Default::default();
        Self {
            id: id.to_owned(),
            cause: cause.into(),
            evidence,
            fix,
            repairs,
            next: Next::Start,
            weight: Weight::Warning,
            needs_peers: false,
            is_forecast: false,
            is_past: false,
        }
    }

    pub(crate) fn of(reason: &Reason) -> Self {
        let next = match reason.next {
            Next::Start => Next::Start,
            Next::Edit(name) => Next::Edit(name.to_owned()),
            Next::Recreate => Next::Recreate,
            Next::Replace => Next::Replace,
            Next::Nothing => Next::Nothing,
        };
        Self { fix: reason.plain_fix(), next, ..Self::new(reason.id, reason.cause) }
    }

    /// Without the log, only a comparison with the cluster shows this fault and the next three.
    pub fn of_other_cluster() -> Self {
        Self::of(&FOREIGN)
    }

    pub fn of_removed_member() -> Self {
        Self::of(&REMOVED)
    }

    pub fn of_lost_data() -> Self {
        Self::of(&DATA_LOST).cause("its data is missing")
    }

    pub fn of_lost_wal() -> Self {
        Self::of(&WAL_MISSING)
    }

    /// Only the peers show this.
    pub fn of_unformed_cluster() -> Self {
        Self::of(&NO_CLUSTER).cause("it waits to join a cluster that has never formed")
    }

    /// The member still runs, so the fix needs no start.
    pub(crate) fn at_next_start(self) -> Self {
        let cause = format!("it would not start again: {}", self.cause);
        Self { cause, next: Next::Nothing, ..self }
    }

    /// The log names this reason, and the host shows that it is gone.
    pub(crate) fn past(reason: &Reason, cause: &str) -> Self {
        let fault = Self::new(reason.id, format!("at its last start, {cause}"));
        Self { is_past: true, ..fault.evidence("That is no longer so") }
    }

    pub(crate) fn cause(self, cause: impl Into<String>) -> Self {
        Self { cause: cause.into(), ..self }
    }

    /// The fix, with our tools named as the operator has them.
    pub fn fix_for(&self, place: &Place) -> String {
        place.fill(&self.fix)
    }

    pub fn evidence(self, evidence: impl Into<String>) -> Self {
        Self { evidence: evidence.into(), ..self }
    }

    pub fn fix(self, fix: impl Into<String>) -> Self {
        Self { fix: fix.into(), ..self }
    }
}
