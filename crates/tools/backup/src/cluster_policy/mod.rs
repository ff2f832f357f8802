//! The cluster's policy: what is backed up when, how it is protected, and for how long it is kept. The store holds it, so that
//! it outlives every host. ADR 23 gives the reasons.

mod guard;
mod merge;
#[cfg(test)]
mod merge_tests;
mod policy;
mod settings;
mod stored;

pub use guard::admit;
pub use merge::Source;
pub use policy::{Encryption, Origin, Policy};
pub use settings::{KEEP_RULES, PolicySettings, Rules, SETTINGS};
