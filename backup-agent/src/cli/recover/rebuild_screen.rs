//! Shows everything that a rebuild writes. The text comes from the store, so all of it is escaped.

use std::path::{Path, PathBuf};

use quorate_advice::text::printable;
use quorate_backup::format::member_files::{MemberFile, MemberFiles};
use quorate_context::Ui;
use quorate_recovery::host::Needs;

use super::rebuild::Target;
use super::rebuild_secrets::visible_lines;
use crate::cli::print::paths_by_directory;

/// The files' contents, and then the changes on each host. Empty if nothing changes.
pub fn files_text(ui: &Ui, targets: &[Target], id: &str) -> String {
    let mut contents = String::new();
    let mut changes = String::new();
    let mut shown: Vec<(&str, &MemberFile)> = Vec::new();
    for Target { files, needs, .. } in targets {
        let Some(needs) = needs.as_ref().filter(|needs| !needs.is_empty()) else { continue };
        let written = files.files().filter(|file| needs.writes(&file.path));
        for file in written.filter(|file| !file.visible_text().is_empty()) {
            let title = format!("{} of {}", file.path.display(), files.name);
            match shown.iter().find(|(_, other)| other.path == file.path && other.text == file.text)
            {
                Some((name, _)) => {
                    contents += &ui.wrap("── ", &format!("{title} is that of {name}"))
                }
                None => {
                    contents += &ui.wrap("── ", &title);
                    contents.extend(visible_lines(files, file).iter().map(|text| line(text)));
                    shown.push((&files.name, file));
                }
            }
        }
        let name = printable(files.name.as_bytes());
        let labels = [name.as_str()].into_iter().chain(std::iter::repeat(""));
        for (label, change) in labels.zip(host_changes(files, needs, id)) {
            changes += &ui.wrap(&format!("{label:14} "), &change);
        }
    }
    if changes.is_empty() { changes } else { format!("\n{contents}\n{changes}\n") }
}

/// A backslash stays single, because it continues a unit's line. Comments are shown, because they may be none.
fn line(text: &str) -> String {
    let parts = text.split('\\').map(|part| printable(part.replace('\t', " ").as_bytes()));
    format!("   {}\n", Vec::from_iter(parts).join("\\"))
}

fn host_changes(files: &MemberFiles, needs: &Needs, id: &str) -> Vec<String> {
    let each = |verb: &str, paths: &[PathBuf]| {
        Vec::from_iter(paths_by_directory(paths).into_iter().map(|line| format!("{verb} {line}")))
    };
    let replace = |path: &Path| {
        format!("REPLACE {0}, and keep the present one as {0}.before-{id}", path.display())
    };
    let mut lines = each("create", &needs.new);
    lines.extend(needs.replaced.iter().map(|path| replace(path)));
    lines.extend(each("create the directory", &needs.directories));
    lines.extend(needs.account.then(|| format!("create the account {}", files.user)));
    if needs.unit {
        lines.push(format!("enable {}, and keep it stopped until it has data", files.unit));
        lines.extend(each("not in the backups:", &files.left_out));
    }
    lines
}
