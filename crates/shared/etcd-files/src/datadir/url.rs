//! Parses the URLs that a member listens on or advertises, as `etcd:client/pkg/types/urls.go` and Go's `net/url` do.
//!
//! Member IDs are hashes of the text that Go prints for a URL. The `url` crate follows another standard: it would
//! rewrite hosts and drop default ports.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

/// The punctuation that Go leaves unescaped in a host.
const HOST_MARKS: &[u8] = b"-_.~!$&'()*+,;=:[]<>\"";
/// The punctuation that Go leaves unescaped when it escapes a path.
const PATH_MARKS: &[u8] = b"-_.~$&+,/:;=@";
/// A path that has no other punctuation is printed as it was written.
const VERBATIM_PATH_MARKS: &[u8] = b"-_.~$&+,/:;=@!'()*[]%";

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UrlError {
    #[error("URL scheme must be http, https, unix, or unixs: {0}")]
    Scheme(String),
    /// The host or the port is missing or malformed.
    #[error(r#"URL address does not have the form "host:port": {0}"#)]
    Address(String),
    #[error("URL must not contain a path: {0}")]
    Path(String),
    #[error("invalid URL escape in {0}: write % as %25")]
    Escape(String),
    /// A listen URL must have an IP address, not a host name.
    #[error("expected IP in URL for binding ({0})")]
    NotAnIp(String),
    #[error("no valid URLs given")]
    Empty,
}

/// One URL to listen on or to advertise. It is displayed and ordered as in etcd's member list.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ListenUrl {
    text: String,
    /// `http`, `https`, `unix` or `unixs`.
    pub scheme: String,
    /// `host:port`, or the socket's path, without escapes.
    pub address: String,
}

impl ListenUrl {
    /// # Errors
    /// etcd would reject the URL, and it names no usable address.
    pub fn parse(text: &str) -> Result<ListenUrl, UrlError> {
        let text = text.trim();
        Self::parse_as_etcd(text).or_else(|error| Self::parse_verbatim(text).ok_or(error))
    }

    /// Whether etcd would accept this spelling in a listen or advertise flag.
    pub fn is_valid_for_etcd(&self) -> bool {
        Self::parse_as_etcd(&self.text).is_ok() && !matches!(self.host_and_port(), Some(("", _)))
    }

    /// The spellings that Go rejects and releases up to 0.1.4 accepted, such as `http://[10.0.0.1]:2379`,
    /// `http://::1:2379` and `unix://a:b`.
    fn parse_verbatim(text: &str) -> Option<ListenUrl> {
        let (scheme, address) = text.split_once("://")?;
        let scheme = scheme.to_ascii_lowercase();
        let text = format!("{scheme}://{address}");
        let url = ListenUrl { text, scheme, address: address.to_owned() };
        let is_usable = match url.scheme.as_str() {
            "unix" | "unixs" => true,
            "http" | "https" if !address.contains('/') => {
                let (host, port) = url.host_and_port()?;
                let is_name = host.bytes().all(|byte| is_plain(byte, b"-_."));
                (is_name || is_ipv6(host)) && port.parse::<u16>().is_ok()
            }
            _ => false,
        };
        is_usable.then_some(url)
    }

