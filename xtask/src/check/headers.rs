//! Checks that every file opens with a `//!` comment, and that `mod.rs` files and the server crates' `lib.rs` files hold only
//! modules and re-exports.

use super::source::{Source, Violation};
use super::{layers, strip};

const HEADER_MIN_CHARS: usize = 18;

/// Prefixes of top-level lines that define something.
const LOGIC: [&str; 9] =
    ["fn ", "async fn ", "struct ", "enum ", "trait ", "impl", "static ", "type ", "macro_rules!"];

pub fn check(sources: &[Source]) -> Vec<Violation> {
    sources.iter().flat_map(|source| header(source).into_iter().chain(logic(source))).collect()
}

fn header(source: &Source) -> Option<Violation> {
    let first = source.text.lines().next().unwrap_or_default();
    let summary = first.strip_prefix("//!").map(str::trim);
    let fault = match summary {
        None => "the file does not open with `//!`. Describe its purpose",
        Some(summary) if summary.chars().count() < HEADER_MIN_CHARS => {
            "the `//!` comment is too short. Describe the file's purpose"
        }
        Some(_) => return None,
    };
    Some(Violation::new(&source.path, 1, format!("{fault}.")))
}

fn logic(source: &Source) -> Vec<Violation> {
    let is_exports_only =
        source.path.ends_with("/mod.rs") || layers::is_server_crate_root(&source.path);
    if !is_exports_only || source.path.contains("/tests/") {
        return Vec::new();
    }
    let without_tests = strip::test_items(&source.code);
    let is_logic = |line: &str| {
        let line = line.strip_prefix("pub(crate) ").or(line.strip_prefix("pub ")).unwrap_or(line);
        LOGIC.iter().any(|word| line.starts_with(word))
    };
    let lines = without_tests.lines().enumerate().filter(|(_, line)| is_logic(line));
    let message = "this file may hold only modules and re-exports. Move this item to a submodule.";
    lines.map(|(n, _)| Violation::new(&source.path, n + 1, message)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(path: &str, text: &str) -> Vec<usize> {
        check(&[Source::new(path, text)]).iter().map(|found| found.line).collect()
    }

    #[test]
    fn missing_and_short_headers_are_caught() {
        assert_eq!(lines("tui/src/a.rs", "use std::fs;"), [1]);
        assert_eq!(lines("tui/src/a.rs", "//! Program entry."), [1]);
        assert!(lines("tui/src/a.rs", "//! Draws the row of one member.").is_empty());
    }

    #[test]
    fn logic_in_mod_and_lib_files_is_caught() {
        let interface = "//! What clients may call.\n\nmod kv;\npub use kv::KvApi;\n";
        assert!(lines("server/src/api/mod.rs", interface).is_empty());
        assert_eq!(lines("server/src/api/mod.rs", &format!("{interface}pub fn go() {{}}\n")), [5]);
        let tests = format!("{interface}#[cfg(test)]\nmod tests {{\nfn go() {{}}\n}}\n");
        assert!(lines("server/src/api/mod.rs", &tests).is_empty());
        assert_eq!(
            lines("crates/server/raft/src/lib.rs", &format!("{interface}pub fn go() {{}}\n")),
            [5]
        );
        assert!(
            lines("crates/shared/sled-sync/src/lib.rs", &format!("{interface}pub fn go() {{}}\n"))
                .is_empty()
        );
    }
}
