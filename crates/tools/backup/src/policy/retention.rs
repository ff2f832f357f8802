//! Which backups to keep: a pure function of (policy, history, now). It deletes nothing and reads no clock.
//!
//! Rules, in order of precedence:
//! 1. Each [series](RetentionCandidate::series) is evaluated separately, so that it cannot push out another's backups.
//! 2. Only valid (`is_valid_backup`) backups fill a rule's slots. The newest valid backup is never deleted.
//! 3. A backup dated in the future is kept and fills no slot: a wrong clock must not delete good backups.
//! 4. A backup is *disputed* if other members reported a different hash. It is kept for investigation until
//!    [`RetentionPolicy::keep_disputed_days`] have passed.
//! 5. Every decision carries its reasons, so that a dry run explains itself.

use std::collections::BTreeMap;
use std::fmt;

use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use quorate_input::DurationError;
use serde::Serialize;

use super::duration::parse_with_unit;
use crate::error::{BackupError, Result};

/// How many backups to keep, by rule. A backup is kept if at least one rule selects it.
#[derive(clap::Args, Clone, Debug, Default, PartialEq, Eq)]
#[command(next_help_heading = "Retention")]
pub struct RetentionPolicy {
    /// Keep the newest N backups
    #[arg(long, env = "QUORATE_BACKUP_KEEP_LAST", default_value_t = 0, value_name = "N")]
    pub keep_last: u32,
    /// Keep one backup per hour, for the last N hours that have backups
    #[arg(long, env = "QUORATE_BACKUP_KEEP_HOURLY", default_value_t = 0, value_name = "N")]
    pub keep_hourly: u32,
    /// Keep one backup per day (UTC), for the last N days that have backups
    #[arg(long, env = "QUORATE_BACKUP_KEEP_DAILY", default_value_t = 0, value_name = "N")]
    pub keep_daily: u32,
    /// Keep one backup per ISO week, for the last N weeks that have backups
    #[arg(long, env = "QUORATE_BACKUP_KEEP_WEEKLY", default_value_t = 0, value_name = "N")]
    pub keep_weekly: u32,
    /// Keep one backup per month, for the last N months that have backups
    #[arg(long, env = "QUORATE_BACKUP_KEEP_MONTHLY", default_value_t = 0, value_name = "N")]
    pub keep_monthly: u32,
    /// Keep all backups newer than this, for example "36h" or "7d 12h"
    #[arg(long, env = "QUORATE_BACKUP_KEEP_WITHIN", value_name = "DURATION", default_value = "off", value_parser = parse_within)]
    // With the full path, clap leaves it to the parser to return `None`.
    pub keep_within: std::option::Option<SignedDuration>,
    /// Days to keep a backup that failed the cross-check with other members, for investigation
    #[arg(long, env = "QUORATE_BACKUP_KEEP_DISPUTED_DAYS", default_value_t = 30, value_name = "N")]
    #[arg(value_parser = clap::value_parser!(u32).range(..=quorate_input::DAYS_MAX))]
    pub keep_disputed_days: u32,
    /// How long to keep deltas (--delta-every). This is the window for point-in-time restore
    #[arg(long, env = "QUORATE_BACKUP_KEEP_DELTAS", value_name = "DURATION", default_value = "7d", value_parser = parse_with_unit)]
    pub keep_deltas: Option<SignedDuration>,
    /// Nothing that was stored until then is deleted.
    #[arg(skip)]
    pub keep_before: Option<Timestamp>,
}

fn parse_within(text: &str) -> Result<Option<SignedDuration>, DurationError> {
    if text.trim().eq_ignore_ascii_case("off") {
        return Ok(None);
    }
    parse_with_unit(text).map(Some)
}

impl RetentionPolicy {
    /// True if no keep rule is set, which usually means a forgotten flag.
    pub fn is_empty(&self) -> bool {
        self.counts() == [0; 5] && self.keep_within.is_none()
    }

    /// In the order of the flags.
    pub(crate) fn counts(&self) -> [u32; 5] {
        [self.keep_last, self.keep_hourly, self.keep_daily, self.keep_weekly, self.keep_monthly]
    }

    /// Whether each rule keeps at least as much as that of `other`. An empty policy prunes nothing.
    pub fn keeps_all_of(&self, other: &Self) -> bool {
        (self.is_empty() || !other.is_empty())
            && self.counts().iter().zip(other.counts()).all(|(own, theirs)| *own >= theirs)
            && self.keep_within >= other.keep_within
            && self.keep_deltas >= other.keep_deltas
            && self.keep_disputed_days >= other.keep_disputed_days
    }

