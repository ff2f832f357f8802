//! etcdctl's connection variables, for a tool whose own settings have other names.

use std::path::PathBuf;

use quorate_client::{Config, Credentials, Tls};
use quorate_input::{environment, secret_in_variable, split_list, split_login, tidy};

/// The value of `ETCDCTL_<NAME>` without stray quotes and whitespace, or `None` if it is unset or empty.
pub fn etcdctl_variable(name: &str) -> Option<String> {
    let value = environment::var(&format!("ETCDCTL_{name}"))?;
    Some(tidy(&value).value.to_owned()).filter(|value| !value.is_empty())
}

#[derive(Clone, Debug, Default)]
pub struct EtcdctlVariables {
    pub endpoints: Vec<String>,
    pub tls: Option<Tls>,
    pub credentials: Option<Credentials>,
}

impl EtcdctlVariables {
    pub fn from_env() -> Self {
        let [ca, cert, key] =
            ["CACERT", "CERT", "KEY"].map(|name| etcdctl_variable(name).map(PathBuf::from));
        let endpoints = etcdctl_variable("ENDPOINTS").unwrap_or_default();
        Self {
            endpoints: split_list(&endpoints).map(str::to_owned).collect(),
            tls: (ca.is_some() || cert.is_some()).then(|| Tls { ca, cert, key, ..Tls::default() }),
            credentials: credentials(),
        }
    }

    /// Adds the TLS files and the credentials that `config` lacks.
    ///
    /// TLS files would switch an endpoint without a scheme to TLS, so they are added only for `https` endpoints and for
    /// those from `ETCDCTL_ENDPOINTS`.
    pub fn complete(&self, config: Config) -> Config {
        let mut config = self.with_login(config);
        let is_https = |url: &String| url.starts_with("https://") || url.starts_with("unixs:");
        if config.endpoints == self.endpoints || config.endpoints.iter().any(is_https) {
            config.tls = config.tls.or_else(|| self.tls.clone());
        }
        config
    }

    /// Adds the user and password, unless `config` has a user or a client certificate. A user would override the
    /// certificate's identity.
    pub(crate) fn with_login(&self, mut config: Config) -> Config {
        if config.tls.as_ref().is_none_or(|tls| tls.cert.is_none()) {
            config.credentials = config.credentials.or_else(|| self.credentials.clone());
        }
        config
    }
}

/// `ETCDCTL_USER` with `ETCDCTL_PASSWORD`, or in the form `name:password`. Spaces and quotes may be part of a password.
fn credentials() -> Option<Credentials> {
    let [user, password] =
        ["ETCDCTL_USER", "ETCDCTL_PASSWORD"].map(|name| environment::var(name).unwrap_or_default());
    let user = Some(secret_in_variable(&user)).filter(|user| !user.is_empty())?;
    let (user, password) = split_login(user, secret_in_variable(&password));
    Some(Credentials::Password { user: user.to_owned(), password: password?.to_owned() })
}
