//! The `etcdctl` line that does what a step does, safe to paste into a shell. Pure text.

use std::fmt::Write as _;

use crate::model::{Access, ClusterSnapshot, MemberSnapshot};
use crate::text::is_drawn;

/// Makes the lines of one cluster.
pub(crate) struct Etcdctl<'a> {
    access: &'a Access,
    /// Where calls go that any member can take.
    anywhere: String,
}

impl<'a> Etcdctl<'a> {
    /// Lines that go to the leader, else to a voter that answers, else to the endpoints given.
    pub(crate) fn of(cluster: &'a ClusterSnapshot) -> Self {
        let answers = |member: &&MemberSnapshot| !member.is_learner && member.state.is_reached();
        let leader = cluster.leader_member().filter(answers);
        let asked = leader.or_else(|| cluster.members.iter().find(answers));
        let endpoint = asked.and_then(|member| member.endpoint.clone());
        let anywhere = endpoint.unwrap_or_else(|| cluster.access.endpoints.join(","));
        Self { access: &cluster.access, anywhere }
    }

    /// A line for any member; the words are quoted where a shell needs it.
    pub(crate) fn line(&self, words: &[&str]) -> String {
        self.at(&self.anywhere, words)
    }

    /// A line for the member at `endpoint`.
    pub(crate) fn at(&self, endpoint: &str, words: &[&str]) -> String {
        let endpoints = (!endpoint.is_empty()).then(|| format!("--endpoints={endpoint}"));
        let (mut before, mut after) = (String::new(), String::new());
        for flag in endpoints.iter().chain(&self.access.flags) {
            match self.assignment(flag) {
                Some(assignment) => before.push_str(&format!("{assignment} ")),
                None => after.push_str(&format!(" {}", quote(flag))),
            }
        }
        for word in words {
            after.push_str(&format!(" {}", quote(word)));
        }
        format!("{before}etcdctl{after}")
    }

    /// `etcdctl` refuses a flag whose variable is set too, so that such a variable is given the flag's value.
    fn assignment(&self, flag: &str) -> Option<String> {
        let (name, value) =
            flag.strip_prefix("--")?.split_once('=').unwrap_or((&flag[2..], "true"));
        let variable = format!("ETCDCTL_{}", name.replace('-', "_").to_uppercase());
        let is_set = self.access.variables.contains(&variable);
        is_set.then(|| format!("{variable}={}", quote(value)))
    }

    /// A transaction, fed to `etcdctl txn` line by line: comparisons, then requests.
    pub(crate) fn transaction(&self, compare: &str, request: &str) -> String {
        let lines = [compare, "", request, "", ""].map(quote).join(" ");
        format!("printf '%s\\n' {lines} | {}", self.line(&["txn"]))
    }

    /// The id that the cluster has given to a member, by one of its peer URLs: known only after it was added.
    pub(crate) fn id_of_added(&self, peer_url: &str) -> String {
        let list = self.line(&["member", "list"]);
        format!("\"$({list} | grep -F {} | cut -d, -f1)\"", quote(peer_url))
    }
}

/// Asks once for what several `etcdctl` would each ask for. It stays in the subshell.
const ASK_PASSWORD: &str = "printf 'Password: ' >&2; stty -echo; read -r ETCDCTL_PASSWORD; stty echo; echo >&2; export ETCDCTL_PASSWORD";

/// Lines to paste together into a shell. They are one command to it, read to its end before the first line runs: a question for a
/// password would take the next line for the answer, and what is asked inside `$(…)` nobody sees.
pub fn script(commands: &[impl AsRef<str>]) -> String {
    let lines: Vec<&str> = commands.iter().map(AsRef::as_ref).collect();
    let starts = |line: &&str| line.starts_with("etcd ") || line.starts_with("quorate-server ");
    if let Some(at) = lines.iter().position(starts).filter(|_| lines.len() > 1) {
        return elsewhere(&lines[..at], lines[at], &lines[at + 1..]);
    }
    let asks = lines.iter().any(|line| line.contains(" --user=") || line.contains("ETCDCTL_USER="));
    // A transaction comes through a pipe, whose first line `etcdctl` would take for the password; the question itself goes into the
    // pipe behind it.
    let is_hidden = |line: &&str| line.contains("$(") || line.contains(" | ");
    let is_simple = lines.len() < 2 && !lines.iter().any(is_hidden);
    // None goes on where the one before has failed: it may have saved what the next one deletes.
    let all = lines.join(" &&\n");
    if !asks || is_simple { all } else { format!("({ASK_PASSWORD}\n{all})") }
}

/// A server among the lines is started on its own machine, and what follows waits for it: both come as comments, so that a paste neither
/// starts it here nor goes on without it.
fn elsewhere(before: &[&str], start: &str, after: &[&str]) -> String {
    let quiet =
        |lines: &[&str]| lines.iter().map(|line| format!("\n#   {line}")).collect::<String>();
    let mut text = script(before);
    text.push_str("\n# On the new member's host:");
    text.push_str(&quiet(&[start]));
    if !after.is_empty() {
        text.push_str("\n# Once it is running:");
        text.push_str(&quiet(after));
    }
    text.trim_start().to_owned()
}

/// A word as a POSIX shell reads it back unchanged.
pub(crate) fn quote(word: &str) -> String {
    shell_word(word.as_bytes())
}

