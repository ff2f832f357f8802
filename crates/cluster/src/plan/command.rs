//! Builds the `etcdctl` command equivalent to each step, quoted so that it is safe to paste into a shell.

use std::fmt::Write as _;

use super::Target;
use crate::model::{Access, ClusterSnapshot, MemberId, MemberSnapshot};
use crate::text::is_drawn;

/// Builds commands for one cluster.
pub(crate) struct Etcdctl<'a> {
    access: &'a Access,
    /// The endpoint for requests that any member can handle.
    anywhere: String,
}

impl<'a> Etcdctl<'a> {
    /// Targets the leader, otherwise a responding voter, otherwise the configured endpoints.
    pub(crate) fn of(cluster: &'a ClusterSnapshot) -> Self {
        Self::without(cluster, None)
    }

    /// Like [`Etcdctl::of`], for commands that must still work once the member `leaving` is gone.
    pub(super) fn without(cluster: &'a ClusterSnapshot, leaving: Option<MemberId>) -> Self {
        let answers = |member: &&MemberSnapshot| {
            !member.is_learner && member.state.is_reached() && Some(member.id) != leaving
        };
        let leader = cluster.leader_member().filter(answers);
        let asked = leader.or_else(|| cluster.members.iter().find(answers));
        let endpoint = asked.and_then(|member| match cluster.is_behind_balancer(member) {
            true => member.endpoint.clone(),
            false => Some(Target::of(cluster, member).url().to_owned()),
        });
        let anywhere = endpoint.unwrap_or_else(|| cluster.access.endpoints.join(","));
        Self { access: &cluster.access, anywhere }
    }

    /// A command for any member. Arguments are quoted as needed.
    pub(crate) fn line(&self, words: &[&str]) -> String {
        self.build("etcdctl", &self.anywhere, words)
    }

    /// A command that only `quoratectl` has. It takes the same flags and variables.
    pub(crate) fn quoratectl(&self, words: &[&str]) -> String {
        self.build("quoratectl", &self.anywhere, words)
    }

    /// A command for these members, each at its own URL.
    pub(crate) fn at(&self, targets: &[Target], words: &[&str]) -> String {
        let urls: Vec<&str> = targets.iter().map(Target::url).collect();
        self.build("etcdctl", &urls.join(","), words)
    }

    fn build(&self, program: &str, endpoint: &str, words: &[&str]) -> String {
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
        format!("{before}{program}{after}")
    }

    /// `etcdctl` rejects a flag whose environment variable is also set, so the variable is overridden instead.
    fn assignment(&self, flag: &str) -> Option<String> {
        let (name, value) =
            flag.strip_prefix("--")?.split_once('=').unwrap_or((&flag[2..], "true"));
        let variable = format!("ETCDCTL_{}", name.replace('-', "_").to_uppercase());
        let is_set = self.access.variables.contains(&variable);
        is_set.then(|| format!("{variable}={}", quote(value)))
    }

    /// A transaction piped to `etcdctl txn`: the comparison, then the request.
    pub(crate) fn transaction(&self, compare: &str, request: &str) -> String {
        let lines = [compare, "", request, "", ""].map(quote).join(" ");
        format!("printf '%s\\n' {lines} | {}", self.line(&["txn"]))
    }

    /// A shell expression that looks up a new member's ID by peer URL. The ID is only known once it has been added.
    pub(crate) fn id_of_added(&self, peer_url: &str) -> String {
        let list = self.line(&["member", "list"]);
        format!("\"$({list} | grep -F {} | cut -d, -f1)\"", quote(peer_url))
    }
}

/// Prompts once for the password that each `etcdctl` would ask for. The password stays inside the subshell.
const ASK_PASSWORD: &str = "printf 'Password: ' >&2; stty -echo; read -r ETCDCTL_PASSWORD; stty echo; echo >&2; export ETCDCTL_PASSWORD";

/// Joins commands so that the shell reads all of them before running the first. Otherwise a password prompt would
/// consume the next pasted line, and a prompt inside `$(…)` would be invisible.
pub fn script(commands: &[impl AsRef<str>]) -> String {
    let lines: Vec<&str> = commands.iter().map(AsRef::as_ref).collect();
    let starts = |line: &&str| line.starts_with("etcd ") || line.starts_with("quorate-server ");
    if let Some(at) = lines.iter().position(starts).filter(|_| lines.len() > 1) {
        return elsewhere(&lines[..at], lines[at], &lines[at + 1..]);
    }
    let asks = lines.iter().any(|line| line.contains(" --user=") || line.contains("ETCDCTL_USER="));
    // In a pipeline, `etcdctl` would read the first input line as the password, and its prompt would be piped to the
    // next command instead of being shown.
    let is_hidden = |line: &&str| line.contains("$(") || line.contains(" | ");
    let is_simple = lines.len() < 2 && !lines.iter().any(is_hidden);
    // Stop at the first failure: a command may be saving what the next one deletes.
    let all = lines.join(" &&\n");
    if !asks || is_simple { all } else { format!("({ASK_PASSWORD}\n{all})") }
}

/// Formats a plan that starts a server on another host. The start command is commented out, so that pasting the text
/// does not start the server on this host. So are the commands after it, which need the server to be running.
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

/// Quotes a word for a POSIX shell.
pub(crate) fn quote(word: &str) -> String {
    shell_word(word.as_bytes())
}

/// Quotes arbitrary bytes for a shell, using only printable characters.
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
    // Control characters or invalid UTF-8 need `$'…'`, which bash, zsh, ksh and POSIX 2024 support.
    let mut quoted = "$'".to_owned();
    // Three octal digits, because a hex escape could swallow the characters after it.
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

/// Quotes bytes as a Go string literal, which is what `etcdctl txn` parses.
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

    /// Every quoted word survives a round trip through the shell.
    #[test]
    fn shell_quoting_round_trips() {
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

    /// Pasted commands prompt for the password once, up front, and stop at the first failure.
    #[test]
    fn pasted_commands_prompt_once() {
        let lines =
            ["echo --user=root 1$ETCDCTL_PASSWORD", "echo 2$ETCDCTL_PASSWORD", "false", "echo 3"];
        let script = format!("stty() {{ :; }}\n{}", script(&lines));
        let mut shell = Command::new("sh");
        let shell = shell.args(["-c", &script]);
        let mut child = shell.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(b"word\n").unwrap();
        let child_output = child.wait_with_output().unwrap();
        assert_eq!(String::from_utf8_lossy(&child_output.stdout), "--user=root 1word\n2word\n");
        assert_eq!(super::script(&["a --user=x"]), "a --user=x");
        assert!(super::script(&["printf x | a --user=x"]).starts_with("(printf 'Password"));
        assert_eq!(super::script(&["a", "b"]), "a &&\nb");
        let expected =
            "a\n# On the new member's host:\n#   quorate-server b\n# Once it is running:\n#   c";
        assert_eq!(super::script(&["a", "quorate-server b", "c"]), expected);
        assert_eq!(super::script(&["etcd b"]), "etcd b");
    }

    /// A command overrides variables that are set, because `etcdctl` rejects a flag that duplicates one.
    #[test]
    fn set_variables_are_overridden() {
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
    fn go_quoting_escapes_all_bytes() {
        assert_eq!(go_quote(b"a\"b\\c\n\xff)"), r#""a\"b\\c\x0a\xff)""#);
        assert_eq!(go_quote("ä".as_bytes()), "\"ä\"");
    }
}
