//! The v2 commands, one module per command or command group.

pub mod auth;
pub mod backup;
pub mod cluster_health;
pub mod directory;
pub mod exec_watch;
pub mod get;
pub mod ls;
pub mod member;
pub mod remove;
pub mod role;
pub mod set;
pub mod user;
pub mod watch;
