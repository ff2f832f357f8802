//! A stored value as people read it: text, indented JSON, a Kubernetes object, hex; and the difference of two. Bytes in,
//! lines out.

mod diff;
mod hex;
mod json;
mod kubernetes;
mod protobuf;
mod view;

pub use diff::{Change, difference};
pub use kubernetes::{Kind, kind_of};
pub use view::{View, views};
