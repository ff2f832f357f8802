//! Hides the passwords in the files that a rebuild shows. The files come from the store, so nothing that could be a command
//! or another setting is hidden.

use quorate_backup::format::member_files::{MemberFile, MemberFiles, is_in_unit_directory};
use quorate_host::installation::syntax::{Directive, expand_specifiers, parse_unit, split_words};

/// What precedes a secret, in lower case.
const SECRET_NAMES: [(&str, Secret); 16] = [
    ("password=", Secret::Value),
    ("password:", Secret::Value),
    ("password\":", Secret::Value),
    ("-password ", Secret::Value),
    ("passwd=", Secret::Value),
    ("_pass=", Secret::Value),
    ("secret=", Secret::Value),
    ("secret_access_key=", Secret::Value),
    ("user=", Secret::Credentials),
    ("user:", Secret::Credentials),
    ("-user ", Secret::Credentials),
    ("username=", Secret::Credentials),
    ("-username ", Secret::Credentials),
    ("user add ", Secret::Credentials),
    (" -u ", Secret::Credentials),
    ("://", Secret::InUrl),
];
const DATA_OPTIONS: [&str; 3] = ["\nEnvironmentFile", "-config-file", "ETCD_CONFIG_FILE"];
const HIDDEN: &str = "(hidden)";
const COMMENT_SIGNS: [char; 2] = ['#', ';'];
const SHELL_OPERATORS: &str = ";|&<>()";
/// These programs pass no argument to a shell.
const ETCD_PROGRAMS: [&str; 5] = ["etcd", "etcdctl", "etcdutl", "quorate", "quorate-server"];

#[derive(Clone, Copy)]
enum Secret {
    Value,
    /// `NAME:PASSWORD`. A name alone is no secret.
    Credentials,
    /// The same, before a URL's host.
    InUrl,
}

impl Secret {
    /// How many bytes at the start of `value` are secret.
    fn length(self, value: &str) -> usize {
        let credentials = match self {
            Self::Value => return value.len(),
            Self::Credentials => value,
            Self::InUrl => {
                let authority = value.split('/').next().unwrap_or_default();
                authority.rsplit_once('@').unwrap_or_default().0
            }
        };
        if credentials.contains(':') { credentials.len() } else { 0 }
    }
}

/// Who reads a line.
#[derive(Clone, Copy, PartialEq)]
enum Syntax {
    /// A line of an `EnvironmentFile` or of etcd's config file, or one word of a unit. Nothing in it is run.
    Variable,
    /// A line that a shell may read.
    Command,
    /// The rest of such a line. Its quotes may enclose a command, as in `sh -c '…'`.
    Continued,
}

/// The lines of `file` that a person must see.
pub fn visible_lines(files: &MemberFiles, file: &MemberFile) -> Vec<String> {
    if is_in_unit_directory(&file.path) {
        return unit_lines(&file.text);
    }
    let lines = file.visible_text();
    if is_only_data(files, file) {
        return lines.iter().map(|line| without_secrets(line, Syntax::Variable)).collect();
    }
    script_lines(&lines)
}

fn script_lines(lines: &[&str]) -> Vec<String> {
    let mut syntax = Syntax::Command;
    let mut shown = Vec::new();
    for line in lines {
        shown.push(without_secrets(line, syntax));
        syntax = if line.ends_with('\\') { Syntax::Continued } else { Syntax::Command };
    }
    shown
}

/// A directive with a secret that no shell reads is shown on one line, with its words as systemd splits them.
fn unit_lines(text: &str) -> Vec<String> {
    let lines = Vec::from_iter(text.lines());
    let mut shown = script_lines(&lines);
    for directive in parse_unit(text) {
        let Some(line) = directive_without_secrets(&directive) else { continue };
        for number in directive.lines.clone() {
            if !lines[number].trim_start().starts_with(COMMENT_SIGNS) {
                shown[number].clear();
            }
        }
        shown[*directive.lines.start()] = line;
    }
    for (number, line) in lines.iter().enumerate() {
        let Some(comment) = line.trim_start().strip_prefix(COMMENT_SIGNS) else { continue };
        if let Some(line) = parse_unit(comment).first().and_then(directive_without_secrets) {
            shown[number] = format!("#{line}");
        }
    }
    shown.retain(|line| !line.trim().is_empty());
    shown
}

/// `None` if the directive has no secret, or if a shell may read it.
fn directive_without_secrets(directive: &Directive) -> Option<String> {
    let words = split_words(&directive.value);
    let is_command = directive.key.starts_with("Exec");
    if directive.key != "Environment" && !(is_command && runs_only_etcd(&words)) {
        return None;
    }
    // systemd also ends a line at these.
    if directive.value.contains(['\r', '\0']) {
        return None;
    }
    let mut shown = Vec::new();
    let mut before = String::new();
    for word in &words {
        let name = SECRET_NAMES.iter().find(|(name, _)| before.ends_with(name));
        let is_secret = name.is_some_and(|(_, secret)| secret.length(word) > 0);
        if is_command && is_secret && !word.starts_with("--") {
            shown.push(HIDDEN.to_owned());
        } else {
            shown.push(without_secrets(word, Syntax::Variable));
        }
        before += &word.to_ascii_lowercase();
        before.push(' ');
    }
    if shown == words {
        return None;
    }
    let quote = |word: &String| {
        if word.contains(char::is_whitespace) { format!("\"{word}\"") } else { word.clone() }
    };
    Some(format!("{}={}", directive.key, Vec::from_iter(shown.iter().map(quote)).join(" ")))
}

