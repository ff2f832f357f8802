//! Parses v2 endpoints and builds request URLs.

use url::Url;
use url::form_urlencoded::byte_serialize;

#[derive(Clone, Debug, PartialEq)]
pub struct Endpoint {
    /// As it was given or advertised, for messages.
    pub text: String,
    /// The URL that request paths are appended to.
    base: Url,
    /// The path, for a Unix socket.
    pub socket: Option<String>,
}

impl Endpoint {
    /// Parses an endpoint. If it has no scheme, `is_secure` selects TLS.
    pub fn parse(text: &str, is_secure: bool) -> Result<Endpoint, String> {
        let text = quorate_input::tidy(text).value;
        let scheme = if is_secure { "https" } else { "http" };
        let with_scheme = match text.contains("://") {
            true => text.to_owned(),
            false => format!("{scheme}://{text}"),
        };
        let bad = |why: &str| format!("invalid endpoint {text:?}: {why}");
        let url = Url::parse(&with_scheme).map_err(|error| bad(&error.to_string()))?;
        let socket = match url.scheme() {
            "http" | "https" => None,
            "unix" | "unixs" => {
                Some(with_scheme.split_once("://").map_or("", |(_, path)| path).to_owned())
            }
            _ => return Err(bad("the scheme must be http, https, unix or unixs")),
        };
        let base = match &socket {
            None => url,
            Some(_) => {
                let scheme = url.scheme().replace("unix", "http");
                Url::parse(&format!("{scheme}://localhost"))
                    .map_err(|error| bad(&error.to_string()))?
            }
        };
        let text = if with_scheme.len() == text.len() { text } else { with_scheme.as_str() };
        Ok(Endpoint { text: text.to_owned(), base, socket })
    }

    pub fn is_secure(&self) -> bool {
        self.base.scheme() == "https"
    }

    /// The host, without brackets, and the port.
    pub fn address(&self) -> (String, u16) {
        let host = self.base.host_str().unwrap_or("localhost").trim_matches(['[', ']']);
        (host.to_owned(), self.base.port_or_known_default().unwrap_or(80))
    }

    /// Builds a URL from path segments and a query.
    pub fn url(&self, parts: &[String], query: &str) -> Url {
        let mut url = self.base.clone();
        let mut path = url.path().trim_end_matches('/').to_owned();
        for part in parts.iter().filter(|part| !matches!(part.as_str(), "." | "..")) {
            // Escape explicitly: `Url` silently drops tabs and newlines, which would change the
            // key.
            path.push('/');
            path.extend(byte_serialize(part.as_bytes()).map(|piece| piece.replace('+', "%20")));
        }
        url.set_path(&path);
        url.set_query(Some(query).filter(|query| !query.is_empty()));
        url
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn url(endpoint: &str, parts: &[&str]) -> String {
        let parts: Vec<String> = parts.iter().map(|part| (*part).to_owned()).collect();
        Endpoint::parse(endpoint, false).unwrap().url(&parts, "").to_string()
    }

    /// A segment stays one segment, whatever characters it contains.
    #[test]
    fn paths_are_escaped() {
        assert_eq!(
            url("http://h:1", &["v2", "a b", "50%", "c/d?"]),
            "http://h:1/v2/a%20b/50%25/c%2Fd%3F"
        );
        assert_eq!(url("h:1", &["v2", "a\tb\r\n+ä"]), "http://h:1/v2/a%09b%0D%0A%2B%C3%A4");
        assert_eq!(url("h:1/", &["v2", ""]), "http://h:1/v2/");
        assert_eq!(url("unix:///run/etcd.sock", &["v2"]), "http://localhost/v2");
    }

    /// Unix sockets keep their path, and unknown schemes are rejected.
    #[test]
    fn schemes() {
        let socket = Endpoint::parse("unixs:///run/a.sock", false).unwrap();
        assert_eq!((socket.socket.as_deref(), socket.is_secure()), (Some("/run/a.sock"), true));
        assert!(Endpoint::parse("ftp://h:1", false).is_err());
        assert!(Endpoint::parse("h:1", true).unwrap().is_secure());
        assert_eq!(
            Endpoint::parse("https://[::1]:5", false).unwrap().address(),
            ("::1".to_owned(), 5)
        );
    }
}
