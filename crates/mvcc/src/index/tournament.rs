//! One order of many runs: a tree of losers with offset-value codes (Graefe, *Implementing Sorting in Database Systems*, 2006).
//!
//! Each node keeps the run that lost there, and where that one's key first differs from its winner's. The next row of the
//! winning run meets only those that lost to the row before it, and its run tells where it differs from that. So nearly every
//! match is decided by two numbers, and no key is looked at.

use super::packed::{n_common, offset};
use super::run::{DIGIT_BYTES, Reader, digit};

/// A run, and how its key differs from one that is not greater: from the highest bits down, how early, with which digit, and
/// the run's number. Of two that are told from the same key, the lesser has the lesser key, unless they are tied.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Entrant(u128);

impl Entrant {
    /// A run without rows. No digit has all bits set.
    const ENDED: Entrant = Entrant(u128::MAX);

    fn new(run: usize, key: &[u8], n_shared: usize) -> Entrant {
        let alike = n_shared - n_shared % DIGIT_BYTES;
        let (early, digit) = (!offset(alike), digit(&key[alike..]));
        Entrant(u128::from(early) << 96 | u128::from(digit) << 32 | run as u128)
    }

    fn run(self) -> usize {
        self.0 as u32 as usize
    }

    fn is_tied(self, other: Entrant) -> bool {
        self.0 >> 32 == other.0 >> 32 && self != Entrant::ENDED
    }
}

/// See the module.
pub(super) struct Tournament {
    readers: Vec<Reader>,
    /// Node 1 is the final, and `n` is between the winners of `2n` and `2n + 1`. The runs count on from the last node.
    losers: Vec<Entrant>,
    winner: Entrant,
}

impl Tournament {
    /// Each reader stands on its first row.
    pub(super) fn new(readers: Vec<Reader>) -> Tournament {
        let mut losers = vec![Entrant::ENDED; readers.len()];
        let mut winners = losers.clone();
        let runs = readers.iter().enumerate();
        winners.extend(runs.map(|(run, reader)| Entrant::new(run, &reader.key, 0)));
        for node in (1..readers.len()).rev() {
            (winners[node], losers[node]) =
                play(&readers, winners[2 * node], winners[2 * node + 1]);
        }
        Tournament { readers, losers, winner: winners.get(1).copied().unwrap_or(Entrant::ENDED) }
    }

    /// Who has the first row of all, by key and then by revision.
    pub(super) fn least(&self) -> Option<&Reader> {
        self.readers.get(self.winner.run())
    }

    /// Steps over that row.
    pub(super) fn advance(&mut self) {
        let run = self.winner.run();
        let reader = &mut self.readers[run];
        let mut winner =
            reader.advance().map_or(Entrant::ENDED, |n| Entrant::new(run, &reader.key, n));
        let mut node = self.losers.len() + run;
        while node > 1 {
            node /= 2;
            (winner, self.losers[node]) = play(&self.readers, winner, self.losers[node]);
        }
        self.winner = winner;
    }
}

/// The winner, and the loser as it differs from the winner.
fn play(readers: &[Reader], a: Entrant, b: Entrant) -> (Entrant, Entrant) {
    match a.is_tied(b) {
        true => break_tie(readers, a, b),
        false => (Entrant(a.0.min(b.0)), Entrant(a.0.max(b.0))),
    }
}

#[cold]
fn break_tie(readers: &[Reader], a: Entrant, b: Entrant) -> (Entrant, Entrant) {
    let of = |entrant: Entrant| &readers[entrant.run()];
    let n_shared = n_common(&of(a).key, &of(b).key);
    let rank = |entrant| (of(entrant).key.get(n_shared), of(entrant).row.revision);
    let (winner, loser) = if rank(a) <= rank(b) { (a, b) } else { (b, a) };
    (winner, Entrant::new(loser.run(), &of(loser).key, n_shared))
}
