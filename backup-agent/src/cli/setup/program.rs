//! The words that start the agent in the service's units, quoted for systemd.

use std::fs;
use std::path::{Path, PathBuf};

use quorate_advice::{Alias, own_path};
use quorate_backup::error::{BackupError, Result};
use quorate_host::installation::syntax::unit_word;

use super::changes::Changes;
use super::{sandbox, systemd};

/// What the packaged units have before the command.
pub(super) const PACKAGED: &str = "/usr/bin/quorate-backup-agent";

/// Where `quorate` is copied to, if the service cannot run it where it is.
const INSTALLED: &str = "/usr/local/bin/quorate";

/// The command of `quorate` that has the agent's commands.
const GROUP: &str = "backup";

/// `command` is the `ExecStart` of the installed unit.
pub(super) fn of_unit(command: &[String]) -> String {
    match command {
        [program, group, ..] if group == GROUP => format!("{} {GROUP}", unit_word(program)),
        [program, ..] => unit_word(program),
        [] => PACKAGED.to_owned(),
    }
}

/// For a host where the agent was installed without its package.
pub(super) fn for_new_unit(changes: &mut Changes) -> Result<String> {
    let own = own_path();
    if systemd::is_running() && !sandbox::can_run(&own) {
        install(own, changes)?;
        return Ok(format!("{INSTALLED} {GROUP}"));
    }
    let program = unit_word(&own.to_string_lossy());
    if Alias::of_file(&own) == Some(Alias::BackupAgent) {
        return Ok(program);
    }
    Ok(format!("{program} {GROUP}"))
}

/// Plans the copy. Another program at its place is the operator's, and is never replaced.
fn install(own: PathBuf, changes: &mut Changes) -> Result<()> {
    let target = Path::new(INSTALLED);
    if target.symlink_metadata().is_err() {
        changes.copy_program(own, target.to_owned());
        return Ok(());
    }
    if !sandbox::can_run(target) {
        return Err(BackupError::refused(
            format!("the service cannot run {INSTALLED}"),
            "Make it a regular file with mode 755, then run setup again.",
        ));
    }
    let read = |path: &Path| fs::read(path).map_err(BackupError::io("read", path));
    if read(&own)? != read(target)? {
        return Err(BackupError::refused(
            format!("the service cannot run {}, and {INSTALLED} is another build", own.display()),
            format!("Run setup with {INSTALLED}, or replace that file with this one first."),
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::old_systemd::DROP_IN;
    use super::*;
    use crate::cli::service::UNIT_TEXT;

    #[test]
    fn a_drop_in_starts_the_agent_as_its_unit_does() {
        for (command, expected) in [
            ("/opt/bin/quorate-backup-agent run --store backup", "/opt/bin/quorate-backup-agent"),
            ("/opt/bin/quorate backup run", "/opt/bin/quorate backup"),
        ] {
            assert_eq!(of_unit(&Vec::from_iter(command.split(' ').map(str::to_owned))), expected);
        }
    }

    #[test]
    fn the_packaged_units_have_the_words_that_are_replaced() {
        assert!(UNIT_TEXT.contains(&format!("\nExecStart={PACKAGED} run\n")));
        assert!(DROP_IN.contains(&format!("\nExecStartPre={PACKAGED} prepare-service\n")));
    }
}
