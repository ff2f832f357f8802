//! Progress reports of long scans.

use std::sync::{Arc, Mutex, PoisonError};

use quorate_advice::progress::{self, Amount};

/// What a scan counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    Bytes,
    Keys,
    Revisions,
}

/// Receives the unit, the amount done and the total. The default ignores them.
#[derive(Clone)]
pub struct Progress(Arc<dyn Fn(Unit, u64, u64) + Send + Sync>);

impl Progress {
    /// `report` is called about once per page of keys or per megabyte, possibly on another thread. It must not block.
    pub fn new(report: impl Fn(Unit, u64, u64) + Send + Sync + 'static) -> Self {
        Self(Arc::new(report))
    }

    /// Reports to the program's listener under this label, until the result is dropped.
    pub fn labelled(what: &'static str) -> Self {
        let begun: Mutex<Option<(Unit, progress::Progress)>> = Mutex::new(None);
        Self::new(move |unit, done, total| {
            let amount = match unit {
                Unit::Bytes => Amount::Bytes(total),
                Unit::Keys => Amount::Keys(total),
                Unit::Revisions => Amount::Revisions(total),
            };
            let mut begun = begun.lock().unwrap_or_else(PoisonError::into_inner);
            begun.take_if(|(current, _)| *current != unit);
            let (_, work) =
                begun.get_or_insert_with(|| (unit, progress::Progress::begin(what, amount)));
            work.set(done, total);
        })
    }

    pub(crate) fn report(&self, unit: Unit, done: u64, total: u64) {
        (self.0)(unit, done, total);
    }

    /// Reports to `self` as pass `index` of `count` equally long passes.
    pub(crate) fn pass(&self, index: u64, count: u64) -> Self {
        let whole = self.clone();
        Self::new(move |unit, done, total| {
            whole.report(unit, (index * total + done) / count, total);
        })
    }
}

impl Default for Progress {
    fn default() -> Self {
        Self::new(|_, _, _| ())
    }
}
