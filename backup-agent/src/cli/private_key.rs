//! The prompt for a private key. The answer stays in memory and is never printed, because it may be most of a key.

use std::path::PathBuf;

use quorate_backup::error::{BackupError, Result};
use quorate_backup::format::encryption::{Keys, PRIVATE_PREFIX};
use quorate_backup::system::secret::read_text;
use quorate_context::Ui;

use super::recover::typed_path;

/// It is not `Debug`, because it has a secret.
pub struct PrivateKey {
    /// As in an identity file.
    pub text: String,
    /// `None` if it was pasted.
    pub file: Option<PathBuf>,
}

/// Asks until the answer decrypts what `own` encrypts to, or is any private key if `own` does not encrypt. `None` if the
/// operator has none.
pub fn ask_private_key(ui: &Ui, own: &Keys) -> Result<Option<PrivateKey>> {
    loop {
        let question = "The private key, or its file (Enter if you have none)";
        let answer = ui.ask_secret(question).ok_or(BackupError::Cancelled)?;
        let answer = quorate_input::tidy(&answer).value;
        if ["", "q"].contains(&answer) {
            return Ok(None);
        }
        // The key follows if all lines of its file were pasted.
        if answer.starts_with('#') && !answer.contains(PRIVATE_PREFIX) {
            continue;
        }
        match read_answer(answer, own) {
            Ok(key) => {
                // The prompt has appeared again for each pasted line, which looks like a failure.
                ui.note("✓ Read the key.");
                return Ok(Some(key));
            }
            Err(error) => ui.note(format!("✗ {error}")),
        }
    }
}

fn read_answer(answer: &str, own: &Keys) -> Result<PrivateKey> {
    let path = typed_path(answer);
    let key = if path.exists() {
        PrivateKey { text: read_text(&path)?, file: Some(path) }
    } else {
        // A password manager may have joined the file's lines.
        let pasted = answer.split_whitespace().filter(|word| word.starts_with(PRIVATE_PREFIX));
        PrivateKey { text: Vec::from_iter(pasted).join("\n"), file: None }
    };
    let what = match own.with_identities(&key.text) {
        Some(keys) if keys.decrypts_own() || !keys.encrypts() => return Ok(key),
        Some(_) => "That is not the private key of these backups.".to_owned(),
        None => format!("That is neither a whole key ({PRIVATE_PREFIX}…), nor a file with one."),
    };
    Err(BackupError::refused(what, ""))
}

#[cfg(test)]
mod tests {
    use quorate_backup::format::encryption::KeyPair;

    use super::*;

    #[test]
    fn a_key_is_taken_as_saved_and_a_damaged_one_is_not_shown() {
        let KeyPair { public, private } = KeyPair::generate();
        let own = Keys::new(vec![public.parse().unwrap()], None).unwrap();
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("age.key");
        std::fs::write(&file, format!("\u{feff}# public key: {public}\r\n{private}\r\n")).unwrap();
        let joined = format!("# public key: {public} {private}");
        for answer in [&private, &joined, file.to_str().unwrap()] {
            assert!(read_answer(answer, &own).unwrap().text.contains(&private));
        }

        let other = KeyPair::generate().private;
        assert!(read_answer(&other, &Keys::default()).is_ok());
        for answer in [&private[3..], &private[..60], &private.to_lowercase(), &other] {
            let error = read_answer(answer, &own).err().unwrap().to_string();
            assert!(!error.contains(&answer[20..40]), "{error}");
        }
    }
}
