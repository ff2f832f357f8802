//! Takes a profile's backup command apart: `[WRAPPER…] quorate backup now --store X …`.

use std::fs::canonicalize;

use quorate_advice::{Alias, Flag, QUORATE};

/// How the names of all S3 flags start.
const S3_FLAGS: &str = "--s3-";

/// The words before and after `backup now`. `None` if the command is not the agent's.
fn split(backup: &[String]) -> Option<(&[String], &[String])> {
    let at = backup.windows(2).position(|pair| pair == ["backup", "now"])?;
    Some((&backup[..at], &backup[at + 2..]))
}

/// Derives another agent command for the same store: `quorate backup now --store X …` becomes `quorate WORDS --store X`.
/// Returns `None` if the command is not the agent's.
pub fn agent_for(backup: &[String], words: &[&str]) -> Option<Vec<String>> {
    let (program, flags) = split(backup)?;
    let words = Vec::from_iter(words.iter().map(|word| (*word).to_owned()));
    Some([program, &words, &store_flags(flags)].concat())
}

/// The store's flags, if the command would only start this program again.
pub(super) fn own_store(backup: &[String]) -> Option<Vec<String>> {
    let (before, after) = split(backup)?;
    let (program, before) = before.split_first()?;
    is_this_program(program).then(|| store_flags(&[before, after].concat()))
}

/// Another file may be a script that supplies the store's keys.
fn is_this_program(program: &str) -> bool {
    if !program.contains('/') {
        return program == QUORATE || Alias::of_file(program) == Some(Alias::BackupAgent);
    }
    let own = std::env::current_exe().and_then(canonicalize);
    own.is_ok_and(|own| canonicalize(program).is_ok_and(|file| file == own))
}

fn store_flags(words: &[String]) -> Vec<String> {
    // Prefixes: `--store` also stands for `--store-timeout` and `--stores-needed`.
    let names: [String; 4] =
        [Flag::Store.into(), S3_FLAGS.into(), Flag::Config.into(), Flag::IdentityFile.into()];
    let mut flags = Vec::new();
    let mut words = words.iter().peekable();
    while let Some(word) = words.next() {
        if names.iter().any(|name| word.starts_with(name.as_str())) {
            flags.push(word.clone());
            // The flag's value may be a separate argument.
            let value = words.next_if(|next| !word.contains('=') && !next.starts_with("--"));
            flags.extend(value.cloned());
        }
    }
    flags
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<String> {
        line.split(' ').map(str::to_owned).collect()
    }

    /// The derived command omits the flags that it does not accept.
    #[test]
    fn a_command_targets_the_backup_store() {
        let backup = "ssh b agent --config c backup now --endpoints x:1 --store s3://b/p --s3-region=eu --yes";
        let asked = "ssh b agent --config c backup check --store s3://b/p --s3-region=eu";
        assert_eq!(agent_for(&words(backup), &["backup", "check"]), Some(words(asked)));
        assert_eq!(agent_for(&words("make backup"), &["backup", "check"]), None);
    }

    #[test]
    fn only_this_program_without_a_wrapper_is_replaced() {
        let own = words("quorate --config c backup now --endpoints x:1 --store=/b");
        assert_eq!(own_store(&own), Some(words("--config c --store=/b")));
        let mut by_path = words("backup now");
        by_path.insert(0, std::env::current_exe().unwrap().display().to_string());
        assert_eq!(own_store(&by_path), Some(Vec::new()));
        for other in ["env A=b quorate", "sudo quorate", "kubectl quorate", "/opt/none/quorate"] {
            assert_eq!(own_store(&words(&format!("{other} backup now"))), None, "{other}");
        }
    }
}
