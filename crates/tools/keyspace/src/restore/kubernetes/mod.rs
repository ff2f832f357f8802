//! What a restore must know about Kubernetes, because its writes bypass the API server.

pub(super) mod addresses;
pub(super) mod collector;
mod registry;

pub(super) use registry::{Item, Registry, Writes, decode, root_in_use};
