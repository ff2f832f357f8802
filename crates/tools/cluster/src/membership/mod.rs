//! Adds, promotes and removes members, and checks their state. The guarded plans and recovery send the same requests.
//!
//! The plans' runner calls `requests` and `promotion` after its own checks, and stops when a response is lost.
//! [`Membership`] is for unattended callers: each call first looks at the cluster, so it is safe to repeat.

mod promotion;
mod reconcile;
mod requests;

pub(crate) use promotion::promote;
pub use quorate_observe::is_majority;
pub use reconcile::{Attempt, Membership, MembershipError};
pub(crate) use requests::{add, is_transient, remove};
