//! Proposes the edits of a start script. They are only shown, because a script can do anything.

use super::change::Change;
use super::flags;

/// `None` if there is no obvious place for one of the changes.
pub fn edit(script: &str, changes: &[Change]) -> Option<String> {
    changes.iter().try_fold(script.to_owned(), |text, change| {
        flags::edit_text(&text, change)
            .or_else(|| edit_variable(&text, change))
            .or_else(|| add_flag(&text, change))
    })
}

fn edit_variable(text: &str, change: &Change) -> Option<String> {
    let prefix = format!("{}=", change.variable());
    let line = text.lines().rfind(|line| {
        let assignment = line.trim().trim_start_matches("export ");
        assignment.starts_with(&prefix) && !assignment.contains(' ')
    })?;
    let head = &line[..line.find(&prefix)?];
    let new = change.value.as_ref().map(|value| format!("{head}{prefix}{value}"));
    Some(text.replace(line, &new.unwrap_or_default()))
}

fn add_flag(text: &str, change: &Change) -> Option<String> {
    let anchor = "--data-dir";
    let line = text.lines().rfind(|line| line.contains(anchor) && !line.trim().starts_with('#'))?;
    let with_flag = format!("{} {anchor}", flags::word(change)?);
    Some(text.replace(line, &line.replacen(anchor, &with_flag, 1)))
}
