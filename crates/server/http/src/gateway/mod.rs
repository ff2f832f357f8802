//! The JSON gateway: etcd's gRPC methods as `POST /v3/…` with JSON bodies, by grpc-gateway v2.29's rules.
//!
//! The gateway is driven by the message descriptors and a table of routes. Each request goes in-process through the same router
//! as a gRPC request, so all access checks happen there.

mod bodies;
mod call;
mod counted_io;
mod decode;
mod encode;
mod frames;
mod json_error;
mod json_token;
mod json_values;
mod metadata;
mod routes;
mod schema;
mod serve;
#[cfg(test)]
mod tests;
mod websocket;

pub use schema::SchemaError;
pub use serve::{Calls, Gateway};
