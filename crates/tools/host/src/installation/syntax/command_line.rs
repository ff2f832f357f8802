//! etcd's command line, and the names of its variables.

use std::ops::Range;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flag {
    /// Without dashes.
    pub name: String,
    /// `true` for a switch without a value.
    pub value: String,
    /// The one or two arguments that make up the flag.
    pub args: Range<usize>,
}

/// Parses `--name=value`, `--name value` and `--switch`, each also with a single dash. `args` excludes the program.
///
/// etcd takes no positional arguments, so a word after a flag is its value. No table of switches is needed.
pub fn parse_flags(args: &[String]) -> Vec<Flag> {
    let is_flag = |arg: &str| {
        arg.starts_with('-') && arg.trim_start_matches('-').starts_with(char::is_alphabetic)
    };
    let mut flags = Vec::new();
    for (index, arg) in args.iter().enumerate().filter(|(_, arg)| is_flag(arg)) {
        let text = arg.trim_start_matches('-');
        let (name, value, count) = match (text.split_once('='), args.get(index + 1)) {
            (Some((name, value)), _) => (name, value, 1),
            (None, Some(next)) if !is_flag(next) => (text, next.as_str(), 2),
            (None, _) => (text, "true", 1),
        };
        let args = index..index + count;
        flags.push(Flag { name: name.to_owned(), value: value.to_owned(), args });
    }
    flags
}

/// `data-dir` for `ETCD_DATA_DIR`.
pub fn flag_name(variable: &str) -> Option<String> {
    let name = variable.strip_prefix("ETCD_").filter(|name| !name.contains(char::is_lowercase))?;
    Some(name.to_lowercase().replace('_', "-"))
}

/// `ETCD_DATA_DIR` for `data-dir`.
pub fn variable_name(flag: &str) -> String {
    format!("ETCD_{}", flag.to_uppercase().replace('-', "_"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_parse_as_in_go() {
        let args = "--name=a=b -data-dir /d --auto-tls --quota-backend-bytes -1 --pre-vote";
        let args: Vec<_> = args.split(' ').map(str::to_owned).collect();
        let flags = parse_flags(&args);
        let flags = flags.iter().map(|flag| (&*flag.name, &*flag.value, flag.args.clone()));
        let expected = [
            ("name", "a=b", 0..1),
            ("data-dir", "/d", 1..3),
            ("auto-tls", "true", 3..4),
            ("quota-backend-bytes", "-1", 4..6),
            ("pre-vote", "true", 6..7),
        ];
        assert_eq!(Vec::from_iter(flags), expected);
    }
}
