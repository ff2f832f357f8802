//! The vertical scale of a chart: where it ends, and how its ticks are labelled.

use super::{bytes, count};

/// The unit of a chart's values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    Bytes,
    Seconds,
    PerSecond,
    Count,
}

impl Unit {
    /// The top of a scale that holds `highest`. Its halves and quarters are round numbers too.
    pub fn scale_top(self, highest: f64) -> f64 {
        let smallest = match self {
            Self::Bytes => return (highest.ceil() as u64).max(4096).next_power_of_two() as f64,
            Self::Seconds => 0.002,
            Self::PerSecond | Self::Count => 4.0,
        };
        let highest = highest.max(smallest);
        let magnitude = 10_f64.powf(highest.log10().floor());
        let tops = [1.0, 1.6, 2.0, 3.0, 4.0, 6.0, 8.0].map(|step| step * magnitude);
        tops.into_iter().find(|top| *top >= highest).unwrap_or(10.0 * magnitude)
    }

    /// The label of a tick. Unlike a measurement, it is not rounded to whole milliseconds.
    pub fn tick(self, value: f64) -> String {
        match self {
            _ if value <= 0.0 => "0".into(),
            Self::Bytes => bytes(value as u64),
            Self::Seconds if value < 1.0 => format!("{} ms", short(value * 1e3)),
            Self::Seconds => format!("{} s", short(value)),
            Self::PerSecond => format!("{}/s", short(value)),
            Self::Count => short(value),
        }
    }
}

/// A number in at most five characters: `2.5`, `1,500`, `40k`, `1.5M`.
fn short(value: f64) -> String {
    let hundredths = |value: f64| (value * 100.0).round() / 100.0;
    match value {
        1e6.. => format!("{}M", hundredths(value / 1e6)),
        1e4.. => format!("{}k", hundredths(value / 1e3)),
        1e3.. => count(value.round() as u64),
        _ => hundredths(value).to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scales_end_at_round_numbers() {
        let top = |unit: Unit, highest| unit.tick(unit.scale_top(highest));
        let counts = [0.0, 19.0, 840.0, 1_001.0, 35_000.0].map(|n| top(Unit::Count, n));
        assert_eq!(counts, ["4", "20", "1,000", "1,600", "40k"]);
        let latencies = [0.0, 0.01, 0.482, 1.2].map(|n| top(Unit::Seconds, n));
        assert_eq!(latencies, ["2 ms", "10 ms", "600 ms", "1.6 s"]);
        assert_eq!(top(Unit::Bytes, 412e6), "512 MiB");
        assert_eq!(Unit::Seconds.tick(0.0025), "2.5 ms");
    }
}
