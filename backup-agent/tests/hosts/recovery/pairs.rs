//! Checks that the cases of a matrix cover every pair of choices.

use std::collections::BTreeSet;

/// The pairs of choices that no case has. Panics unless each column has as many choices as `sizes` says.
pub fn missing_pairs<const N: usize>(cases: &[[String; N]], sizes: [usize; N]) -> Vec<String> {
    let choices: [BTreeSet<&String>; N] =
        std::array::from_fn(|column| cases.iter().map(|case| &case[column]).collect());
    assert_eq!(choices.each_ref().map(BTreeSet::len), sizes, "{choices:?}");
    let mut missing = Vec::new();
    for (left, right) in (0..N).flat_map(|right| (0..right).map(move |left| (left, right))) {
        for &one in &choices[left] {
            let with_one = cases.iter().filter(|case| case[left] == *one);
            let paired: BTreeSet<_> = with_one.map(|case| &case[right]).collect();
            let unpaired = choices[right].difference(&paired);
            missing.extend(unpaired.map(|other| format!("{one} with {other}")));
        }
    }
    missing
}
