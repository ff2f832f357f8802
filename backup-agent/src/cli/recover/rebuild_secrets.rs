//! Hides the passwords in the files that a rebuild shows. The files come from the store, so nothing that could be a command
//! is hidden.

use quorate_backup::format::member_files::{MemberFile, MemberFiles, is_in_unit_directory};

/// How the names of secrets end, in lower case.
const SECRET_NAMES: [&str; 6] =
    ["password=", "password:", "-password ", "etcdctl_user=", "secret=", "secret_access_key="];
const DATA_OPTIONS: [&str; 3] = ["\nEnvironmentFile", "-config-file", "ETCD_CONFIG_FILE"];
const SHELL_OPERATORS: &str = ";|&<>()";

/// Who reads a line.
#[derive(Clone, Copy, PartialEq)]
enum Syntax {
    /// A line of an `EnvironmentFile` or of etcd's config file. Nothing in it is run, and a value reaches to the end of the line.
    Variable,
    /// A unit's `Environment=`. systemd runs nothing in it either, but it may have several variables.
    Environment,
    /// A line that a shell may read.
    Command,
    /// The rest of such a line. Its quotes may enclose a command, as in `sh -c '…'`.
    Continued,
}

/// The lines of `file` that a person must see.
pub fn visible_lines(files: &MemberFiles, file: &MemberFile) -> Vec<String> {
    let is_data = is_only_data(files, file);
    let mut continued = None;
    let mut lines = Vec::new();
    for line in file.visible_text() {
        let syntax = if is_data {
            Syntax::Variable
        } else if continued == Some(Syntax::Environment) {
            Syntax::Environment
        } else if continued.is_some() {
            Syntax::Continued
        } else if is_in_unit_directory(&file.path) && line.trim_start().starts_with("Environment=")
        {
            Syntax::Environment
        } else {
            Syntax::Command
        };
        lines.push(without_secrets(line, syntax));
        continued = line.ends_with('\\').then_some(syntax);
    }
    lines
}

/// Whether the member's files name it, and only as an `EnvironmentFile` or as etcd's config file. A script could run it.
fn is_only_data(files: &MemberFiles, file: &MemberFile) -> bool {
    let path = file.path.to_string_lossy();
    let mut is_named = false;
    for other in files.files().filter(|other| other.path != file.path) {
        for (at, _) in other.text.match_indices(&*path) {
            let option = other.text[..at].trim_end_matches([' ', '=', '-', '"', '\'']);
            if !DATA_OPTIONS.iter().any(|name| option.ends_with(name)) {
                return false;
            }
            is_named = true;
        }
    }
    is_named && !is_in_unit_directory(&file.path)
}

fn without_secrets(line: &str, syntax: Syntax) -> String {
    let lower = line.to_ascii_lowercase();
    let mut shown = String::new();
    let mut position = 0;
    loop {
        let rest = &lower[position..];
        let names = SECRET_NAMES.iter().filter_map(|name| Some(rest.find(name)? + name.len()));
        let Some(start) = names.min().map(|offset| position + offset) else { break };
        let value = line[start..].trim_start();
        let is_shell_assignment = line[..start].ends_with('=') && syntax != Syntax::Variable;
        // In a shell, what follows `NAME= ` is a command.
        let start = if is_shell_assignment { start } else { line.len() - value.len() };
        let (before, value) = line.split_at(start);
        let length = match syntax {
            Syntax::Variable if is_assignment(before) => value.len(),
            Syntax::Variable => literal_length(value, None, false),
            Syntax::Environment => literal_length(value, open_quote(before), false),
            Syntax::Command if is_assignment(before) => literal_length(value, None, true),
            _ if is_flag(before) => literal_length(value, None, true),
            Syntax::Command | Syntax::Continued => inert_length(value),
        };
        shown += &line[position..start];
        if length > 0 {
            shown += "(hidden)";
        }
        position = start + length;
    }
    shown + &line[position..]
}

/// Whether this is all that precedes the value of a shell variable, or of a YAML key.
fn is_assignment(before: &str) -> bool {
    let before = before.trim_start().trim_start_matches("export ").trim_start();
    let name = before.trim_end().trim_end_matches(['=', ':']);
    name.chars().all(|letter| letter.is_ascii_alphanumeric() || "_-".contains(letter))
}

/// Whether this ends with a flag outside of quotes.
fn is_flag(before: &str) -> bool {
    let word = before.split_whitespace().next_back().unwrap_or_default();
    word.starts_with("--") && open_quote(before).is_none()
}

fn open_quote(text: &str) -> Option<char> {
    let quotes = text.chars().filter(|letter| "'\"".contains(*letter));
    quotes.fold(None, |open, quote| match open {
        None => Some(quote),
        Some(_) => open.filter(|open| *open != quote),
    })
}

