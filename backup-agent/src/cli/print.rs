//! Results on standard output: a plain table or one JSON document.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use jiff::tz::TimeZone;
use quorate_advice::Place;
pub use quorate_advice::text::bytes;
use quorate_advice::text::is_printable;
use quorate_backup::error::{BackupError, other_stores_hint};
use quorate_context::{Context, Ui};
use quorate_observe::agent_json::{Rejected, Rejection};
use serde::Serialize;

const WIDTH_MAX: usize = 100;

pub fn json(value: &impl Serialize) {
    match serde_json::to_string_pretty(value) {
        Ok(text) => println!("{text}"),
        // Only a bug can cause this: all printed types are plain data.
        Err(error) => eprintln!("error: result cannot be printed as JSON: {error}"),
    }
}

/// Prints rows under a header, columns aligned by two spaces.
pub fn table<const N: usize>(header: [&str; N], rows: &[[String; N]]) {
    print!("{}", table_text(header, rows));
}

/// Formats a table as a string.
pub fn table_text<const N: usize>(header: [&str; N], rows: &[[String; N]]) -> String {
    let mut widths = header.map(|title| title.chars().count());
    for row in rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(cell.chars().count());
        }
    }
    let mut text = String::new();
    let mut line = |cells: [&str; N]| {
        let padded = cells.iter().zip(widths).map(|(cell, width)| format!("{cell:<width$}"));
        text.push_str(padded.collect::<Vec<_>>().join("  ").trim_end());
        text.push('\n');
    };
    line(header);
    rows.iter().for_each(|row| line(row.each_ref().map(String::as_str)));
    text
}

/// Wraps a paragraph at the terminal's width, or at 100 columns. Further lines are indented as far as
/// `label` reaches. A word is never split, so paths and URLs can be copied.
pub fn wrap(label: &str, text: &str) -> String {
    let columns = rustix::termios::tcgetwinsize(std::io::stdout()).map_or(0, |size| size.ws_col);
    let width = if columns == 0 { WIDTH_MAX } else { usize::from(columns).min(WIDTH_MAX) };
    wrap_at(width, label, text)
}

/// Like [`wrap`], at a fixed width.
pub fn wrap_at(width: usize, label: &str, text: &str) -> String {
    let indent = label.chars().count();
    let (mut wrapped, mut column) = (label.to_owned(), indent);
    for word in text.split_whitespace() {
        let word: String = word.chars().filter(|letter| is_printable(*letter)).collect();
        let length = word.chars().count();
        if column > indent {
            let fits = column + 1 + length <= width;
            wrapped.push_str(&if fits { " ".to_owned() } else { format!("\n{:indent$}", "") });
            column = if fits { column + 1 } else { indent };
        }
        wrapped.push_str(&word);
        column += length;
    }
    wrapped + "\n"
}

/// For a command that succeeds without backups. Prints to standard error.
pub fn other_stores(ui: &Ui, urls: &[String]) {
    if let Some(hint) = other_stores_hint(urls) {
        ui.hint(hint.render(&Place::default()));
    }
}

fn by_directory(paths: &[PathBuf]) -> BTreeMap<&Path, Vec<&Path>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for path in paths {
        groups.entry(path.parent().unwrap_or(path)).or_default().push(path.as_path());
    }
    groups
}

/// One line for each directory, which names all of its files.
pub fn paths_by_directory(paths: &[PathBuf]) -> Vec<String> {
    let line = |(directory, files): (&Path, Vec<&Path>)| {
        if let [only] = files[..] {
            return only.display().to_string();
        }
        let names = files.iter().map(|file| file.file_name().unwrap_or_default().to_string_lossy());
        format!("{} in {}", Vec::from_iter(names).join(", "), directory.display())
    };
    by_directory(paths).into_iter().map(line).collect()
}

/// Names a directory in place of several files in or below it.
pub fn summarize_paths(paths: &[PathBuf]) -> String {
    let mut named: Vec<&Path> = Vec::new();
    for (directory, files) in by_directory(paths) {
        if !named.iter().any(|above| directory.starts_with(above)) {
            named.push(if let [only] = files[..] { only } else { directory });
        }
    }
    Vec::from_iter(named.iter().map(|path| path.to_string_lossy())).join(" and ")
}

/// What follows a backup's ID if the state at `revision` is newer than that backup.
pub fn and_deltas(revision: i64, backup_revision: i64) -> &'static str {
    if revision > backup_revision { " and its deltas" } else { "" }
}

/// A time to the second, in UTC.
pub fn time(at: Timestamp) -> String {
    at.to_zoned(TimeZone::UTC).strftime("%Y-%m-%d %H:%M:%SZ").to_string()
}

/// Rounds up, for the start of a period. The printed time then lies within that period.
pub fn time_after(at: Timestamp) -> String {
    let second = at.as_second() + i64::from(at.subsec_nanosecond() > 0);
    time(Timestamp::from_second(second).unwrap_or(at))
}

/// For a dashboard that runs `list` or `fetch` through `ssh` or another wrapper.
pub fn failure_as_json(context: &Context, error: &BackupError) {
    if context.ui.is_json() {
        context.ui.json(&rejected(error, &context.place));
    }
}

pub fn rejected(error: &BackupError, place: &Place) -> Rejected {
    let is_setting = matches!(error, BackupError::Configuration { .. });
    Rejected {
        error: if is_setting { Rejection::InvalidSettings } else { Rejection::Failed },
        message: Some(error.to_string()),
        hint: error.hint().map(|hint| hint.render(place)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_start_of_a_period_is_rounded_up() {
        let printed = |text: &str| time_after(text.parse().expect("a time"));
        assert_eq!(printed("2026-12-30T10:23:01.3Z"), "2026-12-30 10:23:02Z");
        assert_eq!(printed("2026-12-30T10:23:01Z"), "2026-12-30 10:23:01Z");
    }

    #[test]
    fn aligns_columns() {
        let rows = [["a".into(), "bbbb".into()], ["cccc".into(), "d".into()]];
        assert_eq!(table_text(["X", "Y"], &rows), "X     Y\na     bbbb\ncccc  d\n");
    }

    #[test]
    fn wraps_between_words_under_the_label() {
        let path = "p".repeat(120);
        assert_eq!(
            wrap("To  ", &format!("a b {path} \x1bc")),
            format!("To  a b\n    {path}\n    c\n")
        );
    }
}
