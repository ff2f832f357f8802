//! What clients may call: a file per RPC family, and the pages over HTTP. Their connections are `quorate_http`'s.
//!
//! Each handler is four steps: check, call, map the error, fill the header. Nothing here changes state except by
//! proposing.

mod http_access;
mod auth;
mod auth_caller;
mod password_pool;
mod validation;
mod cluster;
mod concurrency;
mod context;
mod election;
mod forward;
mod health;
mod jwt;
#[cfg(test)]
mod jwt_tests;
mod kv;
mod lease;
mod lease_ids;
mod lock;
mod maintenance;
#[cfg(test)]
#[path = "../../../crates/state/src/clock/manual.rs"]
mod manual_clock;
mod http_endpoints;
mod password;
mod range_stream;
mod reads;
mod request_summary;
mod router;
mod metrics_endpoint;
mod services;
mod slow_log;
mod snapshot;
mod status;
mod unary_fast_path;
mod v2;
mod debug_vars;
mod watch;
mod watch_codec;
mod watch_auth;

pub use auth_caller::{LoginOptions, TokenKind};
pub use password_pool::Passwords;
pub use cluster::{is_in_sync, promote_learner};
pub use context::{Context, HttpOptions, Limits, SharedContext};
pub use forward::Forwarded;
pub use jwt::{Jwt, JwtError, JwtOptions};
pub use lease_ids::LeaseIds;
pub use password::{COST_DEFAULT, COST_MAX, COST_MIN};
pub use request_summary::Summarize;
pub use router::Router;
pub use slow_log::SlowApply;
