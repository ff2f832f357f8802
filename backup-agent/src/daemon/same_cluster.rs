//! Lets a standby confirm that the active agent backs up its cluster. Two clusters can have the same ID, and so share a lease.
//!
//! Both agents keep making linearizable reads, and the active one publishes its last in the lease. In one cluster, a
//! later read never returns a lower revision. The order of the reads is known from their count, without any clock.
//!
//! Two clusters at exactly the same revision can be distinguished only after the next write.

use quorate_backup::format::lease::Position;

/// After this many new positions in the lease, the last was certainly read after the comparison began. The earlier ones
/// may have been waiting to be written.
const THEIR_READS: u32 = 4;
/// Likewise for this agent's own reads, one of which may have been in flight.
const OWN_READS: u64 = 2;

#[derive(Clone, Copy)]
struct Sample {
    own: Position,
    theirs: Position,
}

/// Compares the positions in rounds. A verdict lasts until the next round ends.
#[derive(Default)]
pub(super) struct Comparison {
    /// The first and the last sample of this round.
    round: Option<(Sample, Sample)>,
    n_their_reads: u32,
    /// The revisions of this agent's cluster and of the other.
    mismatch: Option<(i64, i64)>,
}

impl Comparison {
    /// A position is missing without a quorum, and in the lease of an older release.
    pub(super) fn observe(&mut self, own: Option<Position>, theirs: Option<Position>) {
        let Some(now) = own.zip(theirs).map(|(own, theirs)| Sample { own, theirs }) else {
            self.round = None;
            return;
        };
        // A rollback lowers both revisions, but the agents see that at different times.
        let continues = |(_, last): &(Sample, Sample)| {
            last.own.revision <= now.own.revision && last.theirs.revision <= now.theirs.revision
        };
        let Some((first, last)) = self.round.filter(continues) else { return self.begin(now) };
        self.round = Some((first, now));
        self.n_their_reads += u32::from(now.theirs != last.theirs);
        if self.n_their_reads >= THEIR_READS && now.own.sequence >= first.own.sequence + OWN_READS {
            let differs = now.theirs.revision < first.own.revision
                || now.own.revision < first.theirs.revision;
            let revisions = self.mismatch.unwrap_or((now.own.revision, now.theirs.revision));
            self.mismatch = differs.then_some(revisions);
            self.begin(now);
        }
    }

    fn begin(&mut self, sample: Sample) {
        (self.round, self.n_their_reads) = (Some((sample, sample)), 0);
    }

    /// Set if the two agents reach different clusters.
    pub(super) fn mismatch(&self) -> Option<(i64, i64)> {
        self.mismatch
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The verdict after each of 40 steps. The lease shows a read that is three steps old.
    fn verdicts(own: impl Fn(i64) -> i64, theirs: impl Fn(i64) -> i64) -> Vec<bool> {
        let mut comparison = Comparison::default();
        let position = |revision, step: i64| Some(Position { revision, sequence: step as u64 });
        let observe = |step| {
            comparison.observe(position(own(step), step), position(theirs(step - 3), step - 3));
            comparison.mismatch().is_some()
        };
        (3..43).map(observe).collect()
    }

    #[test]
    fn one_cluster_never_differs_from_itself() {
        let histories: [fn(i64) -> i64; 3] = [|_| 7, |step| step * 1000, |step| step % 15 * 10];
        for history in histories {
            assert!(!verdicts(history, history).contains(&true));
        }
    }

    #[test]
    fn another_cluster_is_noticed_whichever_is_ahead() {
        assert!(verdicts(|_| 21, |_| 2)[4..].iter().all(|differs| *differs));
        assert!(verdicts(|step| step, |step| 100 + step)[4..].iter().all(|differs| *differs));
        let repaired = verdicts(|step| if step < 20 { 1 } else { 9 }, |_| 9);
        assert!(repaired[10] && !repaired[39]);
    }
}
