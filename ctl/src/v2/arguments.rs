//! Reads flags and arguments by the rules of the v2 etcdctl, which are those of Go's `flag` package: one dash or two, and
//! `-ttl` is one flag, not three. clap knows no such form.

use super::command_table::HELP;
use super::definition::{Flag, Takes};
use crate::go::{parse_bool, parse_duration, quote};
use quorate_input::NotInteger;
use std::borrow::Cow;
use std::ffi::OsString;
use std::time::Duration;

/// Where flags may stand.
#[derive(Clone, Copy, PartialEq)]
pub enum Order {
    /// Before the first argument, which begins the rest of the line.
    First,
    /// Anywhere before `--`. A word with a dash that names no flag is an argument when one stands before it, so that
    /// `set temperature -5` needs no `--`.
    Anywhere,
}

/// What was given.
#[derive(Default)]
pub struct Given {
    flags: Vec<(&'static Flag, String)>,
    /// What is no flag.
    pub words: Vec<OsString>,
    /// How many words stood before a `--`, where there was one.
    pub before_dashes: Option<usize>,
}

impl Given {
    /// Whether a switch is on.
    pub fn is_on(&self, name: &str) -> bool {
        self.last(name).is_some_and(|value| parse_bool(value) == Ok(true))
    }

    /// The value of a text, or its default.
    pub fn text(&self, name: &str) -> &str {
        self.last(name).unwrap_or_default()
    }

    /// The value of a number; 0 where none was given.
    pub fn number(&self, name: &str) -> i64 {
        self.last(name).and_then(|value| number(value).ok()).unwrap_or_default()
    }

    /// The value of a duration, or its default.
    pub fn duration(&self, name: &str) -> Duration {
        self.last(name).and_then(|value| parse_duration(value).ok()).unwrap_or_default()
    }

    /// All values of a flag that may be given more than once.
    pub fn texts(&self, name: &str) -> Vec<&str> {
        let given = self.flags.iter().filter(|(flag, _)| flag.is(name));
        given.map(|(_, value)| value.as_str()).collect()
    }

    /// An argument as text.
    pub fn word(&self, at: usize) -> Option<Cow<'_, str>> {
        self.words.get(at).map(|word| word.to_string_lossy())
    }

    fn last(&self, name: &str) -> Option<&str> {
        self.flags.iter().rev().find(|(flag, _)| flag.is(name)).map(|(_, value)| value.as_str())
    }
}

