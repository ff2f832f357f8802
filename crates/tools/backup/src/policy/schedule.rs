//! The cron schedule: what an expression means in a time zone, and whether a run is due. It reads no clock.
//!
//! Daylight saving follows `croner`: a skipped time runs right after the gap, a repeated time runs once, and a wildcard runs at even
//! intervals of real time. However many runs were missed, [`next_due`] requests a single catch-up.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use croner::Cron;
use croner::parser::{CronParser, Seconds, Year};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};

use super::duration::parse_with_unit;
use crate::error::{BackupError, Result};

/// A parsed cron expression with its time zone.
#[derive(Clone, Debug)]
pub struct Schedule {
    times: Times,
    expression: String,
    zone: TimeZone,
}

#[derive(Clone, Debug)]
enum Times {
    Cron(Box<Cron>),
    /// Counted from the Unix epoch, so that neither a restart nor a takeover shifts the runs.
    Every {
        seconds: i64,
    },
}

fn parse_times(text: &str) -> Result<Times, String> {
    if let Some(interval) = text.strip_prefix("@every") {
        let seconds =
            parse_with_unit(interval.trim()).map_err(|error| error.to_string())?.as_secs();
        return match seconds {
            1.. => Ok(Times::Every { seconds }),
            _ => Err("the interval is shorter than one second".to_owned()),
        };
    }
    let text = if text == "@midnight" { "@daily" } else { text };
    let fields: Vec<_> = text.split_whitespace().collect();
    // From the last field backwards: weekday, month, day, hour, minute, second.
    let maxima = [6, 12, 31, 23].into_iter().chain(std::iter::repeat(59));
    let fields =
        fields.into_iter().rev().zip(maxima).map(|(field, max)| standard_field(field, max));
    let mut fields: Vec<_> = fields.collect();
    fields.reverse();
    let parser = CronParser::builder().seconds(Seconds::Optional).year(Year::Disallowed).build();
    let cron = parser.parse(&fields.join(" ")).map_err(|error| error.to_string())?;
    Ok(Times::Cron(Box::new(cron)))
}

/// Rewrites a field to standard cron syntax. Kubernetes reads `5/15` as `5-59/15`, and `?` as `*`.
fn standard_field(field: &str, max: u8) -> String {
    let item = |item: &str| match item.split_once('/') {
        Some((start, step)) if !start.is_empty() && !start.contains(['*', '-']) => {
            format!("{start}-{max}/{step}")
        }
        _ => item.to_owned(),
    };
    field.replace('?', "*").split(',').map(item).collect::<Vec<_>>().join(",")
}

impl Schedule {
    pub const HOURLY: &str = "0 * * * *";

    /// Parses five fields (minute first) or six (second first), or a name such as `@daily`; days of the week are
    /// 0 or 7 for Sunday, as in Vixie cron. `zone` is an IANA name, `UTC` or `local`.
    ///
    /// Also accepts what a Kubernetes CronJob does: `0/15`, `?`, `@midnight`, `@every 1h`, and a `CRON_TZ=` or `TZ=` prefix, which
    /// overrides `zone`.
    pub fn parse(expression: &str, zone: &str) -> Result<Self> {
        let text = quorate_input::tidy(expression).value;
        let prefixed = text.strip_prefix("CRON_TZ=").or_else(|| text.strip_prefix("TZ="));
        let prefixed = prefixed.and_then(|rest| rest.split_once(char::is_whitespace));
        let (zone, text) = prefixed.unwrap_or((zone, text));
        let zone = match zone {
            "local" => crate::system::local_time_zone(),
            name => TimeZone::get(name).map_err(|error| {
                BackupError::configuration(
                    format!("time zone \"{name}\" is not known: {error}"),
                    "Use an IANA name such as Europe/Berlin, UTC, or local.",
                )
            })?,
        };
        let times = parse_times(&text.trim().to_lowercase()).map_err(|error| {
            BackupError::configuration(
                format!("schedule \"{expression}\" is not a cron expression: {error}"),
                "Use five fields (minute hour day month weekday), six with seconds first, \
                 a name such as @hourly, or an interval such as \"@every 90m\".",
            )
        })?;
        let schedule = Self { times, expression: expression.to_owned(), zone };
        // An expression such as "0 0 30 2 *" parses, but never matches.
        schedule.next_after(Timestamp::UNIX_EPOCH + SignedDuration::from_hours(24 * 365 * 50))?;
        Ok(schedule)
    }

