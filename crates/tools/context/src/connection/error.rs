//! Why a command has no cluster to connect to.

use std::path::PathBuf;

use quorate_advice::Hint;

use super::profile::ProfileError;
use super::target::TargetError;
use crate::error::Error;

pub(super) type Result<T> = std::result::Result<T, ConnectionError>;

#[derive(Debug, thiserror::Error)]
pub enum ConnectionError {
    #[error("no password was given for --user {0}")]
    NoPassword(String),
    #[error("cannot use the password file {}: {reason}", path.display())]
    PasswordFile { path: PathBuf, reason: String },
    #[error("other users of this host can see a secret on the command line")]
    SecretInArguments,
    #[error("--local cannot be combined with --endpoints, --discovery-srv or --profile")]
    LocalWithEndpoints,
    #[error(transparent)]
    Profile(#[from] ProfileError),
    /// The text is etcdctl's.
    #[error("{0}")]
    Discovery(String),
    #[error(transparent)]
    Target(Box<TargetError>),
    #[error("{one} and {other} are different clusters")]
    TwoClusters { one: String, other: String },
    #[error("{named} and {saved} are different clusters, and this host backs up only one")]
    MovesService { named: String, saved: String },
    /// It may not be the cluster that the service's store belongs to.
    #[error("{endpoints} does not respond: {cause}")]
    Unidentified { endpoints: String, cause: String },
    #[error("{named} is not the cluster of this host, and this command works only on that")]
    NotThisHost { named: String },
}

impl From<TargetError> for ConnectionError {
    fn from(error: TargetError) -> Self {
        Self::Target(Box::new(error))
    }
}

impl ConnectionError {
    pub fn hint(&self) -> Option<Hint> {
        Some(match self {
            Self::NoPassword(_) | Self::SecretInArguments => {
                "pass only the name to --user, and use --password-file or ETCDCTL_PASSWORD".into()
            }
            Self::PasswordFile { .. } => "put the password alone on its first line".into(),
            Self::LocalWithEndpoints | Self::Profile(_) | Self::Discovery(_) => return None,
            Self::Target(error) => error.hint(),
            Self::TwoClusters { .. } => {
                "name one with --endpoints, or this host's member with --local".into()
            }
            Self::MovesService { .. } => {
                "run setup on another host. To end the present backups instead, pass --endpoints and --store".into()
            }
            Self::Unidentified { .. } => "check the endpoints and the TLS files".into(),
            Self::NotThisHost { .. } => {
                "run it on a host of that cluster. For this host's cluster, pass --local".into()
            }
        })
    }

    /// For a command whose exit code for this is `code`.
    pub fn into_error(self, code: u8) -> Error {
        Error { code, hint: self.hint(), message: self.to_string() }
    }

    /// Whether the settings are valid, but going on could use the wrong cluster.
    pub fn is_refusal(&self) -> bool {
        match self {
            Self::Target(error) => {
                matches!(**error, TargetError::Untrusted { .. } | TargetError::PortTaken { .. })
            }
            Self::TwoClusters { .. } | Self::MovesService { .. } | Self::NotThisHost { .. } => true,
            _ => false,
        }
    }
}
