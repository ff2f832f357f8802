//! The five output formats, one module each. All of them match on [`Output`].
//!
//! As in etcdctl, a format that does not support a result fails with `… not supported as output
//! format` after the request has already been executed.

mod fields;
mod format;
mod json;
pub mod json_object;
mod output;
mod printer;
mod protobuf;
mod simple;
mod table;
pub mod usage;

pub use format::Format;
pub use output::{EndpointHash, EndpointHealth, EndpointStatus, Output};
pub use printer::Printer;
pub use simple::interval;
