//! Chooses the newest deltas of a history, which are listed before the older ones and the base backup are read.
//!
//! Each stage reads its deltas from the start, so all are checked in order. The stages grow so fast that this adds little.

use super::resolver::Plan;
use crate::format::delta::DeltaName;

/// The first stage takes about three round trips to the store.
const FIRST_OBJECTS: usize = 96;
const FIRST_BYTES: u64 = 2 << 20;
const GROWTH: u32 = 8;
/// So few deltas are compared with too few others to show that they belong to this history.
const OBJECTS_MIN: usize = 8;

/// How many of the oldest deltas this stage leaves unread. 0 if it reads the whole plan.
pub(super) fn n_unread(plan: &Plan, stage: u32) -> usize {
    unread_of(&plan.deltas, plan.base.snapshot.size_bytes, stage)
}

fn unread_of(deltas: &[DeltaName], base_bytes: u64, stage: u32) -> usize {
    let start = start_of(deltas, stage);
    let bytes = |deltas: &[DeltaName]| deltas.iter().map(|delta| delta.size).sum::<u64>();
    let (unread, read) = deltas.split_at(start);
    let saves_bytes = bytes(unread) + base_bytes > bytes(read).max(4 * FIRST_BYTES);
    let saves_objects = unread.len() > read.len().max(FIRST_OBJECTS);
    let is_repeated = stage > 0 && start_of(deltas, stage - 1) <= 1;
    if (saves_bytes || saves_objects) && read.len() >= OBJECTS_MIN && !is_repeated {
        start
    } else {
        0
    }
}

/// One delta always stays unread, because its name tells when the others begin.
fn start_of(deltas: &[DeltaName], stage: u32) -> usize {
    let scale = GROWTH.saturating_pow(stage);
    let mut start = deltas.len();
    let mut bytes = 0;
    while start > 1 {
        let n_read = deltas.len() - start;
        bytes += deltas[start - 1].size;
        let is_full =
            n_read >= FIRST_OBJECTS * scale as usize || bytes > FIRST_BYTES * u64::from(scale);
        if is_full && n_read >= OBJECTS_MIN {
            break;
        }
        start -= 1;
    }
    start
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stages(n_deltas: usize, size: u64, base_bytes: u64) -> Vec<usize> {
        let until = jiff::Timestamp::UNIX_EPOCH;
        let delta = DeltaName { after: 0, last: 0, until, object: String::new(), size };
        let deltas = vec![delta; n_deltas];
        let unread = (0..).map(|stage| unread_of(&deltas, base_bytes, stage));
        unread.take_while(|n_unread| *n_unread > 0).map(|n_unread| n_deltas - n_unread).collect()
    }

    #[test]
    fn only_a_long_read_has_previews_and_they_end() {
        assert_eq!(stages(0, 0, 1 << 30), [0; 0]);
        assert_eq!(stages(150, 1000, 1 << 20), [0; 0]);
        assert_eq!(stages(8640, 1000, 1 << 20), [96, 768]);
        assert_eq!(stages(50, 1000, 1 << 30), [49]);
        assert_eq!(stages(300, 1 << 20, 1 << 20), [8, 16, 128]);
    }
}
