//! Parses v2 command lines by the rules of Go's `flag` package: flags take one dash or two, so
//! `-ttl` is one flag, not three. clap cannot parse this.

use super::command_table::HELP;
use super::definition::{Flag, FlagType};
use crate::go::{parse_bool, parse_duration, quote};
use quorate_input::NotInteger;
use std::borrow::Cow;
use std::ffi::OsString;
use std::time::Duration;

/// Where flags may appear.
#[derive(Clone, Copy, PartialEq)]
pub enum Order {
    /// Only before the first positional argument.
    First,
    /// Anywhere before `--`. After a positional argument, an unknown flag counts as positional too,
    /// so `set temperature -5` needs no `--`.
    Anywhere,
}

#[derive(Default)]
pub struct ParsedArgs {
    flags: Vec<(&'static Flag, String)>,
    /// Positional arguments.
    pub words: Vec<OsString>,
    /// The number of positional arguments before `--`, if it was present.
    pub before_dashes: Option<usize>,
}

impl ParsedArgs {
    pub fn is_on(&self, name: &str) -> bool {
        self.last(name).is_some_and(|value| parse_bool(value) == Ok(true))
    }

    /// The value of a string flag, or its default.
    pub fn text(&self, name: &str) -> &str {
        self.last(name).unwrap_or_default()
    }

    /// The value of an integer flag, or 0.
    pub fn number(&self, name: &str) -> i64 {
        self.last(name).and_then(|value| number(value).ok()).unwrap_or_default()
    }

    /// The value of a duration flag, or its default.
    pub fn duration(&self, name: &str) -> Duration {
        self.last(name).and_then(|value| parse_duration(value).ok()).unwrap_or_default()
    }

    /// All values of a flag that may be given more than once.
    pub fn texts(&self, name: &str) -> Vec<&str> {
        let matching = self.flags.iter().filter(|(flag, _)| flag.is(name));
        matching.map(|(_, value)| value.as_str()).collect()
    }

    /// The positional argument at index `at`, as text.
    pub fn word(&self, at: usize) -> Option<Cow<'_, str>> {
        self.words.get(at).map(|word| word.to_string_lossy())
    }

    fn last(&self, name: &str) -> Option<&str> {
        self.flags.iter().rev().find(|(flag, _)| flag.is(name)).map(|(_, value)| value.as_str())
    }
}

/// Parses the arguments of a program or command that accepts `flags`. Errors match Go's.
pub fn read(
    flags: &'static [Flag],
    words: &[OsString],
    order: Order,
) -> Result<ParsedArgs, String> {
    let defaults = flags.iter().filter_map(|flag| match flag.kind {
        FlagType::Text(default) | FlagType::Duration(default) => Some((flag, default.to_owned())),
        FlagType::Bool | FlagType::Number | FlagType::Texts => None,
    });
    let mut parsed = ParsedArgs { flags: defaults.collect(), ..ParsedArgs::default() };
    let mut used: Vec<(&'static Flag, String)> = Vec::new();
    let mut rest = words.iter();
    while let Some(word) = rest.next() {
        let text = word.to_string_lossy();
        if text == "--" {
            parsed.before_dashes = Some(parsed.words.len());
            break;
        }
        if text.len() < 2 || !text.starts_with('-') {
            parsed.words.push(word.clone());
            if order == Order::First {
                break;
            }
            continue;
        }
        match MatchedFlag::find(flags, &text) {
            Ok(matched) => {
                let next = || rest.next().map(|word| word.to_string_lossy().into_owned());
                let value = matched.value(next)?;
                parsed.flags.push((matched.flag, value));
                used.push((matched.flag, matched.name));
            }
            Err(_) if !parsed.words.is_empty() => parsed.words.push(word.clone()),
            Err(reason) => return Err(reason),
        }
    }
    parsed.words.extend(rest.cloned());
    check_aliases(&used)?;
    Ok(parsed)
}

/// A flag, the alias that was used for it, and the value after `=`.
struct MatchedFlag {
    flag: &'static Flag,
    name: String,
    value: Option<String>,
}

impl MatchedFlag {
    fn find(flags: &'static [Flag], word: &str) -> Result<MatchedFlag, String> {
        let bare = word.strip_prefix("--").or_else(|| word.strip_prefix('-')).unwrap_or(word);
        if bare.is_empty() || bare.starts_with(['-', '=']) {
            return Err(format!("bad flag syntax: {word}"));
        }
        let (name, value) = match bare.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (bare, None),
        };
        let help: &'static Flag = &HELP;
        let flag = flags.iter().chain([help]).find(|flag| flag.is(name));
        let flag = flag.ok_or_else(|| format!("flag provided but not defined: -{name}"))?;
        Ok(MatchedFlag { flag, name: name.to_owned(), value })
    }

    /// Validates and returns the flag's value, which may be the next argument.
    fn value(&self, next: impl FnOnce() -> Option<String>) -> Result<String, String> {
        let name = &self.name;
        if self.flag.kind == FlagType::Bool {
            let value = self.value.clone().unwrap_or_else(|| "true".to_owned());
            let shown = quote(value.as_bytes());
            let refused = format!("invalid boolean value {shown} for -{name}: parse error");
            return parse_bool(&value).map(|_| value).map_err(|_| refused);
        }
        let value = self.value.clone().or_else(next);
        let value = value.ok_or_else(|| format!("flag needs an argument: -{name}"))?;
        let checked = match self.flag.kind {
            FlagType::Number => number(&value).map(drop),
            FlagType::Duration(_) => parse_duration(&value).map(drop).map_err(|_| "parse error"),
            FlagType::Bool | FlagType::Text(_) | FlagType::Texts => Ok(()),
        };
        let shown = quote(value.as_bytes());
        checked.map_err(|reason| format!("invalid value {shown} for flag -{name}: {reason}"))?;
        Ok(value)
    }
}

