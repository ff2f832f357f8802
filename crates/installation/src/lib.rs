//! Detects how etcd or Quorate is installed on a host: where it listens, where its data is, and what starts it.
//!
//! Detection only reads. It works while the member is stopped, unless a running process is the only evidence.

mod installation;

pub use installation::{
    ClientTls, Control, Installation, Kind, Mount, Owner, Product, Server, Setting, SettingSource,
};
