//! When to take a backup and which to keep: pure functions of (policy, history, now). No clock, no store, no I/O.

mod duration;
pub mod quota;
mod retention;
mod schedule;

pub use duration::{
    SECONDS_MAX, is_off, parse_at_least, parse_delta_interval, parse_duration, parse_seconds,
    parse_with_unit,
};
pub use retention::{
    Decision, Reason, RetentionCandidate, RetentionPolicy, plan_retention, retention_reference,
};
pub use schedule::{Due, Jitter, Schedule, next_due};
