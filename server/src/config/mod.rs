//! What the operator asked for: flags, environment, checks. Opens nothing but the configuration file; the node acts on
//! the result.

mod auth_token;
mod validation;
mod safeguards;
mod discovery;
mod duration;
mod file;
mod flags;
mod gates;
mod log;
mod deprecated;
mod parse;
mod reader;
mod restore;
mod security;
mod normalize;
mod urls;
mod yaml;

pub use auth_token::{AuthToken, parse_auth_token};
pub use validation::{Config, ConfigError};
pub use safeguards::Defence;
pub use discovery::{Discovery, DiscoveryService};
pub use duration::parse_duration;
pub use flags::{FLAGS, Flag, Kind, Support};
pub use gates::FeatureGates;
pub use log::{LogConfig, LogOutput, Rotation};
pub use parse::{Invocation, Source, Values, parse};
pub use restore::RestoreArgs;
pub use security::{ListenerSecurity, Security, TlsVersion};
use normalize::settle;
pub use urls::{ListenUrl, UrlError, parse_url_list};
