//! What became of the commands of API 2: for whoever types one without `ETCDCTL_API=2`, the line of API 3 that does the
//! same, made of the words that were typed, to be pasted.

use super::arguments::{Given, Order, read};
use super::command_table::COMMANDS;
use crate::go::quote;
use std::ffi::OsString;

/// Flags whose values must not be repeated on a screen.
const SECRETS: [&str; 3] = ["--user", "--password", "--auth-jwt-token"];

/// How API 3 does what `words` ask for, `at` being where the command stands. `None` where API 2 has no such command
/// either.
pub fn in_v3(program: &str, words: &[OsString], at: usize) -> Option<String> {
    let name = words.get(at)?.to_string_lossy();
    let command = COMMANDS.iter().find(|command| command.name == name)?;
    let mut line = vec![program.to_owned()];
    line.extend(shown(words.get(1..at).unwrap_or_default()));
    let given = read(command.flags, &words[at + 1..], Order::Anywhere).unwrap_or_default();
    let advice = Advice { line, given }.on(&name);
    Some(format!(
        "`{name}` is a command of API 2. {advice}\nTo speak API 2 to a server that has it, set ETCDCTL_API=2."
    ))
}

/// Words to repeat: none of them where a secret is among them.
fn shown(words: &[OsString]) -> Vec<String> {
    let words: Vec<String> = words.iter().map(|word| word.to_string_lossy().into_owned()).collect();
    let is_secret = |word: &String| SECRETS.iter().any(|flag| word.starts_with(flag));
    if words.iter().any(is_secret) { Vec::new() } else { words }
}

struct Advice {
    /// The program and its global flags.
    line: Vec<String>,
    given: Given,
}

impl Advice {
    fn on(&self, name: &str) -> String {
        let (key, given) = (self.word(0, "KEY"), &self.given);
        let below = format!("{}/", key.trim_end_matches('/'));
        let value = self.word(1, "VALUE");
        let quoted = quote(key.as_bytes());
        let put = format!("put {quoted} {}", quote(value.as_bytes()));
        match name {
            "set" | "rm" if !self.condition(&quoted).is_empty() => {
                let request = if name == "set" { put } else { format!("del {quoted}") };
                self.transaction(&self.condition(&quoted), &request)
            }
            "mk" => self.transaction(&format!("create({quoted}) = \"0\""), &put),
            "update" => self.transaction(&format!("create({quoted}) > \"0\""), &put),
            "set" if given.number("ttl") > 0 => {
                let ttl = given.number("ttl").to_string();
                let lease = self.show(&["lease", "grant", &ttl]);
                let put = self.show(&["put", &key, &value, "--lease=ID"]);
                format!("API 3 has leases for that, whose ID the first line tells:\n\t{lease}\n\t{put}")
            }
            "set" => self.instead("put", &[&key, &value], &[]),
            "rm" if given.is_on("recursive") => self.instead("del", &[&below], &["--prefix"]),
            "rm" => self.instead("del", &[&key], &[]),
            "ls" if given.words.is_empty() || key == "/" => {
                self.instead("get", &[""], &["--prefix", "--keys-only"])
            }
            "ls" => self.instead("get", &[&below], &["--prefix", "--keys-only"]),
            "exec-watch" => match given.is_on("recursive") {
                true => self.instead("watch", &[&below], &["--prefix", "--"]),
                false => self.instead("watch", &[&key], &["--"]),
            },
            "cluster-health" => self.instead("endpoint", &["health"], &["--cluster"]),
            "backup" => {
                let directory = Some(given.text("data-dir")).filter(|text| !text.is_empty());
                let running = self.show(&["snapshot", "save", "FILE"]);
                let stopped =
                    self.show(&["snapshot", "export", directory.unwrap_or("DATA_DIR"), "FILE"]);
                format!("In API 3 a running member is saved by the first line, a stopped one by the second:\n\t{running}\n\t{stopped}")
            }
            _ => "API 3 has no directories: a key such as a/b needs none, and `get a/ --prefix` lists what begins so."
                .to_owned(),
        }
    }