    fn parse_as_etcd(text: &str) -> Result<ListenUrl, UrlError> {
        let (scheme, rest) = text.split_once(':').unwrap_or_default();
        let scheme = scheme.to_ascii_lowercase();
        let is_unix = match scheme.as_str() {
            "http" | "https" => false,
            "unix" | "unixs" => true,
            _ => return Err(UrlError::Scheme(text.to_owned())),
        };
        // Credentials, a query and a fragment have no effect, but they stay in the text.
        let (rest, query) = split_before(rest, &['?', '#']);
        let (authority, written_path) =
            rest.strip_prefix("//").map_or(("", rest), |rest| split_before(rest, &['/']));
        let (credentials, host) = authority.split_at(authority.rfind('@').map_or(0, |at| at + 1));
        let (Some(host), Some(path)) = (unescape(host), unescape(written_path)) else {
            return Err(UrlError::Escape(text.to_owned()));
        };
        if !is_valid_host(&host, is_unix) {
            return Err(UrlError::Address(text.to_owned()));
        }
        if !is_unix && !path.is_empty() {
            return Err(UrlError::Path(text.to_owned()));
        }
        let printed_path =
            match written_path.bytes().all(|byte| is_plain(byte, VERBATIM_PATH_MARKS)) {
                true => written_path.to_owned(),
                false => escape(&path, PATH_MARKS),
            };
        let slashes = if rest.starts_with("//") && rest != "//" { "//" } else { "" };
        let printed_host = escape(&host, HOST_MARKS);
        let text = format!("{scheme}:{slashes}{credentials}{printed_host}{printed_path}{query}");
        Ok(ListenUrl { text, scheme, address: host + &path })
    }

    /// True for `https` and `unixs`.
    pub fn is_tls(&self) -> bool {
        matches!(self.scheme.as_str(), "https" | "unixs")
    }

    /// True for Unix sockets. `unix://localhost:20000` is a file of that name in the working directory.
    pub fn is_unix(&self) -> bool {
        self.scheme.starts_with("unix")
    }

    /// The host, without brackets, and the port. Either may be empty. `None` for Unix sockets.
    pub fn host_and_port(&self) -> Option<(&str, &str)> {
        if self.is_unix() {
            return None;
        }
        let (host, port) = self.address.rsplit_once(':')?;
        Some((host.trim_start_matches('[').trim_end_matches(']'), port))
    }

    /// # Errors
    /// The host is a name other than `localhost`. An empty host means every address.
    pub fn check_bindable(&self) -> Result<(), UrlError> {
        match self.host_and_port() {
            Some((host, _))
                if !matches!(host, "" | "localhost") && host.parse::<IpAddr>().is_err() =>
            {
                Err(UrlError::NotAnIp(self.to_string()))
            }
            _ => Ok(()),
        }
    }
}

impl fmt::Display for ListenUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// Parses a comma-separated list, sorts it and removes duplicates.
///
/// # Errors
/// The first invalid URL, or an empty list.
pub fn parse_url_list(text: &str) -> Result<Vec<ListenUrl>, UrlError> {
    let urls = quorate_input::split_list(text).map(ListenUrl::parse);
    let mut urls = urls.collect::<Result<Vec<_>, _>>()?;
    urls.sort_unstable();
    urls.dedup();
    if urls.is_empty() { Err(UrlError::Empty) } else { Ok(urls) }
}

/// Reduces a URL from the member list to `scheme://address`. Text that is not a valid URL is returned unchanged.
pub fn url_to_dial(text: &str) -> String {
    match ListenUrl::parse(text) {
        Ok(url) => format!("{}://{}", url.scheme, url.address),
        Err(_) => text.to_owned(),
    }
}

fn split_before<'a>(text: &'a str, marks: &[char]) -> (&'a str, &'a str) {
    text.split_at(text.find(marks).unwrap_or(text.len()))
}

/// Whether this is a name or a bracketed IPv6 address, followed by a port. Only a socket's name may lack the port.
fn is_valid_host(host: &str, is_unix: bool) -> bool {
    let (name, port) = match host.rsplit_once(':') {
        Some(parts) if !host.ends_with(']') => parts,
        _ if is_unix => (host, ""),
        _ => return false,
    };
    let is_name = match name.strip_prefix('[').and_then(|name| name.strip_suffix(']')) {
        Some(zoned) => is_ipv6(zoned),
        None => !name.contains('[') && (is_unix || !name.contains(':')),
    };
    let is_allowed = |byte: u8| is_plain(byte, HOST_MARKS) || byte == b'%' || !byte.is_ascii();
    is_name && name.bytes().all(is_allowed) && port.bytes().all(|byte| byte.is_ascii_digit())
}

