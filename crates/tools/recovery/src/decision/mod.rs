//! Turns a survey and the operator's answers into what to do next. Nothing here reads a host or the store.
//!
//! | The survey finds | The recommended action |
//! |---|---|
//! | a host that is up, and does not serve in the current cluster | examine it over ssh |
//! | stopped members that would complete a quorum, with all the known data | start them |
//! | a quorum, and hosts without usable data of it | rejoin them |
//! | two clusters with a quorum | rejoin the hosts of the obsolete one |
//! | a quorum that is behind a host or the store, or has lost its keys since a backup | stop it, and recover the better data |
//! | no quorum | recover the best data |

mod decide;
mod survivors;
#[cfg(test)]
mod tests;

pub use decide::{Answers, Better, Decision, decide, drop_unrelated};
pub use survivors::{Sorted, is_raised, sort};
