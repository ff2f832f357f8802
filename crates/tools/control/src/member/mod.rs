//! Describes a member as it was found. Nothing here changes it.

mod container_spec;
mod lock;
mod routes;
mod setup;

pub use container_spec::ContainerSpec;
pub use lock::is_in_use;
pub use setup::MemberSetup;
