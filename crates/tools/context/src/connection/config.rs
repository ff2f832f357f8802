//! Turns merged connection settings into the client's configuration.

use std::path::{Path, PathBuf};

use quorate_client::{Config, Credentials, Tls};
use quorate_input::{secret_in_file, split_login};

use super::error::ConnectionError;
use super::flags::{ConnectionFlags, EtcdctlFlags, Secret};

impl ConnectionFlags {
    /// The files with keys, certificates and the password.
    pub fn files(&self) -> Vec<PathBuf> {
        let EtcdctlFlags { cacert, cert, key, .. } = &self.etcdctl;
        [cacert, cert, key, &self.own.password_file].into_iter().flatten().cloned().collect()
    }

    /// The client's configuration for these endpoints. Reads the password file on every call.
    pub fn config(&self, endpoints: Vec<String>) -> Result<Config, ConnectionError> {
        let flags = &self.etcdctl;
        let default = Config::default();
        let limit = |bytes: Option<i64>| usize::try_from(bytes?).ok().filter(|bytes| *bytes > 0);
        Ok(Config {
            dial_timeout: flags.dial_timeout.unwrap_or(default.dial_timeout),
            request_timeout: flags.command_timeout.or(default.request_timeout),
            keepalive_time: flags.keepalive_time.unwrap_or(default.keepalive_time),
            keepalive_timeout: flags.keepalive_timeout.unwrap_or(default.keepalive_timeout),
            send_limit_bytes: limit(flags.max_request_bytes).unwrap_or(default.send_limit_bytes),
            receive_limit_bytes: limit(flags.max_recv_bytes).unwrap_or(default.receive_limit_bytes),
            tls: self.tls(&endpoints),
            credentials: self.credentials()?,
            patience: default.patience,
            endpoints,
        })
    }

    /// An endpoint without a scheme uses TLS if and only if this is `Some`. As in etcdctl, skipping verification alone
    /// does not turn it on, and rejecting insecure SRV records does.
    fn tls(&self, endpoints: &[String]) -> Option<Tls> {
        let flags = &self.etcdctl;
        let skip_verify = flags.insecure_skip_tls_verify == Some(true);
        let is_https = endpoints.iter().any(|url| url.starts_with("https:"));
        let uses_tls = flags.cacert.is_some()
            || flags.cert.is_some()
            || flags.insecure_transport == Some(false)
            || (flags.insecure_discovery == Some(false) && self.discovery_domain().is_some())
            || (skip_verify && is_https);
        uses_tls.then(|| Tls {
            ca: flags.cacert.clone(),
            cert: flags.cert.clone(),
            key: flags.key.clone(),
            server_name: None,
            skip_verify,
        })
    }

    pub fn credentials(&self) -> Result<Option<Credentials>, ConnectionError> {
        let text = |secret: &Option<Secret>| secret.clone().map(|it| it.0).unwrap_or_default();
        let token = text(&self.etcdctl.auth_jwt_token);
        if !token.is_empty() {
            return Ok(Some(Credentials::Token(token)));
        }
        let login = text(&self.etcdctl.user);
        if login.is_empty() {
            return Ok(None);
        }
        let separate = match &self.own.password_file {
            Some(path) => read_password(path)?,
            None => text(&self.etcdctl.password),
        };
        let (user, password) = split_login(&login, &separate);
        let user = user.to_owned();
        match password {
            None => Err(ConnectionError::NoPassword(user)),
            // With an empty password, etcd's client sends anonymous requests.
            Some("") => Ok(None),
            Some(password) => Ok(Some(Credentials::Password { user, password: password.into() })),
        }
    }
}

fn read_password(path: &Path) -> Result<String, ConnectionError> {
    let unusable = |reason: String| ConnectionError::PasswordFile { path: path.to_owned(), reason };
    let bytes = std::fs::read(path).map_err(|error| unusable(error.to_string()))?;
    let line = secret_in_file(&bytes).map_err(|error| unusable(error.to_string()))?;
    if quorate_input::bare_secret(&line).trim().is_empty() {
        return Err(unusable("its first line is empty".to_owned()));
    }
    Ok(line)
}
