//! Merges the sorted runs from which the index is built at startup. Uses a loser tree with offset-value codes
//! (Graefe, *Implementing Sorting in Database Systems*, 2006).
//!
//! Each node stores the run that lost there, and where its key first differs from the winner's. The winning run's next
//! row is compared only with the runs that lost to the previous row. The run's encoding already says where these two
//! rows differ. Nearly every match is therefore decided by comparing two numbers, without reading a key.

use super::packed::{common_prefix_len, offset};
use super::run::{DIGIT_BYTES, Reader, digit};

/// A run and its offset-value code, relative to a base key that is at most the run's key. The fields, from the highest
/// bits down, are the inverted offset of the first [`digit`] (group of key bytes) that differs, that digit, and the run
/// number. For the same base key, the smaller code has the smaller key, unless offset and digit are equal.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Entrant(u128);

impl Entrant {
    /// Marks an exhausted run. It sorts after every real code, because no digit has all bits set.
    const EXHAUSTED: Entrant = Entrant(u128::MAX);

    fn new(run: usize, key: &[u8], n_shared: usize) -> Entrant {
        let digit_offset = n_shared - n_shared % DIGIT_BYTES;
        let (inverted_offset, digit) = (!offset(digit_offset), digit(&key[digit_offset..]));
        Entrant(u128::from(inverted_offset) << 96 | u128::from(digit) << 32 | run as u128)
    }

    fn run(self) -> usize {
        self.0 as u32 as usize
    }

    fn is_tied(self, other: Entrant) -> bool {
        self.0 >> 32 == other.0 >> 32 && self != Entrant::EXHAUSTED
    }
}

pub(super) struct Tournament {
    readers: Vec<Reader>,
    /// The loser at each node of the tree. Node 1 is the root, and node `n` compares the winners of nodes `2n` and
    /// `2n + 1`. The runs are the leaves, and their node numbers follow those of the inner nodes.
    losers: Vec<Entrant>,
    winner: Entrant,
}

impl Tournament {
    /// Each reader must be positioned on its first row.
    pub(super) fn new(readers: Vec<Reader>) -> Tournament {
        let mut losers = vec![Entrant::EXHAUSTED; readers.len()];
        let mut winners = losers.clone();
        let runs = readers.iter().enumerate();
        winners.extend(runs.map(|(run, reader)| Entrant::new(run, &reader.key, 0)));
        for node in (1..readers.len()).rev() {
            (winners[node], losers[node]) =
                play_match(&readers, winners[2 * node], winners[2 * node + 1]);
        }
        Tournament {
            readers,
            losers,
            winner: winners.get(1).copied().unwrap_or(Entrant::EXHAUSTED),
        }
    }

    /// The reader with the smallest row, by key and then by revision.
    pub(super) fn least(&self) -> Option<&Reader> {
        self.readers.get(self.winner.run())
    }

    /// Advances past the smallest row.
    pub(super) fn advance(&mut self) {
        let run = self.winner.run();
        let reader = &mut self.readers[run];
        let mut winner =
            reader.advance().map_or(Entrant::EXHAUSTED, |n| Entrant::new(run, &reader.key, n));
        let mut node = self.losers.len() + run;
        while node > 1 {
            node /= 2;
            (winner, self.losers[node]) = play_match(&self.readers, winner, self.losers[node]);
        }
        self.winner = winner;
    }
}

/// Returns the winner, and the loser with its code relative to the winner.
fn play_match(readers: &[Reader], a: Entrant, b: Entrant) -> (Entrant, Entrant) {
    match a.is_tied(b) {
        true => break_tie(readers, a, b),
        false => (Entrant(a.0.min(b.0)), Entrant(a.0.max(b.0))),
    }
}

/// Decides a match between equal codes by comparing the full keys, and then the revisions.
#[cold]
fn break_tie(readers: &[Reader], a: Entrant, b: Entrant) -> (Entrant, Entrant) {
    let of = |entrant: Entrant| &readers[entrant.run()];
    let n_shared = common_prefix_len(&of(a).key, &of(b).key);
    let rank = |entrant| (of(entrant).key.get(n_shared), of(entrant).row.revision);
    let (winner, loser) = if rank(a) <= rank(b) { (a, b) } else { (b, a) };
    (winner, Entrant::new(loser.run(), &of(loser).key, n_shared))
}
