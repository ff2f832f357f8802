//! Parses endpoints in the forms that etcdctl accepts
//! (`etcd:client/v3/internal/endpoint/endpoint.go`).
//!
//! An endpoint without a scheme uses TLS if and only if TLS is configured.

use crate::config::Config;
use crate::error::{ClientError, Result};
use std::path::PathBuf;

/// A member's client address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// As the user wrote it; used in messages.
    pub text: String,
    pub(crate) target: Target,
    /// Whether to use TLS.
    pub(crate) secure: bool,
}

/// Turns `http://user:password@host:2379` into `http://host:2379`.
fn without_credentials(text: &str) -> String {
    let (scheme, rest) = text.split_at(text.find("://").map_or(0, |at| at + "://".len()));
    let is_path = scheme.to_ascii_lowercase().starts_with("unix") || text.starts_with("unix");
    match rest.split(['/', '?']).next().and_then(|host| host.rfind('@')) {
        Some(at) if !is_path => format!("{scheme}{}", &rest[at + 1..]),
        _ => text.to_owned(),
    }
}

/// An unresolved socket address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// `host:port`, the host without brackets.
    Tcp { host: String, port: u16 },
    /// A unix socket.
    Unix(PathBuf),
}

impl Endpoint {
    /// The host and port that this process must look up before it can connect.
    pub(crate) fn name_to_resolve(&self) -> Option<(&str, u16)> {
        match &self.target {
            Target::Tcp { host, port } if !crate::relay::is_in_use() => Some((host, *port)),
            _ => None,
        }
    }

    /// Parses an endpoint. If it has no scheme, `config` determines whether it uses TLS.
    pub fn parse(text: &str, config: &Config) -> Result<Endpoint> {
        // A pasted URL may contain credentials. etcd's clients ignore them, and they must never
        // appear in messages.
        let text = without_credentials(quorate_input::tidy(text).value);
        let text = text.as_str();
        let bad = |why: &str| ClientError::Config(format!("invalid endpoint {text:?}: {why}"));
        let (scheme, rest) = match text.split_once("://") {
            Some((scheme, rest)) => (scheme.to_ascii_lowercase(), rest),
            None => match text.split_once(':') {
                Some((scheme @ ("unix" | "unixs"), rest)) => (scheme.to_owned(), rest),
                _ => (String::new(), text),
            },
        };
        if rest.split_whitespace().nth(1).is_some() && !scheme.starts_with("unix") {
            return Err(bad("separate multiple endpoints with commas"));
        }
        let secure = match scheme.as_str() {
            "https" | "unixs" => true,
            "http" | "unix" => false,
            "" => config.tls.is_some(),
            _ => return Err(bad("the scheme must be http, https, unix or unixs")),
        };
        if scheme.starts_with("unix") {
            if rest.is_empty() {
                return Err(bad("missing socket path"));
            }
            let target = Target::Unix(PathBuf::from(rest));
            return Ok(Endpoint { text: text.to_owned(), target, secure });
        }
        let host_port = rest.split(['/', '?', '#']).next().unwrap_or_default();
        let (host, port) = match host_port.rsplit_once(':') {
            Some((host, port)) if !host.contains(':') || host.starts_with('[') => {
                (host, port.parse().map_err(|_| bad("the port must be a number up to 65535"))?)
            }
            _ if scheme == "https" => (host_port, 443),
            _ if scheme == "http" => (host_port, 80),
            _ => return Err(bad("missing port")),
        };
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let host = if host.is_empty() { "localhost" } else { host };
        // A URL escapes the `%` before an IPv6 zone.
        let host = if scheme.is_empty() { host.to_owned() } else { host.replace("%25", "%") };
        let target = Target::Tcp { host, port };
        Ok(Endpoint { text: text.to_owned(), target, secure })
    }

    /// The HTTP authority, `host:port`. Like etcd's clients, a Unix socket uses its file name
    /// (`localhost:2379` for `unix://localhost:2379`), or `localhost` if that is not valid.
    pub(crate) fn authority(&self) -> String {
        match &self.target {
            Target::Tcp { host, port } if host.contains(':') => format!("[{host}]:{port}"),
            Target::Tcp { host, port } => format!("{host}:{port}"),
            Target::Unix(path) => {
                let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
                let is_valid = name.parse::<http::uri::Authority>().is_ok();
                if is_valid { name.to_owned() } else { "localhost".to_owned() }
            }
        }
    }

    /// `http` or `https`.
    pub(crate) fn scheme(&self) -> &'static str {
        if self.secure { "https" } else { "http" }
    }

    /// The default name for verifying the server certificate.
    pub(crate) fn host(&self) -> &str {
        match &self.target {
            Target::Tcp { host, .. } => host,
            Target::Unix(_) => "localhost",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Tls;

    fn parse(text: &str) -> Result<Endpoint> {
        Endpoint::parse(text, &Config::default())
    }

    #[test]
    fn accepts_all_etcdctl_forms() {
        assert_eq!(parse("127.0.0.1:2379").unwrap().authority(), "127.0.0.1:2379");
        assert_eq!(parse("http://h:1/path").unwrap().authority(), "h:1");
        assert!(parse("https://h").unwrap().secure);
        assert_eq!(parse("https://[::1]:5").unwrap().authority(), "[::1]:5");
        assert_eq!(
            parse("unix:///run/q.sock").unwrap().target,
            Target::Unix(PathBuf::from("/run/q.sock"))
        );
        assert_eq!(parse("unix:q.sock").unwrap().target, Target::Unix(PathBuf::from("q.sock")));
        assert_eq!(parse("unix://localhost:m0").unwrap().authority(), "localhost:m0");
        assert_eq!(parse("unix://localhost:23790").unwrap().authority(), "localhost:23790");
        assert_eq!(parse("unix:///run/q.sock").unwrap().authority(), "q.sock");
        assert_eq!(parse("unix:a b").unwrap().authority(), "localhost");
    }

    /// Stray quotes and whitespace are ignored, and credentials are never shown.
    #[test]
    fn cleans_up_pasted_endpoints() {
        for text in ["h:1\r", " h:1", "\"h:1\"", "'h:1'", "me:secret@h:1"] {
            assert_eq!(parse(text).unwrap().text, "h:1", "{text:?}");
        }
        let endpoint = parse("HTTPS://me:se@cret@h:2379/").unwrap();
        assert_eq!((endpoint.authority().as_str(), endpoint.secure), ("h:2379", true));
        assert!(!endpoint.text.contains("cret"));
        assert!(!parse("http://me:secret@h:x").unwrap_err().message().contains("secret"));
        assert_eq!(parse("unix:///run/a@b").unwrap().target, Target::Unix("/run/a@b".into()));
    }

    /// Without a scheme TLS follows the configuration; `http://` never uses it.
    #[test]
    fn scheme_decides_tls() {
        let config = Config { tls: Some(Tls::default()), ..Config::default() };
        assert!(Endpoint::parse("h:1", &config).unwrap().secure);
        assert!(!Endpoint::parse("http://h:1", &config).unwrap().secure);
    }

    /// The error names the invalid endpoint.
    #[test]
    fn invalid_endpoints_are_rejected() {
        for text in ["ftp://h:1", "h:99999", "h", "unix://"] {
            assert!(parse(text).unwrap_err().message().contains(text), "{text}");
        }
    }
}
