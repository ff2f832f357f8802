//! A member's identity, accounts and certificates, and its `target` in the new cluster. Nothing here changes it.

mod accounts;
pub mod certificates;
mod identity;
mod target;

pub use accounts::Administrators;
pub use identity::identify;
pub use target::MemberTarget;
