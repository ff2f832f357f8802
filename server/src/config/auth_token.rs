//! Parses `--auth-token`: `simple`, or `jwt` with its options. The key files are read later, by `node`.

use super::{ConfigError, parse_duration};
use std::path::PathBuf;
use std::time::Duration;

/// Default lifetime of a JWT.
const JWT_TTL: Duration = Duration::from_secs(300);

/// The type of auth token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthToken {
    /// A random string that is replicated to all members.
    Simple,
    Jwt {
        /// `sign-method`.
        method: String,
        /// `pub-key`.
        public_key: Option<PathBuf>,
        /// `priv-key`.
        private_key: Option<PathBuf>,
        /// `ttl`.
        ttl: Duration,
    },
}

fn malformed(value: &str, expected: &'static str) -> ConfigError {
    ConfigError::Malformed { flag: "auth-token", value: value.to_owned(), expected }
}

/// Parses the flag. etcd only warns about unknown options. Quorate rejects them, because a misspelled key file option
/// would otherwise go unnoticed until a login fails.
///
/// # Errors
/// The token type is unknown, an option is unknown, repeated or has no value, or `ttl` is not a duration.
pub fn parse_auth_token(value: &str) -> Result<AuthToken, ConfigError> {
    let mut parts = value.split(',');
    match parts.next() {
        Some("simple") => return Ok(AuthToken::Simple),
        Some("jwt") => {}
        _ => return Err(malformed(value, "expected simple or jwt,...")),
    }
    let (mut method, mut public_key, mut private_key, mut ttl) = (None, None, None, None);
    for part in parts {
        let pair = part.split_once('=').filter(|(_, value)| !value.contains('='));
        let (name, text) =
            pair.ok_or_else(|| malformed(value, "options must have the form name=value"))?;
        let slot = match name {
            "sign-method" => &mut method,
            "pub-key" => &mut public_key,
            "priv-key" => &mut private_key,
            "ttl" => &mut ttl,
            _ => {
                return Err(malformed(
                    value,
                    "valid options are pub-key, priv-key, sign-method, ttl",
                ));
            }
        };
        if slot.replace(text).is_some() {
            return Err(malformed(value, "each option may be given only once"));
        }
    }
    let method =
        method.ok_or_else(|| malformed(value, "jwt requires sign-method, for example RS256"))?;
    let ttl = match ttl.filter(|ttl| !ttl.is_empty()) {
        None => JWT_TTL,
        Some(ttl) => parse_duration(ttl)
            .ok_or_else(|| malformed(value, "ttl must be a duration such as 10m"))?,
    };
    let path = |text: Option<&str>| text.filter(|text| !text.is_empty()).map(PathBuf::from);
    Ok(AuthToken::Jwt {
        method: method.to_owned(),
        public_key: path(public_key),
        private_key: path(private_key),
        ttl,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The examples from etcd's documentation parse, and malformed values are rejected.
    #[test]
    fn forms() {
        assert_eq!(parse_auth_token("simple").unwrap(), AuthToken::Simple);
        let jwt = "jwt,pub-key=app.rsa.pub,priv-key=app.rsa,sign-method=RS512,ttl=10m";
        let expected = AuthToken::Jwt {
            method: "RS512".to_owned(),
            public_key: Some("app.rsa.pub".into()),
            private_key: Some("app.rsa".into()),
            ttl: Duration::from_secs(600),
        };
        assert_eq!(parse_auth_token(jwt).unwrap(), expected);
        for wrong in [
            "",
            "jwt",
            "saml",
            "jwt,sign-method",
            "jwt,sign-method=RS256,ttl=x",
            "jwt,sign-method=RS256,priv=key",
            "jwt,sign-method=RS256,sign-method=RS256",
            "jwt,sign-method=RS256,ttl=1s=2",
        ] {
            assert!(parse_auth_token(wrong).is_err(), "{wrong}");
        }
    }
}