/// Any bytes as a shell reads them back unchanged, with nothing in them that a terminal would not draw.
pub fn shell_word(word: &[u8]) -> String {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"_@%+=:,./-".contains(byte);
    let text = std::str::from_utf8(word).ok();
    match text {
        Some(text) if !word.is_empty() && word.iter().all(is_plain) => return text.to_owned(),
        Some(text) if text.chars().all(is_drawn) => {
            return format!("'{}'", text.replace('\'', "'\\''"));
        }
        _ => {}
    }
    // It would break the line, or is no text: bash, zsh, ksh and POSIX 2024 read this form.
    let mut quoted = "$'".to_owned();
    // Three digits: a hexadecimal escape would swallow the letters behind it.
    let octal = |bytes: &[u8]| bytes.iter().map(|byte| format!("\\{byte:03o}")).collect::<String>();
    for chunk in word.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match letter {
                '\'' | '\\' => quoted.extend(['\\', letter]),
                _ if is_drawn(letter) => quoted.push(letter),
                _ => quoted.push_str(&octal(letter.encode_utf8(&mut [0; 4]).as_bytes())),
            }
        }
        quoted.push_str(&octal(chunk.invalid()));
    }
    quoted + "'"
}

/// Bytes as `etcdctl txn` reads them: a Go string in double quotes.
pub(crate) fn go_quote(bytes: &[u8]) -> String {
    let mut quoted = "\"".to_owned();
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                '"' | '\\' => quoted.extend(['\\', c]),
                c if c.is_control() => {
                    for byte in c.to_string().bytes() {
                        let _ = write!(quoted, "\\x{byte:02x}");
                    }
                }
                c => quoted.push(c),
            }
        }
        for byte in chunk.invalid() {
            let _ = write!(quoted, "\\x{byte:02x}");
        }
    }
    quoted + "\""
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write as _;
    use std::process::{Command, Stdio};

    /// A shell gives back every word as it was, whatever is in it.
    #[test]
    fn shells_read_words_back() {
        let words = [
            "",
            "plain",
            "a b",
            "it's",
            "$(reboot)",
            "`id`",
            "a;b&c|d",
            "*?[x]",
            "~",
            "#x",
            "\\",
            "tab\there",
            "line\nbreak",
            "\u{1b}[31mred7",
            "ünïcödé",
            "!x",
            "--flag=a b",
            "'\n'",
        ];
        for word in words {
            let script = format!("printf %s {}", quote(word));
            let shell = Command::new("bash").args(["-c", &script]).output().unwrap();
            assert_eq!(String::from_utf8_lossy(&shell.stdout), word, "{script}");
        }
        let bytes = b"\xff7\xc3'\n\xe2\x80\xae";
        let script = format!("printf %s {}", shell_word(bytes));
        assert!(script.is_ascii(), "{script}");
        assert_eq!(Command::new("bash").args(["-c", &script]).output().unwrap().stdout, bytes);
    }

    /// Pasted lines that need a password ask once, before the first runs, and stop where one fails.
    #[test]
    fn pasted_lines_ask_once() {
        let lines =
            ["echo --user=root 1$ETCDCTL_PASSWORD", "echo 2$ETCDCTL_PASSWORD", "false", "echo 3"];
        let script = format!("stty() {{ :; }}\n{}", script(&lines));
        let mut shell = Command::new("sh");
        let shell = shell.args(["-c", &script]);
        let mut child = shell.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(b"word\n").unwrap();
        let told = child.wait_with_output().unwrap();
        assert_eq!(String::from_utf8_lossy(&told.stdout), "--user=root 1word\n2word\n");
        assert_eq!(super::script(&["a --user=x"]), "a --user=x");
        assert!(super::script(&["printf x | a --user=x"]).starts_with("(printf 'Password"));
        assert_eq!(super::script(&["a", "b"]), "a &&\nb");
        let expected =
            "a\n# On the new member's host:\n#   quorate-server b\n# Once it is running:\n#   c";
        assert_eq!(super::script(&["a", "quorate-server b", "c"]), expected);
        assert_eq!(super::script(&["etcd b"]), "etcd b");
    }

    /// Where variables are set, a line changes them for itself: `etcdctl` takes no flag beside its variable.
    #[test]
    fn variables_are_set_anew() {
        let flags = vec!["--cacert=/a b/ca.pem".to_owned(), "--user=root".to_owned()];
        let variables = vec!["ETCDCTL_ENDPOINTS".to_owned(), "ETCDCTL_CACERT".to_owned()];
        let access = Access { endpoints: vec!["a:1".into()], flags, variables };
        let etcdctl = Etcdctl { access: &access, anywhere: "a:1".into() };
        let expected =
            "ETCDCTL_ENDPOINTS=a:1 ETCDCTL_CACERT='/a b/ca.pem' etcdctl --user=root get x";
        assert_eq!(etcdctl.line(&["get", "x"]), expected);
    }

    /// Any bytes survive in a transaction.
    #[test]
    fn go_reads_bytes_back() {
        assert_eq!(go_quote(b"a\"b\\c\n\xff)"), r#""a\"b\\c\x0a\xff)""#);
        assert_eq!(go_quote("ä".as_bytes()), "\"ä\"");
    }
}
