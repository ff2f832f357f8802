//! Finds the server and its arguments in a command that may start it through a wrapper.

use std::collections::BTreeMap;

use crate::candidate::server_named;
use crate::host::file_name;
use crate::installation::Setting;
use crate::syntax::expand_command;

/// Programs that execute the rest of their command line.
const WRAPPERS: [&str; 9] =
    ["exec", "env", "nice", "ionice", "chrt", "taskset", "numactl", "tini", "dumb-init"];
/// Subcommands that run a proxy, not a member.
const PROXIES: [&str; 2] = ["gateway", "grpc-proxy"];

/// Returns the server program and its arguments, or `None` if the command runs something else.
pub(super) fn server_command(
    words: &[String],
    environment: &BTreeMap<String, Setting>,
) -> Option<(String, Vec<String>)> {
    let words = match file_name(words.first()?) {
        "sh" | "bash" | "dash" => {
            let is_script_flag = |word: &String| word.starts_with('-') && word.ends_with('c');
            script_command(words.get(words.iter().position(is_script_flag)? + 1)?, environment)?
        }
        _ => words.to_vec(),
    };
    let (program, args) = words[server_position(&words)?..].split_first()?;
    is_member(args).then(|| (program.clone(), args.to_vec()))
}

pub(super) fn is_member(args: &[String]) -> bool {
    args.first().is_none_or(|first| !PROXIES.contains(&first.as_str()))
}

fn server_position(words: &[String]) -> Option<usize> {
    let is_assignment = |word: &String| word.contains('=') && !word.starts_with('-');
    let first = words.iter().position(|word| !is_assignment(word))?;
    let is_server = |word: &String| !is_assignment(word) && server_named(word).is_some();
    let server = words.iter().position(is_server)?;
    (server == first || WRAPPERS.contains(&file_name(&words[first]))).then_some(server)
}

/// The line of a shell script that starts the server, as in RHEL's `GOMAXPROCS=$(nproc) /usr/bin/etcd --name="${ETCD_NAME}"`.
fn script_command(script: &str, environment: &BTreeMap<String, Setting>) -> Option<Vec<String>> {
    let script = script.replace("\\\n", " ").replace("&&", "\n").replace("; ", "\n");
    let mut commands = script.lines().filter_map(shlex::split);
    let mut words = commands.find(|words| server_position(words).is_some())?;
    let is_redirection =
        |word: &String| word.starts_with(['|', '>', '&']) || word.starts_with("2>");
    words.truncate(words.iter().position(is_redirection).unwrap_or(words.len()));
    let words: Vec<_> = words.iter().map(|word| with_braces(word)).collect();
    Some(expand_command(&words, |name| environment.get(name).map(|it| it.value.clone())))
}

/// Rewrites `--name=$NAME` to `--name=${NAME}`. A shell expands both, but systemd expands only the second.
fn with_braces(word: &str) -> String {
    let mut parts = word.split('$');
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let end = part.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(part.len());
        let is_whole_word = end + 1 == word.len();
        text += &match part.split_at(end) {
            (name, rest) if !name.is_empty() && !is_whole_word => format!("${{{name}}}{rest}"),
            _ => format!("${part}"),
        };
    }
    text
}
