//! Lays out a plan and its outcome for a terminal of 24 lines.

use std::path::PathBuf;

use jiff::Timestamp;
use quorate_advice::text::ago;
use quorate_cluster::plan::shell_word;
use quorate_context::Ui;
use quorate_context::ui::table;
use quorate_recovery::{Comparison, RecoverySource};

/// The maximum number of sources shown. A store may have thousands of backups.
const SHOWN_MAX: usize = 12;

/// A verdict, labelled rows, and notes. A row without lines is left out.
pub fn plan_text(ui: &Ui, verdict: &str, rows: &[(&str, &[String])], notes: &[String]) -> String {
    let mut text = ui.wrap("", verdict) + "\n";
    for (label, lines) in rows {
        let labels = [*label].into_iter().chain(std::iter::repeat(""));
        text.extend(labels.zip(*lines).map(|(label, line)| ui.wrap(&format!("{label:15}"), line)));
    }
    text + "\n" + &notes.iter().map(|note| ui.wrap("", note)).collect::<String>()
}

pub fn warnings(warnings: &[String]) -> Vec<String> {
    warnings.iter().map(|warning| format!("warning: {warning}")).collect()
}

/// The numbered list of next steps. Only a step's first line is wrapped, because the operator copies the other lines.
pub fn next_text(ui: &Ui, next: &[String]) -> String {
    let entry = |(number, entry): (usize, &String)| {
        let mut lines = entry.lines();
        let first = ui.wrap(&format!("  {number}. "), lines.next().unwrap_or_default());
        lines.fold(first, |text, line| format!("{text}       {}\n", line.trim_start()))
    };
    let entries: String = (1..).zip(next).map(entry).collect();
    if entries.is_empty() { entries } else { format!("Next:\n{entries}") }
}

/// The sources as a table, and the recommendation.
pub fn comparison_text(compared: &Comparison) -> String {
    let now = Timestamp::now();
    let row = |(index, source): (usize, &RecoverySource)| {
        let revision = match source.revision_max - source.revision {
            0 => source.revision.to_string(),
            _ => format!("{} to {}", source.revision, source.revision_max),
        };
        [
            (index + 1).to_string(),
            source.to_string(),
            revision,
            compared.time_of(source).map_or_else(|| "unknown".to_owned(), |at| ago(at, now)),
            source.trust.to_string(),
            compared.loss(source, now),
        ]
    };
    let shown: Vec<_> = compared.sources.iter().enumerate().take(SHOWN_MAX).map(row).collect();
    let header = ["", "SOURCE", "REVISION", "WRITTEN", "CONTENT", "WOULD BE LOST"];
    let mut text = table(&header, &shown);
    if let n_more @ 1.. = compared.sources.len() - shown.len() {
        text.push_str(&format!("and {n_more} more backups: `list` shows them\n"));
    }
    text.push_str(&format!("Recommended: source 1, because {}.\n", compared.reason));
    text
}

pub fn command_line(arguments: &[String]) -> String {
    Vec::from_iter(arguments.iter().map(|word| shell_word(word.as_bytes()))).join(" ")
}

pub fn say(ui: &Ui, text: &str) {
    ui.write_stderr(ui.wrap("", text));
}

/// No shell has expanded it.
pub fn typed_path(text: &str) -> PathBuf {
    let home = std::env::var_os("SUDO_HOME").map(PathBuf::from).or_else(std::env::home_dir);
    let path =
        home.zip(text.strip_prefix("~/")).map_or(text.into(), |(home, rest)| home.join(rest));
    std::path::absolute(&path).unwrap_or(path)
}
