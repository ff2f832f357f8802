//! The table format: box-drawing borders, centered upper-case headers and right-aligned cells.

use super::output::{
    Output, file_hash_row, hash_rows, health_rows, member_rows, snapshot_row, status_rows,
};
use quorate_context::Ui;
use unicode_width::UnicodeWidthStr;

/// Returns `None` if this format does not support the output.
pub(super) fn print(ui: &Ui, output: &Output) -> Option<()> {
    let text = match output {
        Output::MemberList(response) => draw(&MEMBER_COLUMNS, &member_rows(response)),
        Output::Health(list) => draw(&HEALTH_COLUMNS, &health_rows(list)),
        Output::Status(list) => draw(&STATUS_COLUMNS, &status_rows(list)),
        Output::HashKv(list) => draw(&HASH_COLUMNS, &hash_rows(list)),
        Output::SnapshotStatus(status) => draw(&SNAPSHOT_COLUMNS, &[snapshot_row(status)]),
        Output::FileHash(hash) => draw(&FILE_HASH_COLUMNS, &[file_hash_row(hash)]),
        _ => return None,
    };
    ui.write(text);
    Some(())
}

const MEMBER_COLUMNS: [&str; 6] =
    ["ID", "STATUS", "NAME", "PEER ADDRS", "CLIENT ADDRS", "IS LEARNER"];
const HEALTH_COLUMNS: [&str; 4] = ["ENDPOINT", "HEALTH", "TOOK", "ERROR"];
const HASH_COLUMNS: [&str; 3] = ["ENDPOINT", "HASH", "HASH REVISION"];
const SNAPSHOT_COLUMNS: [&str; 5] = ["HASH", "REVISION", "TOTAL KEYS", "TOTAL SIZE", "VERSION"];
const FILE_HASH_COLUMNS: [&str; 3] = ["HASH", "HASH REVISION", "COMPACT REVISION"];
const STATUS_COLUMNS: [&str; 16] = [
    "ENDPOINT",
    "ID",
    "VERSION",
    "STORAGE VERSION",
    "DB SIZE",
    "IN USE",
    "PERCENTAGE NOT IN USE",
    "QUOTA",
    "IS LEADER",
    "IS LEARNER",
    "RAFT TERM",
    "RAFT INDEX",
    "RAFT APPLIED INDEX",
    "ERRORS",
    "DOWNGRADE TARGET VERSION",
    "DOWNGRADE ENABLED",
];

/// Renders a table, including the trailing newline.
pub fn draw(columns: &[&str], rows: &[Vec<String>]) -> String {
    let width = |(column, name): (usize, &&str)| {
        rows.iter().map(|row| row[column].width()).fold(name.width(), usize::max)
    };
    let widths: Vec<usize> = columns.iter().enumerate().map(width).collect();
    let rule = |left: char, middle: char, right: char| {
        let bars: Vec<String> = widths.iter().map(|width| "─".repeat(width + 2)).collect();
        format!("{left}{}{right}\n", bars.join(&middle.to_string()))
    };
    let names = columns.iter().zip(&widths).map(|(name, width)| format!("{name:^width$}"));
    let mut out = rule('┌', '┬', '┐');
    out.push_str(&line(names));
    // etcdctl's table library omits the header rule if there are no rows.
    if !rows.is_empty() {
        out.push_str(&rule('├', '┼', '┤'));
    }
    for row in rows {
        out.push_str(&line(row.iter().zip(&widths).map(|(cell, width)| pad(cell, *width))));
    }
    out.push_str(&rule('└', '┴', '┘'));
    out
}

fn line(cells: impl Iterator<Item = String>) -> String {
    let cells: Vec<String> = cells.map(|cell| format!(" {cell} ")).collect();
    format!("│{}│\n", cells.join("│"))
}

fn pad(text: &str, width: usize) -> String {
    format!("{}{text}", " ".repeat(width - text.width()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The layout matches etcdctl 3.7.4.
    #[test]
    fn draws_like_etcdctl() {
        let rows = [vec!["127.0.0.1:1".to_owned(), "7".to_owned(), "1".to_owned()]];
        let expected = "\
┌─────────────┬──────┬───────────────┐
│  ENDPOINT   │ HASH │ HASH REVISION │
├─────────────┼──────┼───────────────┤
│ 127.0.0.1:1 │    7 │             1 │
└─────────────┴──────┴───────────────┘
";
        assert_eq!(draw(&HASH_COLUMNS, &rows), expected);
    }
}
