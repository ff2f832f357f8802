//! Renders a stored value as text, indented JSON, a Kubernetes object or hex, and diffs two values.

mod hex;
mod json;
mod kubernetes;
mod protobuf;
mod secret;
mod view;

pub use kubernetes::{Kind, kind_of};
pub use quorate_keyspace::diff::{Change, difference};
pub use secret::is_secret;
pub use view::{View, views};
