//! The questions of a manual recovery. They are plain prompts, because it also runs in rescue shells.

use std::path::{Path, PathBuf};

use quorate_context::Ui;
use quorate_recovery::{
    Comparison, Directory, Origin, RecoverySource, check_data_dir, data_dir_of,
};

use super::screen::{comparison_text, typed_path};

/// The answer that selects no further data directory.
const NONE: &str = "none";

/// `own` is this host's data directory.
pub fn ask_survivors(ui: &Ui, own: Option<&Directory>) -> Option<Vec<Directory>> {
    let mut found = Vec::new();
    loop {
        let (question, offer) = match found[..] {
            [] => ("Data directory of a stopped survivor", own),
            _ => ("Another one", None),
        };
        let shown = offer.map_or(NONE.into(), |(path, _)| path.to_string_lossy());
        match ui.ask_or_leave(question, Some(&shown))? {
            answer if answer == NONE => return Some(found),
            answer if answer == shown => found.extend(offer.cloned()),
            answer if Path::new(&answer).is_dir() => found.push((data_dir_of(answer.into()), None)),
            answer => ui.note(format!("{answer:?} is not a directory.")),
        }
    }
}

pub fn ask_new_data_dir(ui: &Ui, survivors: &[Directory]) -> Option<PathBuf> {
    loop {
        let answer = ui.ask_or_leave("New data directory (must be empty or not exist)", None)?;
        match check_data_dir(typed_path(&answer), survivors) {
            Ok(path) => return Some(path),
            Err(error) => ui.note(format!("{error}.")),
        }
    }
}

/// Returns an index into the sources.
pub fn pick_source(ui: &Ui, compared: &Comparison) -> Option<usize> {
    ui.write_stderr(comparison_text(compared));
    loop {
        let answer = ui.ask_or_leave("Source (a number or a backup ID)", Some("1"))?;
        let is_named = |source: &RecoverySource| matches!(&source.origin, Origin::Backup { id } if *id == answer);
        let number = answer.parse::<usize>().ok().and_then(|number| number.checked_sub(1));
        match number.or(compared.sources.iter().position(is_named)) {
            Some(index) if index < compared.sources.len() => return Some(index),
            _ => ui.note(format!("{answer:?} is not in the list.")),
        }
    }
}
