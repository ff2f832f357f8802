//! Parses and validates flags, environment variables and the config file. Opens no other file; `node` acts on the result.

mod auth_token;
mod deprecated;
mod discovery;
mod duration;
mod file;
mod flags;
mod gates;
mod log;
mod normalize;
mod parse;
mod reader;
mod restore;
mod safeguards;
mod security;
mod validation;
mod yaml;

pub use auth_token::{AuthToken, parse_auth_token};
pub use discovery::{Discovery, DiscoveryService};
pub use duration::parse_duration;
pub use flags::{FLAGS, Flag, Kind, Support};
pub use gates::FeatureGates;
pub use log::{LogConfig, LogOutput, Rotation};
use normalize::normalize;
pub use parse::{Invocation, Source, Values, parse};
pub use quorate_etcd_files::datadir::{ListenUrl, UrlError, parse_url_list};
pub use restore::RestoreArgs;
pub use safeguards::Safeguards;
pub use security::{ListenerSecurity, Security, TlsVersion};
pub use validation::{Config, ConfigError};
