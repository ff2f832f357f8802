//! Splits large values into pieces, for an engine that rounds each row up to a power-of-two number of pages.
//!
//! Each piece fills its pages, so a value of 267 kB takes 270 kB instead of 524 kB. The engine decides how pieces are
//! stored.

/// Page size, in bytes.
const PAGE: usize = 4096;
/// Overhead of a page that holds a single row, in bytes.
const PAGE_OVERHEAD: usize = 12;
/// The part of that overhead that each further row in the page adds.
const ROW_OVERHEAD: usize = 8;
/// At most `1 / WASTE_DIVISOR` of a value's size may be wasted. Some waste is allowed, because each piece costs a row.
const WASTE_DIVISOR: usize = 16;

/// Length of the next piece when `rest` bytes of the value remain. Returns `rest` if splitting would save little.
pub(super) fn next_piece(key_len: usize, rest: usize, value_len: usize) -> usize {
    let pages = (PAGE_OVERHEAD + key_len + rest).div_ceil(PAGE);
    let allocated = pages.next_power_of_two();
    if pages <= 2 || (allocated - pages) * PAGE <= value_len / WASTE_DIVISOR {
        return rest;
    }
    let fills_half = (allocated / 2 * PAGE).checked_sub(PAGE_OVERHEAD + key_len);
    fills_half.filter(|piece_len| *piece_len > 0).unwrap_or(rest)
}

/// About how many bytes a row takes in addition to its key and value, among rows of the same size.
pub(super) fn padding(key_len: usize, value_len: usize) -> usize {
    let (mut rest, mut space) = (value_len, 0);
    loop {
        let piece_len = next_piece(key_len, rest, value_len);
        let rows_per_page =
            (PAGE + ROW_OVERHEAD - PAGE_OVERHEAD) / (ROW_OVERHEAD + key_len + piece_len);
        let own_pages = (PAGE_OVERHEAD + key_len + piece_len).div_ceil(PAGE).next_power_of_two();
        space += PAGE.checked_div(rows_per_page).unwrap_or(own_pages * PAGE);
        rest -= piece_len;
        if rest == 0 {
            return space - key_len - value_len;
        }
    }
}

/// Whether a stored piece of this length can be followed by another. An unsplit value can have such a length by chance,
/// but that is rare.
pub(super) fn may_continue(key_len: usize, piece_len: usize) -> bool {
    let size = PAGE_OVERHEAD + key_len + piece_len;
    size >= 2 * PAGE && size.is_power_of_two()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of pages and pieces that a value needs.
    fn layout(key: usize, value: usize) -> (usize, usize) {
        let (mut rest, mut pages, mut pieces) = (value, 0, 0);
        loop {
            let piece = next_piece(key, rest, value);
            pages += (PAGE_OVERHEAD + key + piece).div_ceil(PAGE).next_power_of_two();
            pieces += 1;
            rest -= piece;
            if rest == 0 {
                return (pages, pieces);
            }
            assert!(may_continue(key, piece));
        }
    }

    /// No value wastes many pages or is split into many pieces.
    #[test]
    fn space_overhead_is_small() {
        for value in (1..2_000_000).step_by(997) {
            let needed = (PAGE_OVERHEAD + 17 + value).div_ceil(PAGE);
            let (pages, pieces) = layout(17, value);
            assert!(
                pages <= needed + 1 + needed / 12,
                "{value} bytes take {pages} pages of {needed}"
            );
            assert!(pieces <= 5, "{value} bytes come in {pieces} pieces");
        }
        assert_eq!(layout(17, 267_000), (66, 2));
    }

    /// Small values are not split, even if the key is long.
    #[test]
    fn small_values_are_not_split() {
        for value in [0, 1, 4_000, 8_000] {
            assert_eq!(next_piece(17, value, value), value);
        }
        assert_eq!(next_piece(9_000, 10, 10), 10);
    }
}