/// Reads the words that follow a program or command with these flags.
///
/// # Errors
/// What is wrong, in Go's words.
pub fn read(flags: &'static [Flag], words: &[OsString], order: Order) -> Result<Given, String> {
    let defaults = flags.iter().filter_map(|flag| match flag.takes {
        Takes::Text(default) | Takes::Duration(default) => Some((flag, default.to_owned())),
        Takes::Nothing | Takes::Number | Takes::Texts => None,
    });
    let mut given = Given { flags: defaults.collect(), ..Given::default() };
    let mut used: Vec<(&'static Flag, String)> = Vec::new();
    let mut rest = words.iter();
    while let Some(word) = rest.next() {
        let text = word.to_string_lossy();
        if text == "--" {
            given.before_dashes = Some(given.words.len());
            break;
        }
        if text.len() < 2 || !text.starts_with('-') {
            given.words.push(word.clone());
            if order == Order::First {
                break;
            }
            continue;
        }
        match Named::find(flags, &text) {
            Ok(named) => {
                let next = |_: &Flag| rest.next().map(|word| word.to_string_lossy().into_owned());
                let value = named.value(next)?;
                given.flags.push((named.flag, value));
                used.push((named.flag, named.name));
            }
            Err(_) if !given.words.is_empty() => given.words.push(word.clone()),
            Err(reason) => return Err(reason),
        }
    }
    given.words.extend(rest.cloned());
    one_name_each(&used)?;
    Ok(given)
}

/// A flag by the name that was used, with what stood behind its `=`.
struct Named {
    flag: &'static Flag,
    name: String,
    value: Option<String>,
}

impl Named {
    fn find(flags: &'static [Flag], word: &str) -> Result<Named, String> {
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
        Ok(Named { flag, name: name.to_owned(), value })
    }

    /// Its value, which may be the next word, if it is one that the flag takes.
    fn value(&self, next: impl FnOnce(&Flag) -> Option<String>) -> Result<String, String> {
        let name = &self.name;
        if self.flag.takes == Takes::Nothing {
            let value = self.value.clone().unwrap_or_else(|| "true".to_owned());
            let shown = quote(value.as_bytes());
            let refused = format!("invalid boolean value {shown} for -{name}: parse error");
            return parse_bool(&value).map(|_| value).map_err(|_| refused);
        }
        let value = self.value.clone().or_else(|| next(self.flag));
        let value = value.ok_or_else(|| format!("flag needs an argument: -{name}"))?;
        let checked = match self.flag.takes {
            Takes::Number => number(&value).map(drop),
            Takes::Duration(_) => parse_duration(&value).map(drop).map_err(|_| "parse error"),
            Takes::Nothing | Takes::Text(_) | Takes::Texts => Ok(()),
        };
        match checked {
            Ok(()) => Ok(value),
            Err(reason) => {
                let shown = quote(value.as_bytes());
                Err(format!("invalid value {shown} for flag -{name}: {reason}"))
            }
        }
    }
}

/// A number as Go's literals have it: `10`, `-5`, `0x1f`, `0b1`, `017`, `1_000`.
fn number(text: &str) -> Result<i64, &'static str> {
    quorate_input::parse_int(text).map_err(|error| match error {
        NotInteger::Range => "value out of range",
        NotInteger::Syntax => "parse error",
    })
}

/// A flag may be repeated, but by one of its names only.
fn one_name_each(used: &[(&'static Flag, String)]) -> Result<(), String> {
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

    fn line(name: &str, text: &str) -> Result<Given, String> {
        let command = COMMANDS.iter().find(|command| command.name == name).unwrap();
        let words: Vec<OsString> = text.split(' ').map(OsString::from).collect();
        read(command.flags, &words, Order::Anywhere)
    }

    /// Flags count before, between and behind the arguments; what is no flag there is an argument.
    #[test]
    fn flags_stand_anywhere() {
        for text in ["--ttl 7 k v", "k -ttl=7 v", "k v --ttl 0x7", "--ttl 9 k --ttl 07 v"] {
            let given = line("set", text).unwrap();
            assert_eq!((given.number("ttl"), given.words), (7, vec!["k".into(), "v".into()]));
        }
        assert_eq!(line("set", "k -5").unwrap().words, ["k", "-5"]);
        assert_eq!(line("set", "-- -k --ttl").unwrap().words, ["-k", "--ttl"]);
        let given = line("mk", "--in-order q v --ttl 5").unwrap();
        assert_eq!((given.number("ttl"), given.is_on("in-order")), (5, true));
    }

    /// What is wrong is told as Go tells it.
    #[test]
    fn errors_are_gos() {
        let refused = |name, text| line(name, text).err().unwrap();
        assert_eq!(refused("set", "-5 k"), "flag provided but not defined: -5");
        assert_eq!(refused("set", "k v --ttl"), "flag needs an argument: -ttl");
        assert_eq!(refused("set", "--ttl 1.5"), "invalid value \"1.5\" for flag -ttl: parse error");
        let reason = "Cannot use two forms of the same flag: r recursive";
        assert_eq!(refused("ls", "-r --recursive"), reason);
        assert_eq!(number("99999999999999999999"), Err("value out of range"));
    }

    /// Before the command, the first word that is no flag ends them.
    #[test]
    fn global_flags_stand_first() {
        let words: Vec<OsString> = ["-o", "json", "ls", "-p"].map(OsString::from).into();
        let given = read(GLOBAL, &words, Order::First).unwrap();
        assert_eq!((given.text("output"), given.words.len()), ("json", 2));
        assert_eq!(given.duration("total-timeout"), Duration::from_secs(5));
    }
}
