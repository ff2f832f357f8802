//! Offers to back up the certificates and keys without which a restored cluster cannot be used.

use std::path::PathBuf;

use quorate_advice::Flag;
use quorate_backup::error::Result;
use quorate_host::installation::{cluster_files, detect};
use quorate_input::split_list;

use super::dialogue::{Dialogue, ask_yes_or_no};
use crate::cli::print;

/// `is_wanted` is set by `--include-certificates`.
pub(super) fn configure(dialogue: &mut Dialogue, is_wanted: bool) -> Result<()> {
    let (files, unreachable) = on_this_host(dialogue.member.as_ref().map(|member| member.name()));
    if !unreachable.is_empty() && (is_wanted || dialogue.saved.get(Flag::Store).is_none()) {
        let summary = print::summarize_paths(&unreachable);
        let text = format!(
            "The service cannot back up the keys in {summary}. Keep a copy on another host."
        );
        dialogue.report.line(dialogue.report.ui.wrap("! ", &text).trim_end());
    } else if is_wanted && files.is_empty() {
        dialogue
            .report
            .line("! No certificates or keys were found on this host. Name them with --include.");
    }
    offer(dialogue, files, is_wanted)
}

pub(super) fn offer(
    dialogue: &mut Dialogue,
    mut files: Vec<PathBuf>,
    is_wanted: bool,
) -> Result<()> {
    let encrypts = dialogue.settings.get(Flag::EncryptTo).is_some();
    // No flag unsets the saved list, which `setup` itself may have made.
    if !encrypts
        && dialogue.given.get(Flag::Include).is_none()
        && dialogue.settings.get(Flag::Include).is_some()
    {
        dialogue.settings.set(Flag::Include, "");
        dialogue.report.line("! Without encryption, the backups no longer include any files.");
    }
    let listed = dialogue.settings.get(Flag::Include).unwrap_or_default();
    let mut included = Vec::from_iter(split_list(listed).map(PathBuf::from));
    files.retain(|file| !included.iter().any(|path| file.starts_with(path)));
    if files.is_empty() {
        return Ok(());
    }
    let summary = print::summarize_paths(&files);
    if is_wanted || (encrypts && ask(dialogue, &summary)?) {
        included.extend(files);
        let list = Vec::from_iter(included.iter().map(|path| path.to_string_lossy())).join(",");
        dialogue.settings.set(Flag::Include, &list);
        dialogue.given.set(Flag::Include, list);
    } else if dialogue.installed.get(Flag::Store).is_none() {
        let alternative = if encrypts {
            ", or pass --include-certificates"
        } else {
            ", or pass --encrypt-to and --include-certificates"
        };
        let text = format!(
            "A rebuild also needs the keys in {summary}. Keep a copy on another host{alternative}."
        );
        dialogue.report.line(dialogue.report.ui.wrap("! ", &text).trim_end());
    }
    Ok(())
}

fn ask(dialogue: &Dialogue, summary: &str) -> Result<bool> {
    let ui = &dialogue.report.ui;
    if dialogue.is_new_bucket() && dialogue.given.get(Flag::Include).is_none() {
        return Ok(true);
    }
    if !dialogue.is_interactive {
        return Ok(false);
    }
    // With encryption already on, the operator may have declined before.
    let default = if dialogue.saved.get(Flag::EncryptTo).is_none() { "yes" } else { "no" };
    ui.write_stderr(ui.wrap("", &format!("A rebuild also needs the keys in {summary}.")));
    ask_yes_or_no(ui, "Include them in the encrypted backups?", Some(default))
}

/// The existing files of this host's Kubernetes, and of the member with this name: those that the service can reach, and the others.
fn on_this_host(member: Option<&str>) -> (Vec<PathBuf>, Vec<PathBuf>) {
    let mut members = detect().installations;
    members.retain(|found| Some(found.name.as_str()) == member);
    let paths = cluster_files(&members).into_iter().map(|file| file.path);
    // The service cannot read into a container, nor see the host's temporary files.
    let is_lasting = |path: &PathBuf| {
        let inside = path.strip_prefix(quorate_host::installation::host_root()).unwrap_or(path);
        !["proc", "tmp", "var/tmp"].iter().any(|directory| inside.starts_with(directory))
    };
    paths.filter(|path| path.is_file()).partition(is_lasting)
}
