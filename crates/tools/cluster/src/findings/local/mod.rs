//! Rule about this host: what its examination means for the cluster, and which steps follow.

mod down;
mod fix;
mod peers;
mod rule;
mod running;
#[cfg(test)]
mod tests;

pub(super) use rule::local_members;
