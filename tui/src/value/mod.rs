//! Renders a stored value as text, indented JSON, a Kubernetes object or hex, and diffs two values.

mod diff;
mod hex;
mod json;
mod kubernetes;
mod protobuf;
mod secret;
mod view;

pub use diff::{Change, difference};
pub use kubernetes::{Kind, kind_of};
pub use secret::is_secret;
pub use view::{View, views};
