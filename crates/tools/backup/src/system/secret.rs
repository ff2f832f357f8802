//! Reads secrets from the files that flags name, and from systemd's credentials. A secret is the first line of its
//! file.

use std::path::{Path, PathBuf};

use quorate_input::environment;
use quorate_input::{NotText, bare_secret, decode, secret_in_file};

use crate::error::{BackupError, Result};

/// The first line, without a byte-order mark or a line ending.
///
/// # Errors
/// The file cannot be read, or its first line is empty.
pub fn first_line(path: &Path) -> Result<String> {
    let line = read_with(path, secret_in_file)?;
    let secret = bare_secret(&line);
    if secret.trim().is_empty() {
        return Err(BackupError::configuration(
            format!("the first line of {} is empty", path.display()),
            "Put the secret alone on the first line.",
        ));
    }
    Ok(secret.to_owned())
}

/// Reads a secret file as text, with or without a BOM, in UTF-8 or UTF-16.
pub fn read_text(path: &Path) -> Result<String> {
    read_with(path, decode)
}

fn read_with(
    path: &Path,
    parse: fn(&[u8]) -> std::result::Result<String, NotText>,
) -> Result<String> {
    let bytes = std::fs::read(path).map_err(BackupError::io("read", path))?;
    parse(&bytes).map_err(|error| {
        let what = format!("{}: {error}", path.display());
        BackupError::configuration(what, "Save the file as text.")
    })
}

/// The file of a systemd credential. A blank file counts as absent, because the unit supplies a blank default for
/// optional credentials.
pub fn systemd_credential(name: &str) -> Option<PathBuf> {
    let path = PathBuf::from(environment::var_os("CREDENTIALS_DIRECTORY")?).join(name);
    (!is_blank(&path)).then_some(path)
}

/// True for a file that is missing or has only whitespace. An unreadable file is not blank, so that using it reports the cause.
pub fn is_blank(path: &Path) -> bool {
    match std::fs::read(path) {
        Ok(bytes) => bytes.iter().all(u8::is_ascii_whitespace),
        Err(_) => !path.exists(),
    }
}

/// The files of all systemd credentials.
pub fn systemd_credentials() -> Vec<PathBuf> {
    let directory = environment::var_os("CREDENTIALS_DIRECTORY");
    let entries = directory.and_then(|directory| std::fs::read_dir(directory).ok());
    entries.into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file saved by a Windows editor gives the same secret; an empty one is refused.
    #[test]
    fn the_first_line_is_the_secret() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("secret");
        for text in ["word", "word\n", "\u{feff}word\r\n", "word\nsecond line\n"] {
            std::fs::write(&path, text).expect("written");
            assert_eq!(first_line(&path).expect("a secret"), "word", "{text:?}");
        }
        std::fs::write(&path, "\n\n").expect("written");
        assert_eq!(first_line(&path).expect_err("refused").exit_code(), 2);
    }
}