    /// With the keep rules of one store's URL, if it has any.
    #[must_use]
    pub fn with_keep_rules_of(&self, store: Option<&Self>) -> Self {
        let Self { keep_disputed_days, keep_deltas, keep_before, .. } = *self;
        Self { keep_disputed_days, keep_deltas, keep_before, ..store.unwrap_or(self).clone() }
    }
}

/// The facts about a backup that retention needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetentionCandidate {
    pub id: String,
    /// Its timeline.
    pub cluster_id: String,
    /// A series is a cluster's timelines with no known rollback or wipe between them, and those of the clusters that it
    /// has retired. Its backups share each rule's slots.
    pub series: String,
    pub taken_at: Timestamp,
    /// False if other members contradicted the backup.
    pub is_valid_backup: bool,
    /// True for the cluster's valid backup with the highest revision, whatever its date.
    pub is_newest: bool,
}

/// Why a backup is kept or deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    /// One of the newest `keep_last`.
    Last,
    /// Newest of its hour.
    Hourly(String),
    /// Newest of its day.
    Daily(String),
    /// Newest of its ISO week.
    Weekly(String),
    /// Newest of its month.
    Monthly(String),
    /// Younger than `keep_within`.
    Within,
    /// The base of a chain of deltas.
    Recorded,
    /// Pinned by an operator.
    Pinned,
    /// One of the last backups before the cluster lost most of its keys.
    KeyLoss,
    /// The cluster's newest valid backup, which is never deleted.
    Newest,
    /// Taken under rules that the store does not record.
    BeforePolicy,
    /// Dated in the future.
    Future,
    /// Disputed, and kept as evidence.
    Evidence,
    /// No rule keeps it.
    Unwanted,
    /// Disputed, and older than `keep_disputed_days`.
    DisputedExpired,
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Last => f.write_str("within --keep-last"),
            Self::Hourly(hour) => write!(f, "hourly {hour}"),
            Self::Daily(day) => write!(f, "daily {day}"),
            Self::Weekly(week) => write!(f, "weekly {week}"),
            Self::Monthly(month) => write!(f, "monthly {month}"),
            Self::Within => f.write_str("newer than --keep-within"),
            Self::Recorded => f.write_str("base of retained deltas"),
            Self::Pinned => f.write_str("pinned"),
            Self::KeyLoss => f.write_str("pinned: taken before the cluster lost most of its keys"),
            Self::Newest => f.write_str("newest backup"),
            Self::BeforePolicy => {
                f.write_str("taken under unknown rules: kept until a keep rule is set")
            }
            Self::Future => f.write_str("dated in the future: check the clocks"),
            Self::Evidence => f.write_str("disputed: kept as evidence"),
            Self::Unwanted => f.write_str("no rule keeps it"),
            Self::DisputedExpired => f.write_str("disputed, evidence expired"),
        }
    }
}

/// Whether to keep one backup, and why.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Decision {
    pub id: String,
    /// Cluster id, hexadecimal.
    pub cluster_id: String,
    pub taken_at: Timestamp,
    /// False if the backup is to be deleted.
    pub keep: bool,
    /// Never empty.
    pub reasons: Vec<Reason>,
}

/// Decides on every backup, newest first within each series.
///
/// # Errors
/// The policy is empty, so it would delete everything but the newest backup.
pub fn plan_retention(
    policy: &RetentionPolicy,
    history: &[RetentionCandidate],
    now: Timestamp,
) -> Result<Vec<Decision>> {
    if policy.is_empty() {
        return Err(BackupError::refused(
            "no retention rule was given",
            "Specify at least one of --keep-last, --keep-hourly, --keep-daily, --keep-weekly, \
             --keep-monthly, --keep-within.",
        ));
    }
    let mut by_series: BTreeMap<&str, Vec<&RetentionCandidate>> = BTreeMap::new();
    for backup in history {
        by_series.entry(&backup.series).or_default().push(backup);
    }
    let mut decisions = Vec::with_capacity(history.len());
    for mut backups in by_series.into_values() {
        backups.sort_by(|a, b| (b.taken_at, &b.id).cmp(&(a.taken_at, &a.id)));
        decide_series(policy, &backups, now, &mut decisions);
    }
    Ok(decisions)
}

