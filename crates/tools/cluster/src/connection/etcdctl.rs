//! The TLS files and the login that the chart gives its pods, as etcdctl's variables.

use std::path::PathBuf;

use quorate_client::{Credentials, Tls};
use quorate_input::{environment, secret_in_variable, split_login, tidy};

/// The value of `ETCDCTL_<NAME>` without stray quotes and whitespace, or `None` if it is unset or empty.
fn etcdctl_variable(name: &str) -> Option<String> {
    let value = environment::var(&format!("ETCDCTL_{name}"))?;
    Some(tidy(&value).value.to_owned()).filter(|value| !value.is_empty())
}

#[derive(Clone, Debug, Default)]
pub struct EtcdctlVariables {
    pub tls: Option<Tls>,
    pub credentials: Option<Credentials>,
}

impl EtcdctlVariables {
    pub fn from_env() -> Self {
        let [ca, cert, key] =
            ["CACERT", "CERT", "KEY"].map(|name| etcdctl_variable(name).map(PathBuf::from));
        Self {
            tls: (ca.is_some() || cert.is_some()).then(|| Tls { ca, cert, key, ..Tls::default() }),
            credentials: credentials(),
        }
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
