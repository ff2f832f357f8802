//! Limits the length of files and functions.

use super::source::{Source, Violation};
use super::strip;

/// A longer file must justify its length in its header: `//! Long because …`.
const FILE_REASON_LINES: usize = 500;
const FILE_MAX_LINES: usize = 800;
/// Excludes blank lines and comments. Tests are exempt, because a scenario reads best from top to bottom.
const FUNCTION_MAX_LINES: usize = 70;

pub fn check(sources: &[Source]) -> Vec<Violation> {
    sources.iter().flat_map(|source| file(source).into_iter().chain(functions(source))).collect()
}

fn file(source: &Source) -> Option<Violation> {
    let lines = source.text.lines().count();
    let has_reason = source
        .text
        .lines()
        .take_while(|line| line.starts_with("//!"))
        .any(|line| line.starts_with("//! Long because "));
    let message = if lines > FILE_MAX_LINES {
        format!("{lines} lines; the limit is {FILE_MAX_LINES}. Split the file by responsibility.")
    } else if lines > FILE_REASON_LINES && !has_reason {
        format!("{lines} lines. Split the file, or justify it in its header: `//! Long because …`.")
    } else {
        return None;
    };
    Some(Violation::new(&source.path, 0, message))
}

fn functions(source: &Source) -> Vec<Violation> {
    let code = &source.product;
    let mut found = Vec::new();
    for (at, _) in code.match_indices("fn ") {
        let before = code[..at].chars().next_back();
        if before.is_some_and(|c| c.is_alphanumeric() || c == '_') {
            continue;
        }
        let end = strip::item_end(code, at);
        let name: String =
            code[at + 3..].chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
        let lines = code[at..end].lines().filter(|line| !line.trim().is_empty()).count();
        let limit = FUNCTION_MAX_LINES;
        if !name.is_empty() && lines > limit {
            let line = code[..at].matches('\n').count() + 1;
            let message =
                format!("`{name}` has {lines} lines; the limit is {limit}. Extract a function.");
            found.push(Violation::new(&source.path, line, message));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(text: &str) -> Vec<String> {
        check(&[Source::new("tui/src/a.rs", text)]).into_iter().map(|found| found.message).collect()
    }

    #[test]
    fn long_files_are_caught() {
        let header = "//! Draws the row of one member.\n";
        let reason = format!("{header}//! Long because the table is one thing.\n");
        assert!(message(&format!("{header}{}", "const A: u8 = 1;\n".repeat(400))).is_empty());
        assert_eq!(message(&format!("{header}{}", "const A: u8 = 1;\n".repeat(600))).len(), 1);
        assert!(message(&format!("{reason}{}", "const A: u8 = 1;\n".repeat(600))).is_empty());
        assert_eq!(message(&format!("{reason}{}", "const A: u8 = 1;\n".repeat(900))).len(), 1);
    }

    #[test]
    fn long_functions_are_caught() {
        let body = |line: &str, n| format!("fn f() {{\n{}}}\n", line.repeat(n));
        assert_eq!(message(&body("    go();\n", 71)).len(), 1);
        assert!(message(&body("    go();\n    // Why.\n\n", 60)).is_empty());
        assert!(
            message(&format!("#[cfg(test)]\nmod tests {{\n{}}}", body("go();\n", 90))).is_empty()
        );
    }
}