/// The length of the word that starts `text`, up to the first character at which a shell would do more than read it.
fn literal_length(text: &str, mut quote: Option<char>, is_shell: bool) -> usize {
    let mut letters = text.char_indices();
    while let Some((at, letter)) = letters.next() {
        match (quote, letter) {
            (Some(open), _) if open == letter => quote = None,
            (Some('\''), _) if is_shell => {}
            (_, '\\') if at + 1 == text.len() => return at,
            (_, '\\') => drop(letters.next()),
            (_, '$' | '`') if is_shell => return at,
            (None, '\'' | '"') => quote = Some(letter),
            (None, _) if letter.is_whitespace() => return at,
            (None, _) if is_shell && SHELL_OPERATORS.contains(letter) => return at,
            _ => {}
        }
    }
    // An open quote changes the meaning of the next lines.
    if quote.is_some() && is_shell { inert_length(text) } else { text.len() }
}

fn inert_length(text: &str) -> usize {
    let is_active = |letter: char| {
        letter.is_whitespace() || "$`\\".contains(letter) || SHELL_OPERATORS.contains(letter)
    };
    text.find(is_active).unwrap_or(text.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNIT: &str = "/etc/systemd/system/etcd.service";

    /// The lines of the last file.
    fn shown(texts: &[(&str, &str)]) -> String {
        let file = |(path, text): &(&str, &str)| MemberFile {
            path: path.into(),
            is_members: false,
            group: "root".into(),
            mode: 0o644,
            text: (*text).to_owned(),
        };
        let files = MemberFiles {
            name: "cp1".into(),
            peer_urls: Vec::new(),
            unit: "etcd.service".into(),
            user: "etcd".into(),
            group: "etcd".into(),
            program: "/usr/bin/etcd".into(),
            settings: texts.iter().map(file).collect(),
            certificates: Vec::new(),
            directories: Vec::new(),
            left_out: Vec::new(),
        };
        visible_lines(&files, files.settings.last().unwrap()).join("\n")
    }

    #[test]
    fn an_environment_file_shows_no_password_unless_a_shell_reads_it() {
        let variables = ("/etc/etcd.env", "ETCDCTL_USER=root:a b;$(c)\nETCD_NAME=a");
        let unit = (UNIT, "[Service]\nEnvironmentFile=-/etc/etcd.env");
        assert_eq!(shown(&[unit, variables]), "ETCDCTL_USER=(hidden)\nETCD_NAME=a");
        let flags = ("/etc/etcd.env", r#"OPTS="--discovery-password=a$b --name=c""#);
        assert_eq!(shown(&[unit, flags]), r#"OPTS="--discovery-password=(hidden) --name=c""#);
        let yaml = ("/etc/etcd.yml", "discovery-password:  a$b c");
        let start = (UNIT, "ExecStart=etcd --config-file /etc/etcd.yml");
        assert_eq!(shown(&[start, yaml]), "discovery-password:  (hidden)");
        let script = ("/opt/start", "#!/bin/sh\n. /etc/etcd.env");
        assert!(shown(&[unit, script, variables]).contains("(hidden) b;$(c)"));
    }

    #[test]
    fn a_unit_shows_its_other_variables_and_its_commands() {
        for (line, expected) in [
            (r#"Environment="A_PASSWORD=a b$c" B=1"#, r#"Environment="A_PASSWORD=(hidden) B=1"#),
            (
                "Environment=SECRET='a;b' PASSWORD=c",
                "Environment=SECRET=(hidden) PASSWORD=(hidden)",
            ),
            ("ExecStart=sh -c 'PASSWORD=a;reboot'", "ExecStart=sh -c 'PASSWORD=(hidden);reboot'"),
            (
                "ExecStart=etcd --discovery-password=a",
                "ExecStart=etcd --discovery-password=(hidden)",
            ),
        ] {
            assert_eq!(shown(&[(UNIT, line)]), expected);
        }
        assert!(shown(&[(UNIT, "ExecStart=sh -c \\\nPASSWORD='a;reboot'")]).contains(";reboot"));
    }

    #[test]
    fn a_script_shows_whatever_it_could_run() {
        for (line, expected) in [
            ("export ETCDCTL_USER='root:pa$s w'", "export ETCDCTL_USER=(hidden)"),
            (r#"PASSWORD="a \$b" reboot"#, "PASSWORD=(hidden) reboot"),
            (r#"PASSWORD="a$(reboot)""#, r#"PASSWORD=(hidden)$(reboot)""#),
            ("PASSWORD=a;reboot", "PASSWORD=(hidden);reboot"),
            ("PASSWORD= reboot", "PASSWORD= reboot"),
            (
                "etcd --discovery-password 'a b' --name c",
                "etcd --discovery-password (hidden) --name c",
            ),
            ("sh -c PASSWORD='a;reboot'", "sh -c PASSWORD=(hidden);reboot'"),
        ] {
            assert_eq!(shown(&[("/opt/start", line)]), expected);
        }
    }
}
