//! The rate of a counter over a short sliding window.

use std::collections::VecDeque;
use std::time::Duration;

/// Rates cover five seconds: steady enough to read, and still quick to follow a change.
const WINDOW: Duration = Duration::from_secs(5);

/// Recent samples of one counter.
#[derive(Debug, Default)]
pub struct RateWindow {
    readings: VecDeque<(Duration, f64)>,
}

impl RateWindow {
    /// Adds a sample. A counter reset (a restart) clears the window.
    pub fn push(&mut self, at: Duration, count: f64) {
        if self.readings.back().is_some_and(|(_, last)| count < *last) {
            self.readings.clear();
        }
        self.readings.push_back((at, count));
        while self.readings.len() > 2 && at.saturating_sub(self.readings[1].0) >= WINDOW {
            self.readings.pop_front();
        }
    }

    /// The rate per second.
    ///
    /// # Errors
    /// A lower-case reason why the rate is unknown.
    pub fn per_second(&self) -> Result<f64, String> {
        let (Some((from, first)), Some((to, last))) = (self.readings.front(), self.readings.back())
        else {
            return Err("not reported".into());
        };
        let seconds = to.saturating_sub(*from).as_secs_f64();
        if seconds <= 0.0 {
            return Err("waiting for a second sample".into());
        }
        Ok((last - first) / seconds)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_needs_two_readings() {
        let mut window = RateWindow::default();
        assert!(window.per_second().is_err());
        window.push(Duration::ZERO, 100.0);
        assert!(window.per_second().is_err());
        window.push(Duration::from_secs(2), 300.0);
        assert_eq!(window.per_second(), Ok(100.0));
    }

    /// A restarted member never shows a negative rate.
    #[test]
    fn counter_reset_clears_the_window() {
        let mut window = RateWindow::default();
        window.push(Duration::ZERO, 100.0);
        window.push(Duration::from_secs(1), 5.0);
        assert!(window.per_second().is_err());
    }
}
