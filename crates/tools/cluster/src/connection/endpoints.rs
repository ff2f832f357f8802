//! Compares endpoints, and completes their TLS settings.

use quorate_client::Tls;
use quorate_host::installation::Installation;
use quorate_net::host_of;
use quorate_observe::is_same;

/// Fills in the member's CA and client certificate, unless the operator has given others.
pub fn with_detected_tls(given: Option<Tls>, member: &Installation) -> Option<Tls> {
    let Some(detected) = member.tls.clone() else { return given };
    let given = given.unwrap_or_default();
    let (cert, key) = match given.cert {
        Some(_) => (given.cert, given.key),
        None => (detected.cert, detected.key),
    };
    Some(Tls { ca: given.ca.or(detected.ca), cert, key, ..given })
}

/// Whether `wanted` is one of the endpoints. The scheme is ignored, and `localhost` equals `127.0.0.1`.
pub fn includes(endpoints: &[String], wanted: &str) -> bool {
    // One user's server can listen on `127.0.0.1`, and another's on the same port of `[::1]`.
    let is_ipv6 = |url: &str| host_of(url).starts_with('[');
    endpoints.iter().any(|url| is_same(url, wanted) && is_ipv6(url) == is_ipv6(wanted))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipv6_loopback_is_not_the_default_endpoint() {
        assert!(includes(&["https://localhost:2379/".into()], "127.0.0.1:2379"));
        assert!(!includes(&["http://[::1]:2379".into()], "127.0.0.1:2379"));
    }
}