    fn word(&self, at: usize, placeholder: &str) -> String {
        self.given.word(at).map_or_else(|| placeholder.to_owned(), String::from)
    }

    /// What has to be true before the change, as a transaction writes it; empty if nothing.
    fn condition(&self, key: &str) -> String {
        let text = |name: &str| self.given.text(name).to_owned();
        let value = [text("swap-with-value"), text("with-value")].concat();
        let index = self.given.number("swap-with-index") + self.given.number("with-index");
        match (value.is_empty(), index) {
            (false, _) => format!("value({key}) = {}", quote(value.as_bytes())),
            (true, 0) => String::new(),
            (true, _) => format!("mod({key}) = \"REVISION\""),
        }
    }

    /// A command with its own arguments and flags, and whatever else was typed behind them.
    fn instead(&self, command: &str, words: &[&str], flags: &[&str]) -> String {
        let more = shown(self.given.words.get(words.len()..).unwrap_or_default());
        let more: Vec<&str> = more.iter().map(String::as_str).collect();
        let line = match words.iter().any(|word| word.starts_with('-')) {
            true => [&[command], flags, &["--"], words].concat(),
            false => [&[command], words, flags, &more].concat(),
        };
        format!("In API 3 it is\n\t{}", self.show(&line))
    }

    fn transaction(&self, condition: &str, request: &str) -> String {
        let lines = [condition, "", request, "", ""].map(shell).join(" ");
        format!("In API 3 it is a transaction:\n\tprintf '%s\\n' {lines} | {}", self.show(&["txn"]))
    }

    fn show(&self, words: &[&str]) -> String {
        let words = self.line.iter().map(String::as_str).chain(words.iter().copied());
        words.map(shell).collect::<Vec<_>>().join(" ")
    }
}

/// A word as a shell reads it back. It fails only for a zero byte, which no argument has.
fn shell(word: &str) -> String {
    shlex::try_quote(word).unwrap_or_default().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(typed: &str) -> String {
        let words: Vec<OsString> =
            shlex::split(typed).unwrap().into_iter().map(Into::into).collect();
        let at = words.iter().position(|word| COMMANDS.iter().any(|command| command.name == *word));
        in_v3("quoratectl", &words, at.unwrap()).unwrap()
    }

    /// The line can be pasted, whatever the words are made of, and keeps the global flags but no secret.
    #[test]
    fn lines_can_be_pasted() {
        for (typed, wanted) in [
            ("q set foo bar", "\tquoratectl put foo bar\n"),
            ("q set foo 'it is; $x'", "\tquoratectl put foo 'it is; $x'\n"),
            ("q --endpoints h:1 set a b", "\tquoratectl --endpoints h:1 put a b\n"),
            ("q --user root:pw rm a", "\tquoratectl del a\n"),
            ("q set a b --user root:pw", "\tquoratectl put a b\n"),
            ("q set a b --endpoints h:1", "\tquoratectl put a b --endpoints h:1\n"),
            ("q set -- -a -b", "\tquoratectl put -- -a -b\n"),
            ("q rm -r a", "\tquoratectl del a/ --prefix\n"),
            ("q set", "\tquoratectl put KEY VALUE\n"),
            ("q ls", "\tquoratectl get '' --prefix --keys-only\n"),
            ("q ls a/", "\tquoratectl get a/ --prefix --keys-only\n"),
            ("q exec-watch -r a -- sh -c 'x y'", "\tquoratectl watch a/ --prefix -- sh -c 'x y'\n"),
            (
                "q set a b --ttl 5",
                "\tquoratectl lease grant 5\n\tquoratectl put a b '--lease=ID'\n",
            ),
        ] {
            let text = lines(typed);
            assert!(text.contains(wanted), "{typed}: {text}");
        }
        assert!(lines("q mkdir a").contains("no directories"));
    }
}
