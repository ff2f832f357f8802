//! The thresholds below which a member is not worth defragmenting, shared by `ctl` and the backup agent.

use std::fmt;

use quorate_observe::MemberSnapshot;

/// The free space that a database must have. Both limits must be reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MinGain {
    /// In percent of the database's size.
    pub percent: u8,
    pub mib: u32,
}

impl MinGain {
    pub const DEFAULT: Self = Self { percent: 40, mib: 50 };

    /// Parses `40` or `40%`.
    pub fn parse_percent(text: &str) -> Result<u8, &'static str> {
        let number = text.trim().trim_end_matches('%').trim_end().parse().ok();
        number.filter(|percent| *percent <= 100).ok_or("expected a whole number from 0 to 100")
    }

    pub(super) fn is_reached_by(self, member: &MemberSnapshot) -> bool {
        member.db_size.last().zip(member.db_in_use.last()).is_some_and(|(size, in_use)| {
            let free = size.saturating_sub(*in_use);
            free >= u64::from(self.mib) << 20
                && u128::from(free) * 100 >= u128::from(*size) * u128::from(self.percent)
        })
    }
}

impl fmt::Display for MinGain {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}% and {} MiB", self.percent, self.mib)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_observe::{Value, samples};

    #[test]
    fn both_limits_must_be_reached() {
        let is_reached = |(size, in_use): (u64, u64)| {
            let (db_size, db_in_use) = (Value::Known(size << 20), Value::Known(in_use << 20));
            let member = MemberSnapshot { db_size, db_in_use, ..samples::member(0) };
            MinGain::DEFAULT.is_reached_by(&member)
        };
        let sizes = [(125, 75), (1_000, 601), (50, 1), (100, 101)];
        assert_eq!(sizes.map(is_reached), [true, false, false, false]);
    }

    #[test]
    fn a_fraction_is_not_taken_for_a_percentage() {
        let parsed = ["40", " 40 %", "0.4", "101"].map(|text| MinGain::parse_percent(text).ok());
        assert_eq!(parsed, [Some(40), Some(40), None, None]);
    }
}
