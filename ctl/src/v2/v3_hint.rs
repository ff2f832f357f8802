//! Suggests a ready-to-paste v3 equivalent when a v2 command is typed without `ETCDCTL_API=2`.

use super::arguments::{Order, ParsedArgs, read};
use super::command_table::COMMANDS;
use crate::go::quote;
use std::ffi::OsString;

/// Flags whose values must never be echoed.
const SECRETS: [&str; 3] = ["--user", "--password", "--auth-jwt-token"];

/// Returns the hint for the command at `words[at]`, or `None` if it is not a v2 command.
pub fn suggest_v3_command(program: &str, words: &[OsString], at: usize) -> Option<String> {
    let name = words.get(at)?.to_string_lossy();
    let command = COMMANDS.iter().find(|command| command.name == name)?;
    let mut invocation = Vec::from_iter(program.split(' ').map(str::to_owned));
    invocation.extend(safe_to_echo(words.get(1..at).unwrap_or_default()));
    let args = read(command.flags, &words[at + 1..], Order::Anywhere).unwrap_or_default();
    let advice = Advice { invocation, args }.for_command(&name);
    Some(format!(
        "`{name}` is a v2 command. {advice}\nTo use the v2 API, if the server supports it, set ETCDCTL_API=2."
    ))
}

/// The arguments to echo in the hint: none at all if any of them is a secret.
fn safe_to_echo(words: &[OsString]) -> Vec<String> {
    let words: Vec<String> = words.iter().map(|word| word.to_string_lossy().into_owned()).collect();
    let is_secret = |word: &String| SECRETS.iter().any(|flag| word.starts_with(flag));
    if words.iter().any(is_secret) { Vec::new() } else { words }
}

struct Advice {
    /// The program and its global flags.
    invocation: Vec<String>,
    /// The v2 command's flags and arguments.
    args: ParsedArgs,
}

impl Advice {
    /// The advice for the v2 command `name`: its v3 equivalent, or a note that v3 has no
    /// directories.
    fn for_command(&self, name: &str) -> String {
        let (key, args) = (self.word(0, "KEY"), &self.args);
        let dir_prefix = format!("{}/", key.trim_end_matches('/'));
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
            "set" if args.number("ttl") > 0 => {
                let ttl = args.number("ttl").to_string();
                let lease = self.render(&["lease", "grant", &ttl]);
                let put = self.render(&["put", &key, &value, "--lease=ID"]);
                format!("In v3, grant a lease and pass its ID to put:\n\t{lease}\n\t{put}")
            }
            "set" => self.suggest("put", &[&key, &value], &[]),
            "rm" if args.is_on("recursive") => self.suggest("del", &[&dir_prefix], &["--prefix"]),
            "rm" => self.suggest("del", &[&key], &[]),
            "ls" if args.words.is_empty() || key == "/" => {
                self.suggest("get", &[""], &["--prefix", "--keys-only"])
            }
            "ls" => self.suggest("get", &[&dir_prefix], &["--prefix", "--keys-only"]),
            "exec-watch" => match args.is_on("recursive") {
                true => self.suggest("watch", &[&dir_prefix], &["--prefix", "--"]),
                false => self.suggest("watch", &[&key], &["--"]),
            },
            "cluster-health" => self.suggest("endpoint", &["health"], &["--cluster"]),
            "backup" => {
                let directory = Some(args.text("data-dir")).filter(|text| !text.is_empty());
                let running = self.render(&["snapshot", "save", "FILE"]);
                let stopped =
                    self.render(&["snapshot", "export", directory.unwrap_or("DATA_DIR"), "FILE"]);
                format!("In v3, use save for a running member or export for a stopped one:\n\t{running}\n\t{stopped}")
            }
            _ => "v3 has no directories. Write a key such as a/b directly, and list keys with `get a/ --prefix`."
                .to_owned(),
        }
    }

    fn word(&self, at: usize, placeholder: &str) -> String {
        self.args.word(at).map_or_else(|| placeholder.to_owned(), String::from)
    }

    /// The command's precondition as a txn comparison, or empty if it has none.
    fn condition(&self, key: &str) -> String {
        let text = |name: &str| self.args.text(name).to_owned();
        let value = [text("swap-with-value"), text("with-value")].concat();
        let index = self.args.number("swap-with-index") + self.args.number("with-index");
        match (value.is_empty(), index) {
            (false, _) => format!("value({key}) = {}", quote(value.as_bytes())),
            (true, 0) => String::new(),
            (true, _) => format!("mod({key}) = \"REVISION\""),
        }
    }

    /// Suggests `command` with these arguments and flags, followed by the user's remaining ones.
    fn suggest(&self, command: &str, words: &[&str], flags: &[&str]) -> String {
        let more = safe_to_echo(self.args.words.get(words.len()..).unwrap_or_default());
        let more: Vec<&str> = more.iter().map(String::as_str).collect();
        let line = match words.iter().any(|word| word.starts_with('-')) {
            true => [&[command], flags, &["--"], words].concat(),
            false => [&[command], words, flags, &more].concat(),
        };
        format!("The v3 equivalent is:\n\t{}", self.render(&line))
    }

    fn transaction(&self, condition: &str, request: &str) -> String {
        let lines = [condition, "", request, "", ""].map(quorate_advice::shell::quote).join(" ");
        format!(
            "The v3 equivalent is a transaction:\n\tprintf '%s\\n' {lines} | {}",
            self.render(&["txn"])
        )
    }

    /// A shell-quoted command line: the program, its global flags and `words`.
    fn render(&self, words: &[&str]) -> String {
        let words = self.invocation.iter().map(String::as_str).chain(words.iter().copied());
        words.map(quorate_advice::shell::quote).collect::<Vec<_>>().join(" ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(typed: &str) -> String {
        let words: Vec<OsString> =
            shlex::split(typed).unwrap().into_iter().map(Into::into).collect();
        let at = words.iter().position(|word| COMMANDS.iter().any(|command| command.name == *word));
        suggest_v3_command("quorate ctl", &words, at.unwrap()).unwrap()
    }

    /// Hints are shell-quoted and keep the global flags, but never contain secrets.
    #[test]
    fn lines_can_be_pasted() {
        for (typed, wanted) in [
            ("q set foo bar", "\tquorate ctl put foo bar\n"),
            ("q set foo 'it is; $x'", "\tquorate ctl put foo 'it is; $x'\n"),
            ("q --endpoints h:1 set a b", "\tquorate ctl --endpoints h:1 put a b\n"),
            ("q --user root:pw rm a", "\tquorate ctl del a\n"),
            ("q set a b --user root:pw", "\tquorate ctl put a b\n"),
            ("q set a b --endpoints h:1", "\tquorate ctl put a b --endpoints h:1\n"),
            ("q set -- -a -b", "\tquorate ctl put -- -a -b\n"),
            ("q rm -r a", "\tquorate ctl del a/ --prefix\n"),
            ("q set", "\tquorate ctl put KEY VALUE\n"),
            ("q ls", "\tquorate ctl get '' --prefix --keys-only\n"),
            ("q ls a/", "\tquorate ctl get a/ --prefix --keys-only\n"),
            (
                "q exec-watch -r a -- sh -c 'x y'",
                "\tquorate ctl watch a/ --prefix -- sh -c 'x y'\n",
            ),
            (
                "q set a b --ttl 5",
                "\tquorate ctl lease grant 5\n\tquorate ctl put a b --lease=ID\n",
            ),
        ] {
            let text = lines(typed);
            assert!(text.contains(wanted), "{typed}: {text}");
        }
        assert!(lines("q mkdir a").contains("no directories"));
    }
}
