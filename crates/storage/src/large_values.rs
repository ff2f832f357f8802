//! How large values are laid out for an engine that gives a row whole pages, and of those a power of two: in pieces, each of
//! which fills its pages. A value of 267 kB then takes 270 kB instead of 524. How pieces are stored is the engine's business.

/// Bytes of a page.
const PAGE: usize = 4096;
/// What a page holds beside the key and the value of its only row.
const AROUND: usize = 12;
/// Of the bytes of a value, one in so many may be taken in vain: a piece more costs a row more.
const SPARE: usize = 16;

/// Bytes of the next piece of a value of which `rest` bytes are left; all of them, where another piece would save little.
pub(super) fn next_piece(key: usize, rest: usize, value: usize) -> usize {
    let pages = (AROUND + key + rest).div_ceil(PAGE);
    let room = pages.next_power_of_two();
    if pages <= 2 || (room - pages) * PAGE <= value / SPARE {
        return rest;
    }
    let filled = (room / 2 * PAGE).checked_sub(AROUND + key);
    filled.filter(|piece| *piece > 0).unwrap_or(rest)
}

/// Whether a stored piece of this length can have another one behind it. Few rows are of such a length by accident.
pub(super) fn may_go_on(key: usize, piece: usize) -> bool {
    let size = AROUND + key + piece;
    size >= 2 * PAGE && size.is_power_of_two()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Pages that a value takes in pieces, and how many pieces there are.
    fn layout(key: usize, value: usize) -> (usize, usize) {
        let (mut rest, mut pages, mut pieces) = (value, 0, 0);
        loop {
            let piece = next_piece(key, rest, value);
            pages += (AROUND + key + piece).div_ceil(PAGE).next_power_of_two();
            pieces += 1;
            rest -= piece;
            if rest == 0 {
                return (pages, pieces);
            }
            assert!(may_go_on(key, piece));
        }
    }

    /// No value takes much more than the pages that it fills, and none comes in many pieces.
    #[test]
    fn little_room_is_wasted() {
        for value in (1..2_000_000).step_by(997) {
            let needed = (AROUND + 17 + value).div_ceil(PAGE);
            let (pages, pieces) = layout(17, value);
            assert!(
                pages <= needed + 1 + needed / 12,
                "{value} bytes take {pages} pages of {needed}"
            );
            assert!(pieces <= 5, "{value} bytes come in {pieces} pieces");
        }
        assert_eq!(layout(17, 267_000), (66, 2));
    }

    /// Small values stay whole, and a long key leaves room for something of its value.
    #[test]
    fn small_values_are_whole() {
        for value in [0, 1, 4_000, 8_000] {
            assert_eq!(next_piece(17, value, value), value);
        }
        assert_eq!(next_piece(9_000, 10, 10), 10);
    }
}
