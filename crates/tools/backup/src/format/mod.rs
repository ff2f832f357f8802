//! The storage format: object names, manifests, deltas, compression and encryption. Nothing here accesses a store.

pub mod backup_id;
pub mod checkpoint;
pub mod delta;
pub mod encryption;
pub mod fingerprint;
pub mod import_facts;
pub mod included_facts;
pub mod installation_facts;
pub mod lease;
pub mod manifest;
pub mod member_files;
pub mod origin;
pub mod packing;
pub mod pin;
pub mod timeline_name;