/// A word `;` starts another command, and the prefix `|` has systemd use a shell.
fn runs_only_etcd(words: &[String]) -> bool {
    let Some(program) = words.first() else { return false };
    let name = program.rsplit('/').next().unwrap_or_default().trim_start_matches(['-', '+', '!']);
    ETCD_PROGRAMS.contains(&name) && !program.contains('|') && !words.iter().any(|word| word == ";")
}

/// Whether the member's files name it, and only as an `EnvironmentFile` or as etcd's config file. A script could run it.
fn is_only_data(files: &MemberFiles, file: &MemberFile) -> bool {
    let path = file.path.to_string_lossy();
    let mut is_named = false;
    for other in files.files().filter(|other| other.path != file.path) {
        let text = expand_specifiers(&files.unit, &other.text, |_| None);
        let lines = text.lines().map(str::trim_start).filter(|line| !line.starts_with('#'));
        let text = String::from_iter(lines.flat_map(|line| ["\n", line]));
        for (at, _) in text.match_indices(&*path) {
            let option = text[..at].trim_end_matches([' ', '=', '-', '"', '\'']);
            if !DATA_OPTIONS.iter().any(|name| option.ends_with(name)) {
                return false;
            }
            is_named = true;
        }
    }
    is_named
}

fn without_secrets(line: &str, syntax: Syntax) -> String {
    let lower = line.to_ascii_lowercase();
    let mut shown = String::new();
    let mut position = 0;
    loop {
        let rest = &lower[position..];
        let found =
            |&(name, secret): &(&str, Secret)| Some((rest.find(name)? + name.len(), secret));
        let first = SECRET_NAMES.iter().filter_map(found).min_by_key(|(offset, _)| *offset);
        let Some((offset, secret)) = first else { break };
        let start = position + offset;
        let value = line[start..].trim_start();
        let is_shell_assignment = line[..start].ends_with('=') && syntax != Syntax::Variable;
        // In a shell, what follows `NAME= ` is a command.
        let start = if is_shell_assignment { start } else { line.len() - value.len() };
        let (before, value) = line.split_at(start);
        let length = match syntax {
            _ if is_flag(before) && !before.ends_with('=') && value.starts_with("--") => 0,
            Syntax::Variable if is_assignment(before) => value.len(),
            Syntax::Variable => literal_length(value, false),
            Syntax::Command if is_assignment(before) => literal_length(value, true),
            _ if is_flag(before) => literal_length(value, true),
            Syntax::Command | Syntax::Continued => inert_length(value),
        };
        let length = before_next_setting(&value[..length], before.trim_end().ends_with(':')).len();
        // The `@` of a URL may follow a part that stays visible.
        let word_length = value.find(char::is_whitespace).unwrap_or(value.len());
        let length = length.min(secret.length(&value[..length.max(word_length)]));
        shown += &line[position..start];
        if length > 0 {
            shown += HIDDEN;
        }
        position = start + length;
    }
    shown + &line[position..]
}

/// Cuts `value` before whatever looks like another line, flag, variable or YAML key. A quote or a bracket on an earlier line
/// can make it one.
fn before_next_setting(value: &str, is_yaml: bool) -> &str {
    let starts_setting = |&(at, letter): &(usize, char)| {
        let rest = value[at + letter.len_utf8()..].trim_start_matches([' ', '"', '\'']);
        let word = rest.split(' ').next().unwrap_or_default();
        match letter {
            ' ' | '\t' => word.starts_with('-') || word.contains('='),
            ',' => is_yaml && word.contains(':'),
            _ => letter.is_control(),
        }
    };
    &value[..value.char_indices().find(starts_setting).map_or(value.len(), |(at, _)| at)]
}

/// Whether this is all that precedes the value of a shell variable, or of a YAML key.
fn is_assignment(before: &str) -> bool {
    let before =
        before.trim_start_matches([' ', '\t', '#']).trim_start_matches("export ").trim_start();
    let name = before.trim_end().trim_end_matches(['=', ':']);
    name.chars().all(|letter| letter.is_ascii_alphanumeric() || "_-".contains(letter))
}

/// Whether this ends with a flag outside of quotes.
fn is_flag(before: &str) -> bool {
    let word = before.split_whitespace().next_back().unwrap_or_default();
    word.starts_with("--") && open_quote(before).is_none()
}

