//! The name of a host to log in to.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// `[USER@]HOST`, which cannot be mistaken for an option of `ssh`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Destination(String);

impl FromStr for Destination {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = quorate_input::tidy(text).value;
        let is_word = |word: &str, extra: &str| {
            let is_allowed = |c: char| c.is_ascii_alphanumeric() || extra.contains(c);
            !word.is_empty() && !word.starts_with('-') && word.chars().all(is_allowed)
        };
        let (user, host) = text.rsplit_once('@').unwrap_or(("root", text));
        if host.matches(':').count() == 1 {
            return Err("a port belongs in the ssh config file; see --ssh-config".to_owned());
        }
        if !is_word(user, "._-@") || !is_word(host, "._-:") {
            return Err("expected [USER@]HOST".to_owned());
        }
        Ok(Self(text.to_owned()))
    }
}

impl TryFrom<String> for Destination {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl Destination {
    pub fn host(&self) -> &str {
        self.0.rsplit('@').next().unwrap_or_default()
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_destination_is_never_an_option_or_a_command() {
        for valid in ["cp2", "admin@10.0.0.2", "fd00::2", " cp-2.example.com ", "a@corp@cp2"] {
            assert_eq!(valid.parse::<Destination>().expect(valid).0, valid.trim());
        }
        for invalid in ["", "-v", "a@-v", "-a@cp2", "cp2 true", "cp2;true", "@cp2", "cp2:22"] {
            assert!(invalid.parse::<Destination>().is_err(), "{invalid}");
            assert!(serde_json::from_value::<Destination>(invalid.into()).is_err(), "{invalid}");
        }
    }
}
