//! What a restore must know about Kubernetes, because its writes bypass the API server.

pub(super) mod addresses;
pub(super) mod collector;
pub(super) mod encryption;
pub(super) mod leader;
pub(super) mod namespaces;
mod owners;
mod registry;
pub(super) mod volumes;

pub(super) use registry::{Item, Registry, Writes, root_in_use};
