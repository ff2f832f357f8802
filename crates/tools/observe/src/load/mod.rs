//! The load on a member: its request rates, traffic and backlogs, and on Quorate the clients that cause them.
//!
//! ```text
//! /metrics ──► LoadCounters ──► LoadWindow ──► MemberLoad
//! /quorate/load ──► Top ──┘ (recorded)  (last 10 s)    (plain data)
//! ```

mod counters;
mod own;
mod rates;
#[cfg(any(test, feature = "samples"))]
pub(super) mod sample;
#[cfg(test)]
mod tests;
mod top;
mod window;

pub use rates::{LeaseLoad, MemberLoad, MethodLoad, PeerRoundTrip};
pub use top::{SlowRequest, SlowWatcher, Source, Top, Usage};

pub use own::own_request;

pub(super) use counters::LoadCounters;
pub(super) use own::CountsBefore;
pub(super) use rates::not_recorded;
pub(super) use window::LoadWindow;
