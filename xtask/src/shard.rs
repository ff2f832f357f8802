//! Partitions a list of tests, so that separate invocations can each run a part.

use std::str::FromStr;

/// `K/N`: every Nth test, starting with the Kth.
#[derive(Clone, Copy, Debug)]
pub struct Shard {
    number: usize,
    count: usize,
}

impl Shard {
    pub fn select<T>(self, tests: Vec<T>) -> Vec<T> {
        tests.into_iter().skip(self.number - 1).step_by(self.count).collect()
    }
}

impl FromStr for Shard {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Shard, Self::Err> {
        match text.split_once('/').map(|(k, n)| (k.parse::<usize>(), n.parse::<usize>())) {
            Some((Ok(number), Ok(count))) if (1..=count).contains(&number) => {
                Ok(Shard { number, count })
            }
            _ => Err("expected K/N with K from 1 to N, such as 2/6"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_test_is_in_exactly_one_shard() {
        let tests: Vec<usize> = (0..10).collect();
        for count in 1..=12 {
            let shards = (1..=count).map(|k| format!("{k}/{count}").parse::<Shard>().unwrap());
            let mut selected: Vec<usize> =
                shards.flat_map(|shard| shard.select(tests.clone())).collect();
            selected.sort_unstable();
            assert_eq!(selected, tests, "{count} shards");
        }
    }

    #[test]
    fn invalid_shards_are_rejected() {
        for text in ["0/3", "4/3", "0/0", "1/0", "1", "a/b", "1/2/3", ""] {
            assert!(text.parse::<Shard>().is_err(), "{text}");
        }
    }
}