    /// The first run strictly after `now`.
    pub fn next_after(&self, now: Timestamp) -> Result<Timestamp> {
        let next = match &self.times {
            Times::Cron(cron) => {
                let next = cron.find_next_occurrence(&now.to_zoned(self.zone.clone()), false);
                next.map(|next| next.timestamp()).map_err(|error| error.to_string())
            }
            Times::Every { seconds } => {
                let next = (now.as_second().div_euclid(*seconds) + 1).saturating_mul(*seconds);
                Timestamp::from_second(next).map_err(|error| error.to_string())
            }
        };
        next.map_err(|error| {
            BackupError::configuration(
                format!("schedule \"{}\" has no next run: {error}", self.expression),
                "Use an expression that matches an existing date.",
            )
        })
    }

    /// The first run strictly after `now`, delayed by the jitter.
    ///
    /// The delay is less than 90% of the time until the following run. If a run started after the following one was
    /// due, that following run would be skipped.
    pub fn next_delayed(&self, now: Timestamp, jitter: Jitter) -> Result<Timestamp> {
        let next = self.next_after(now)?;
        let period = self.next_after(next)?.duration_since(next);
        let limit = (period.as_millis().unsigned_abs() * 9 / 10).max(1);
        let delay = u64::try_from(jitter.delay().as_millis() % limit).unwrap_or_default();
        Ok(next + Duration::from_millis(delay))
    }

    pub fn expression(&self) -> &str {
        &self.expression
    }

    pub fn zone_name(&self) -> Option<&str> {
        self.zone.iana_name()
    }
}

/// A delay that is the same for every run of one agent and differs between agents, so that many agents with one
/// schedule do not all start in the same second.
#[derive(Clone, Copy, Debug, Default)]
pub struct Jitter(Duration);

impl Jitter {
    /// Derives a delay in `0..max` from the agent's identity (host, cluster, store).
    pub fn stable(max: Duration, who: &str) -> Self {
        let Ok(millis) = u64::try_from(max.as_millis()) else { return Self(max) };
        let mut hasher = DefaultHasher::new();
        who.hash(&mut hasher);
        Self(Duration::from_millis(hasher.finish().checked_rem(millis).unwrap_or(0)))
    }

    pub fn delay(self) -> Duration {
        self.0
    }
}

/// The result of [`next_due`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Due {
    /// The store has no valid backup yet: run now.
    First,
    /// A run was missed (the agent was down, or busy): run once, now.
    CatchUp {
        /// The first scheduled time that was missed.
        missed_at: Timestamp,
    },
    /// Nothing was missed: run at this time.
    At(Timestamp),
}

/// Returns when to run, given the start of the last successful run, if any.
///
/// A last run in the future means that the clock was set back. It is ignored, and the next run is scheduled from `now`.
pub fn next_due(
    schedule: &Schedule,
    jitter: Jitter,
    last_success: Option<Timestamp>,
    now: Timestamp,
) -> Result<Due> {
    let Some(last) = last_success else { return Ok(Due::First) };
    // The last run started after its scheduled time because of the jitter. The next run is the first scheduled time
    // after that start, plus the jitter.
    let next = schedule.next_delayed(last.min(now), jitter)?;
    Ok(if next <= now { Due::CatchUp { missed_at: next } } else { Due::At(next) })
}

#[cfg(test)]
#[path = "schedule_tests.rs"]
mod tests;