/// Decides on the backups of one series, given newest first.
fn decide_series(
    policy: &RetentionPolicy,
    backups: &[&RetentionCandidate],
    now: Timestamp,
    decisions: &mut Vec<Decision>,
) {
    let valid =
        backups.iter().filter(|backup| backup.is_valid_backup).map(|backup| backup.taken_at);
    let keep_from = policy.keep_within.map(|within| {
        let from = retention_reference(valid, now, within);
        from.checked_sub(within).unwrap_or(Timestamp::MIN)
    });
    let mut slots = Slots::new(policy, keep_from);
    let mut is_first_valid = true;
    for backup in backups {
        let mut reasons = Vec::new();
        if backup.taken_at > now {
            reasons.push(Reason::Future);
        } else if backup.is_valid_backup {
            slots.claim(backup.taken_at, &mut reasons);
            if (is_first_valid || backup.is_newest) && reasons.is_empty() {
                reasons.push(Reason::Newest);
            }
            is_first_valid = false;
        } else if is_older(backup.taken_at, now, policy.keep_disputed_days) {
            reasons.push(Reason::DisputedExpired);
        } else {
            reasons.push(Reason::Evidence);
        }
        if reasons.is_empty() {
            reasons.push(Reason::Unwanted);
        }
        let mut keep = !matches!(reasons[..], [Reason::Unwanted | Reason::DisputedExpired]);
        if !keep && Some(backup.taken_at) <= policy.keep_before {
            keep = true;
            reasons = vec![Reason::BeforePolicy];
        }
        let RetentionCandidate { id, cluster_id, taken_at, .. } = (*backup).clone();
        decisions.push(Decision { id, cluster_id, taken_at, keep, reasons });
    }
}

fn is_older(taken_at: Timestamp, now: Timestamp, days: u32) -> bool {
    now.duration_since(taken_at) > SignedDuration::from_hours(i64::from(days) * 24)
}

/// A long gap between backups may be a clock jump. Once this many backups follow the gap, it is accepted as real.
const BACKUPS_TO_ACCEPT_GAP: usize = 3;

/// The time from which backup ages are measured, which is normally `now`. `taken` must be sorted newest first.
///
/// A recent gap that is longer than `age` may be a forward clock jump. In that case ages are measured from the
/// last backup before the gap, so that the jump cannot make recent backups look expired.
pub fn retention_reference(
    taken: impl IntoIterator<Item = Timestamp>,
    now: Timestamp,
    age: SignedDuration,
) -> Timestamp {
    let mut later = now;
    for at in taken.into_iter().filter(|at| *at <= now).take(BACKUPS_TO_ACCEPT_GAP) {
        if later.duration_since(at) > age {
            return at;
        }
        later = at;
    }
    now
}

/// How many more backups each keep rule can retain. Backups claim these slots newest first.
struct Slots {
    /// The cutoff of `--keep-within`.
    keep_from: Option<Timestamp>,
    keep_last_left: u32,
    calendar: [CalendarRule; 4],
}

/// A rule that keeps the newest backup of each of the last n periods.
struct CalendarRule {
    /// How many more periods it can keep.
    left: u32,
    last_period: Option<String>,
    format: &'static str,
    reason: fn(String) -> Reason,
}

impl Slots {
    fn new(policy: &RetentionPolicy, keep_from: Option<Timestamp>) -> Self {
        let rule = |left, format, reason| CalendarRule { left, last_period: None, format, reason };
        let calendar = [
            rule(policy.keep_hourly, "%Y-%m-%dT%H", Reason::Hourly as fn(String) -> Reason),
            rule(policy.keep_daily, "%Y-%m-%d", Reason::Daily),
            rule(policy.keep_weekly, "%G-W%V", Reason::Weekly),
            rule(policy.keep_monthly, "%Y-%m", Reason::Monthly),
        ];
        Self { keep_from, keep_last_left: policy.keep_last, calendar }
    }

    /// Offers the next older backup to every rule, and records the rules that keep it.
    fn claim(&mut self, taken_at: Timestamp, reasons: &mut Vec<Reason>) {
        if self.keep_last_left > 0 {
            self.keep_last_left -= 1;
            reasons.push(Reason::Last);
        }
        let civil = taken_at.to_zoned(TimeZone::UTC);
        for rule in &mut self.calendar {
            let period = civil.strftime(rule.format).to_string();
            if rule.left == 0 || rule.last_period.as_ref() == Some(&period) {
                continue;
            }
            rule.left -= 1;
            rule.last_period = Some(period.clone());
            reasons.push((rule.reason)(period));
        }
        if self.keep_from.is_some_and(|from| taken_at >= from) {
            reasons.push(Reason::Within);
        }
    }
}

#[cfg(test)]
#[path = "retention_tests.rs"]
mod tests;
