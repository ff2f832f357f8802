//! Shortens names to fit a column while keeping them distinct.

use unicode_width::UnicodeWidthStr;

use super::{Symbols, clip_middle};

/// The number of ID digits appended to names that are identical after shortening.
const ID_DIGITS: usize = 4;

/// Shortens each (name, ID) pair's name to `width` columns. It first drops the prefix and suffix that all names share,
/// then the middle of each name. If two still match, it appends the start of the ID.
pub fn distinct(names: &[(String, String)], width: usize, symbols: &Symbols) -> Vec<String> {
    let are_usable = |shown: &[String]| {
        let is_duplicate = |(at, name): (usize, &String)| shown[..at].contains(name);
        shown.iter().all(|name| name.width() <= width)
            && !shown.iter().enumerate().any(is_duplicate)
    };
    let whole: Vec<String> =
        names.iter().map(|(name, _)| symbols.displayed(name).into_owned()).collect();
    if are_usable(&whole) {
        return whole;
    }
    let chars: Vec<Vec<char>> = whole.iter().map(|name| name.chars().collect()).collect();
    // A wide character takes two columns, so fewer than `width` characters may fit.
    let mut trimmed = (1..=width).rev().map(|n| without_shared(&chars, n, symbols.cut));
    if let Some(trimmed) = trimmed.find(|shown| shown.len() == whole.len() && are_usable(shown)) {
        return trimmed;
    }
    let clipped: Vec<String> =
        whole.iter().map(|name| clip_middle(name, width, symbols.cut)).collect();
    if are_usable(&clipped) {
        return clipped;
    }
    let room = width.saturating_sub(ID_DIGITS + 1);
    let with_id = |(name, (_, id)): (&String, &(String, String))| {
        let digits: String = id.chars().take(ID_DIGITS).collect();
        format!("{} {digits}", clip_middle(name, room, symbols.cut))
    };
    whole.iter().zip(names).map(with_id).collect()
}

/// The names without most of their common prefix and suffix, aiming for `n_chars` characters. `cut` marks where text
/// was removed. Empty if there are fewer than two names.
fn without_shared(names: &[Vec<char>], n_chars: usize, cut: &str) -> Vec<String> {
    let Some(first) = names.first().filter(|_| names.len() > 1) else { return Vec::new() };
    let common_length = |from_end: bool, limit: usize| {
        let char_at = |name: &Vec<char>, n: usize| {
            if from_end {
                name.get(name.len().wrapping_sub(n + 1)).copied()
            } else {
                name.get(n).copied()
            }
        };
        (0..limit)
            .take_while(|n| names.iter().all(|name| char_at(name, *n) == char_at(first, *n)))
            .count()
    };
    let shortest = names.iter().map(Vec::len).min().unwrap_or(0);
    let n_prefix = common_length(false, shortest);
    let n_suffix = common_length(true, shortest - n_prefix);
    // Keep as much of the shared text as fits, nearest to the part that differs. The two markers take 2 columns.
    let n_unique = names.iter().map(Vec::len).max().unwrap_or(0) - n_prefix - n_suffix;
    let spare = n_chars.saturating_sub(n_unique + 2);
    let kept_prefix = n_prefix.min(spare.div_ceil(2));
    let cut_prefix = n_prefix - kept_prefix;
    let cut_suffix = n_suffix - n_suffix.min(spare - kept_prefix);
    let shown = |name: &Vec<char>| {
        let own: String = name[cut_prefix..name.len() - cut_suffix].iter().collect();
        let mark = |n: usize| if n > 0 { cut } else { "" };
        format!("{}{own}{}", mark(cut_prefix), mark(cut_suffix))
    };
    names.iter().map(shown).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cut(names: &[&str], width: usize) -> Vec<String> {
        let ids = ["8211f1d0", "91bc3c39", "fd422379"];
        let names: Vec<(String, String)> =
            names.iter().zip(ids).map(|(name, id)| ((*name).to_owned(), id.to_owned())).collect();
        distinct(&names, width, &Symbols::UTF8)
    }

    /// Shared text is dropped first, and the results are distinct.
    #[test]
    fn shortened_names_stay_distinct() {
        assert_eq!(cut(&["n1", "n2"], 16), ["n1", "n2"]);
        let racks = ["etcd-eu-rack-101-example.internal", "etcd-eu-rack-201-example.internal"];
        assert_eq!(cut(&racks, 16), ["…u-rack-101-exa…", "…u-rack-201-exa…"]);
        let mixed = ["a-very-long-name-of-a-member", "b-very-long-name-of-a-machine"];
        assert_eq!(cut(&mixed, 9), ["a-ve…mber", "b-ve…hine"]);
        let twins =
            ["the-same-name-everywhere-x", "the-same-name-everywhere-x", "other-name-that-is-long"];
        let shown = cut(&twins, 12);
        assert_ne!(shown[0], shown[1]);
        assert!(shown.iter().all(|name| name.chars().count() <= 12), "{shown:?}");
    }

    #[test]
    fn wide_names_fit_their_column() {
        assert_eq!(
            cut(&["北京生产集群节点一", "北京生产集群节点二"], 10),
            ["…群节点一", "…群节点二"]
        );
        assert_eq!(cut(&["北京生产集群节点一"], 10), ["北京…点一"]);
    }
}