fn open_quote(text: &str) -> Option<char> {
    let mut open = None;
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        match (open, letter) {
            (Some(quote), _) if quote == letter => open = None,
            (None | Some('"'), '\\') => drop(letters.next()),
            (None, '\'' | '"') => open = Some(letter),
            _ => {}
        }
    }
    open
}

/// The length of the word that starts `text`, up to the first character at which a shell would do more than read it.
fn literal_length(text: &str, is_shell: bool) -> usize {
    let mut quote = None;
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
        let debian = (UNIT, "# Edit /etc/default/etcd\nEnvironmentFile=-/etc/default/%p");
        let defaults = ("/etc/default/etcd", "ETCDCTL_USERNAME=a:b&c\nROOT_PASS=\"a$$b\"");
        assert_eq!(shown(&[debian, defaults]), "ETCDCTL_USERNAME=(hidden)\nROOT_PASS=(hidden)");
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
            (r#"Environment="A_PASSWORD=a b$c" B=1"#, "Environment=A_PASSWORD=(hidden) B=1"),
            (
                r#"Environment=A=\" PASSWORD=x B=false"#,
                r#"Environment=A=" PASSWORD=(hidden) B=false"#,
            ),
            (r"Environment=A=--password=a\040--b", r#"Environment="A=--password=(hidden) --b""#),
            ("Environment=A=1 \\\n#B=2\nPASSWORD=a;b", "Environment=A=1 PASSWORD=(hidden)\n#B=2"),
            ("ExecStop=etcdctl user add a:b;c", "ExecStop=etcdctl user add (hidden)"),
            ("# Environment='PASSWORD=a b'", "#Environment=PASSWORD=(hidden)"),
            ("Environment=P=http://ana:a%20b@proxy:80/", "Environment=P=http://(hidden)@proxy:80/"),
            (
                "ExecStartPost=etcdctl --user root:a get b",
                "ExecStartPost=etcdctl --user (hidden) get b",
            ),
            ("ExecStop=-/bin/etcdctl '--user=root:a $b'", "ExecStop=-/bin/etcdctl --user=(hidden)"),
            ("ExecStop=curl -u root:a http://b:1", "ExecStop=curl -u (hidden) http://b:1"),
            (
                "Environment=SECRET='a;b' PASSWORD=c",
                "Environment=SECRET=(hidden) PASSWORD=(hidden)",
            ),
            ("ExecStart=sh -c 'PASSWORD=a;reboot'", "ExecStart=sh -c 'PASSWORD=(hidden);reboot'"),
            (
                "ExecStart=etcd \\\n  --discovery-password=a;b \\\n  --name c",
                "ExecStart=etcd --discovery-password=(hidden) --name c",
            ),
        ] {
            assert_eq!(shown(&[(UNIT, line)]), expected);
        }
    }

    #[test]
    fn a_password_cannot_hide_a_command_or_a_setting() {
        for unit in [
            "ExecStart=sh -c \\\nPASSWORD='a;reboot'",
            "Environment=A=\\\\\nExecStart=sh -c 'PASSWORD=a;reboot'",
            "Environment=\"PASSWORD=a\rExecStart=reboot",
            "ExecStart=etcd \"a \\\n\" --password=b ; reboot",
            "ExecStart=etcd ; sh -c PASSWORD=a;reboot",
            "ExecStart=|/bin/etcd --password=a;reboot",
            "ExecStart=etcd --password --reboot",
        ] {
            assert!(shown(&[(UNIT, unit)]).contains("reboot"), "{unit}");
        }
        let unit = (UNIT, "[Service]\nEnvironmentFile=/etc/a\nExecStart=etcd --config-file=/etc/a");
        for text in [
            "OPTS=\"\\\n--password=a --client-cert-auth=false\"",
            "{\ndiscovery-password: a, client-cert-auth: false}",
            r#"{"discovery-password":"a","client-cert-auth":false}"#,
        ] {
            let shown = shown(&[unit, ("/etc/a", text)]);
            assert!(shown.contains("(hidden)") && shown.contains("client-cert-auth"), "{shown}");
        }
    }

    #[test]
    fn lines_without_a_password_are_shown_as_written() {
        let unit = "User=etcd\nExecStart=etcd \\\n  --name 'a' --peers a=http://b:1,c=http://d:2\nExecStop=etcdctl --user root";
        assert_eq!(shown(&[(UNIT, unit)]), unit);
    }

    #[test]
    fn a_script_shows_whatever_it_could_run() {
        for (line, expected) in [
            ("export ETCDCTL_USER='root:pa$s w'", "export ETCDCTL_USER=(hidden)"),
            (r#"PASSWORD="a \$b" reboot"#, "PASSWORD=(hidden) reboot"),
            (r#"PASSWORD="a$(reboot)""#, r#"PASSWORD=(hidden)$(reboot)""#),
            ("PASSWORD=a;reboot", "PASSWORD=(hidden);reboot"),
            ("etcdctl --user 'root:a b' get c", "etcdctl --user (hidden) get c"),
            ("curl http://ana:a&b@c/", "curl http://(hidden)&b@c/"),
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