/// Parses a Go integer literal: `10`, `-5`, `0x1f`, `0b1`, `017`, `1_000`.
fn number(text: &str) -> Result<i64, &'static str> {
    quorate_input::parse_int(text).map_err(|error| match error {
        NotInteger::Range => "value out of range",
        NotInteger::Syntax => "parse error",
    })
}

/// A flag may be repeated, but not under two different aliases. `used` has each flag as it was spelled.
fn check_aliases(used: &[(&'static Flag, String)]) -> Result<(), String> {
    for (flag, _) in used {
        let is_used = |name: &&&str| used.iter().any(|(_, used)| used == **name);
        let names: Vec<&&str> = flag.names.iter().filter(is_used).collect();
        if let [first, second, ..] = names[..] {
            return Err(format!("Cannot use two forms of the same flag: {second} {first}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::command_table::{COMMANDS, GLOBAL};
    use super::*;

    fn line(name: &str, text: &str) -> Result<ParsedArgs, String> {
        let command = COMMANDS.iter().find(|command| command.name == name).unwrap();
        let words: Vec<OsString> = text.split(' ').map(OsString::from).collect();
        read(command.flags, &words, Order::Anywhere)
    }

    /// Flags may come before, between or after the positional arguments.
    #[test]
    fn flags_may_appear_anywhere() {
        for text in ["--ttl 7 k v", "k -ttl=7 v", "k v --ttl 0x7", "--ttl 9 k --ttl 07 v"] {
            let given = line("set", text).unwrap();
            assert_eq!((given.number("ttl"), given.words), (7, vec!["k".into(), "v".into()]));
        }
        assert_eq!(line("set", "k -5").unwrap().words, ["k", "-5"]);
        assert_eq!(line("set", "-- -k --ttl").unwrap().words, ["-k", "--ttl"]);
        let given = line("mk", "--in-order q v --ttl 5").unwrap();
        assert_eq!((given.number("ttl"), given.is_on("in-order")), (5, true));
    }

    #[test]
    fn errors_match_go() {
        let refused = |name, text| line(name, text).err().unwrap();
        assert_eq!(refused("set", "-5 k"), "flag provided but not defined: -5");
        assert_eq!(refused("set", "k v --ttl"), "flag needs an argument: -ttl");
        assert_eq!(refused("set", "--ttl 1.5"), "invalid value \"1.5\" for flag -ttl: parse error");
        let reason = "Cannot use two forms of the same flag: r recursive";
        assert_eq!(refused("ls", "-r --recursive"), reason);
        assert_eq!(number("99999999999999999999"), Err("value out of range"));
    }

    /// The first positional argument ends the global flags.
    #[test]
    fn global_flags_come_first() {
        let words: Vec<OsString> = ["-o", "json", "ls", "-p"].map(OsString::from).into();
        let given = read(GLOBAL, &words, Order::First).unwrap();
        assert_eq!((given.text("output"), given.words.len()), ("json", 2));
        assert_eq!(given.duration("total-timeout"), Duration::from_secs(5));
    }
}
