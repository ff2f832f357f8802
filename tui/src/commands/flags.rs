//! Separates a command's flags from its other arguments, which may be any bytes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::style::printable;
use quorate_context::connection::from_home;

#[derive(Debug, Default)]
pub struct Arguments {
    /// The positional arguments.
    pub words: Vec<Vec<u8>>,
    /// A switch has an empty value.
    flags: BTreeMap<&'static str, String>,
}

impl Arguments {
    /// An option takes its value after `=` or as the next argument. `--` ends the flags.
    pub fn parse(
        arguments: &[Vec<u8>],
        switches: &[&'static str],
        options: &[&'static str],
    ) -> Result<Self, String> {
        let (mut parsed, mut rest) = (Self::default(), arguments.iter());
        while let Some(argument) = rest.next() {
            if argument == b"--" {
                parsed.words.extend(rest.by_ref().cloned());
            } else if argument.starts_with(b"--") {
                let argument = text(argument)?;
                let (name, value) = argument
                    .split_once('=')
                    .map_or((argument, None), |(name, value)| (name, Some(value)));
                let known = || switches.iter().chain(options).copied();
                let name = known().find(|known| *known == name).ok_or_else(|| {
                    let all = known().collect::<Vec<_>>().join(", ");
                    format!("unknown flag {}; the flags are {all}", printable(name.as_bytes()))
                })?;
                let value = match (options.contains(&name), value) {
                    (true, Some(value)) => value,
                    (true, None) => text(rest.next().ok_or(format!("{name} needs a value"))?)?,
                    (false, None) => "",
                    (false, Some(_)) => return Err(format!("{name} takes no value")),
                };
                if parsed.flags.insert(name, value.to_owned()).is_some() {
                    return Err(format!("{name} is given twice"));
                }
            } else {
                parsed.words.push(argument.clone());
            }
        }
        Ok(parsed)
    }

    pub fn has(&self, flag: &str) -> bool {
        self.flags.contains_key(flag)
    }

    pub fn value(&self, flag: &str) -> Option<&str> {
        self.flags.get(flag).map(String::as_str)
    }

    /// Whether there is any argument besides these flags.
    pub fn has_other_than(&self, flags: &[&str]) -> bool {
        !self.words.is_empty() || self.flags.keys().any(|flag| !flags.contains(flag))
    }
}

pub fn text(argument: &[u8]) -> Result<&str, String> {
    std::str::from_utf8(argument).map_err(|_| format!("{} is not valid UTF-8", printable(argument)))
}

pub fn file(name: &str) -> PathBuf {
    from_home(Path::new(name))
}

/// Parses a revision, also as the dashboard shows it, with thousands separators.
pub fn revision(text: &str) -> Option<i64> {
    text.replace([',', '_'], "").parse().ok().filter(|revision| *revision > 0)
}
