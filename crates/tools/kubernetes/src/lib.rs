//! Decodes, decrypts and exports the objects that a Kubernetes API server stores in etcd.
//!
//! - [`EncryptionConfig`] turns a stored value into plaintext.
//! - [`Object`] decodes that from protobuf, JSON or CBOR, and prints it as kubectl does.
//! - [`is_secret`] and [`Object::mask`] keep Secrets off the screen.
//! - [`export`] turns objects into manifests that `kubectl apply` accepts.

#![deny(clippy::print_stdout, clippy::print_stderr)]

mod cbor;
mod definition;
mod encryption;
pub mod export;
pub mod limits;
mod object;
mod protobuf;
mod resource;
mod schema;
mod secret;
mod yaml;

pub use encryption::{ConfigError, Encrypted, EncryptionConfig, Undecrypted};
pub use object::{Kind, Object, kind_of};
pub use resource::Resource;
pub use secret::{SECRETS_PREFIX, is_secret};
