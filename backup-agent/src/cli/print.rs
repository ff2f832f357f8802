//! Times, paths and phrases that several commands print.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use jiff::tz::TimeZone;
use quorate_advice::Place;
pub use quorate_advice::text::bytes;
use quorate_backup::error::{BackupError, other_stores_hint};
use quorate_context::{Context, Ui};
use quorate_observe::agent_json::{Rejected, Rejection};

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
}