fn is_ipv6(zoned: &str) -> bool {
    split_before(zoned, &['%']).0.parse::<Ipv6Addr>().is_ok()
}

fn is_plain(byte: u8, marks: &[u8]) -> bool {
    byte.is_ascii_alphanumeric() || marks.contains(&byte)
}

fn escape(text: &str, marks: &[u8]) -> String {
    let print = |byte: u8| match is_plain(byte, marks) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    text.bytes().map(print).collect()
}

/// `None` if a `%` lacks its two hexadecimal digits, or the result is not UTF-8.
fn unescape(text: &str) -> Option<String> {
    let mut pieces = text.split('%');
    let mut bytes = pieces.next()?.as_bytes().to_vec();
    for piece in pieces {
        let (digits, rest) = piece.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend_from_slice(rest.as_bytes());
    }
    String::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lists are split and validated as in etcd.
    #[test]
    fn lists() {
        let urls = parse_url_list("http://127.0.0.1:1,https://localhost:2").unwrap();
        assert_eq!(urls.len(), 2);
        assert!(urls[1].is_tls());
        let messy = "'https://localhost:2', HTTP://127.0.0.1:1,http://127.0.0.1:1\r";
        assert_eq!(parse_url_list(messy).unwrap(), urls);
        assert_eq!(parse_url_list("").unwrap_err(), UrlError::Empty);
        assert!(matches!(parse_url_list("127.0.0.1:2379"), Err(UrlError::Scheme(_))));
        assert!(matches!(parse_url_list("http://a:1/x"), Err(UrlError::Path(_))));
        assert!(matches!(parse_url_list("http://a%zz:1"), Err(UrlError::Escape(_))));
        for url in ["http://a", "http://::1", "http://[::1]", "http://a:b", "http://${HOST}:1"] {
            assert!(matches!(parse_url_list(url), Err(UrlError::Address(_))), "{url}");
        }
        assert!(parse_url_list("unix://localhost:20000").unwrap()[0].is_unix());
    }

    #[test]
    fn the_text_is_gos_and_the_address_is_plain() {
        for (written, text, dialed) in [
            ("HTTP://A:02380", "http://A:02380", "http://A:02380"),
            ("http://u:p@a:1?q", "http://u:p@a:1?q", "http://a:1"),
            ("http://[fe80::1%25e0]:1", "http://[fe80::1%25e0]:1", "http://[fe80::1%e0]:1"),
            ("unix:/run/e.sock", "unix:/run/e.sock", "unix:///run/e.sock"),
            ("unix://ö/a b", "unix://%C3%B6/a%20b", "unix://ö/a b"),
        ] {
            assert_eq!(ListenUrl::parse(written).unwrap().to_string(), text);
            assert_eq!(url_to_dial(text), dialed);
        }
    }

    /// Member IDs are hashes of the text, so it must stay as written.
    #[test]
    fn spellings_of_earlier_releases_are_accepted() {
        for (text, host) in [
            ("http://:1", Some("")),
            ("http://::1:1", Some("::1")),
            ("http://[10.0.0.1]:1", Some("10.0.0.1")),
            ("http://[fe80::1%eth0]:1", Some("fe80::1%eth0")),
            ("http://a:+1", Some("a")),
            ("unix://a:b", None),
        ] {
            let url = ListenUrl::parse(text).unwrap();
            assert_eq!(url.to_string(), text);
            assert_eq!(url.host_and_port().map(|(host, _)| host), host);
            assert!(!url.is_valid_for_etcd(), "{text}");
        }
        assert!(ListenUrl::parse("http://[fe80::1%25eth0]:1").unwrap().is_valid_for_etcd());
    }

    /// `localhost` and IP addresses can be bound, but other host names cannot.
    #[test]
    fn binding() {
        let check = |text: &str| ListenUrl::parse(text).unwrap().check_bindable();
        assert!(check("http://example.com:1").is_err());
        assert!(check("http://:1").is_ok());
        assert!(check("http://localhost:1").is_ok());
        assert!(check("http://[::1]:1").is_ok());
    }
}
