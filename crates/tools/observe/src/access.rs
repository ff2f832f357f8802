//! Connection settings expressed as `etcdctl` flags, which start every command that a plan prints.

use std::path::Path;

use quorate_advice::{Flag, Place};
use quorate_client::{Config, Credentials};
use quorate_net::MemberUrl;

use super::Access;

impl Access {
    /// The password is never included: `etcdctl` prompts for it.
    pub fn of(config: &Config, place: &Place) -> Self {
        let mut flags = Vec::new();
        if let Some(tls) = &config.tls {
            let mut file = |flag: Flag, path: Option<&Path>| {
                flags.extend(path.map(|path| format!("{flag}={}", path.display())));
            };
            file(Flag::Cacert, tls.ca.as_deref());
            file(Flag::Cert, tls.cert.as_deref());
            file(Flag::Key, tls.key.as_deref());
            if tls.skip_verify {
                flags.push(Flag::InsecureSkipTlsVerify.to_string());
            }
        }
        if let Some(Credentials::Password { user, .. }) = &config.credentials {
            flags.push(format!("{}={user}", Flag::User));
        }
        let endpoints = config.endpoints.iter().map(|endpoint| without_user(endpoint)).collect();
        let variables = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
        let is_read_by_ctl =
            |name: &String| name.starts_with("ETCDCTL_") || name.starts_with("QUORATECTL_");
        let variables = variables.filter(is_read_by_ctl).collect();
        Self { endpoints, flags, variables, place: place.clone() }
    }

    /// Whether requests authenticate with a password.
    pub fn has_user(&self) -> bool {
        let prefix = format!("{}=", Flag::User);
        self.flags.iter().any(|flag| flag.starts_with(&prefix))
    }
}

/// Strips any `user:password@` from an endpoint.
pub fn without_user(endpoint: &str) -> String {
    let MemberUrl { scheme, address, path, .. } = MemberUrl::new(endpoint);
    let scheme = scheme.map(|scheme| format!("{scheme}://")).unwrap_or_default();
    format!("{scheme}{address}{path}")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Neither the configured password nor one inside an endpoint is exposed.
    #[test]
    fn passwords_are_omitted() {
        let credentials = Credentials::Password { user: "root".into(), password: "secret".into() };
        let config = Config {
            credentials: Some(credentials),
            ..Config::new(["http://eve:secret@10.0.0.1:2379", "10.0.0.2:2379"])
        };
        let access = Access::of(&config, &Place::default());
        assert_eq!(access.endpoints, ["http://10.0.0.1:2379", "10.0.0.2:2379"]);
        assert_eq!(access.flags, ["--user=root"]);
    }
}
