//! Strips the stray whitespace and quotes that an environment file, a shell or an editor left around a value, with a warning.

use super::ConfigError;
use std::path::PathBuf;

/// Returns the cleaned value, unless a directory exists under the uncleaned name: etcd cleans nothing, so the member's data
/// may be there. `label` is the flag, variable or key as the operator wrote it.
///
/// # Errors
/// Quorate has run in the cleaned data directory, and the uncleaned one exists too.
pub(super) fn normalize(
    flag: &str,
    label: &str,
    value: String,
    warnings: &mut Vec<String>,
) -> Result<String, ConfigError> {
    if flag == "discovery-password" {
        return Ok(quorate_input::secret_in_variable(&value).to_owned());
    }
    let tidied = quorate_input::tidy(&value);
    let Some(stripped) = tidied.stripped else { return Ok(value) };
    if let Some(dir) = directory(flag, &value).filter(|dir| dir.exists()) {
        let used =
            directory(flag, tidied.value).filter(|dir| dir.join("member/snap/state").exists());
        if let Some(used) = used {
            return Err(ConfigError::Invalid(format!(
                "{label} has {stripped}, and both {dir:?} and {used:?} exist. Move away the one that does not hold this \
                 member's data."
            )));
        }
        warnings
            .push(format!("{label} has {stripped}, and is used as written because {dir:?} exists"));
        return Ok(value);
    }
    warnings.push(format!("{label} has {stripped}, which is ignored"));
    Ok(tidied.value.to_owned())
}

/// The directory that a value names, if it names one.
fn directory(flag: &str, value: &str) -> Option<PathBuf> {
    match flag {
        "data-dir" | "wal-dir" => Some(value.into()),
        "name" => Some(format!("{value}.etcd").into()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stray_characters_are_stripped_with_a_warning() {
        let mut warnings = Vec::new();
        let mut normalized =
            |flag, value: &str| normalize(flag, "ETCD_X", value.to_owned(), &mut warnings).unwrap();
        assert_eq!(normalized("data-dir", "/nowhere/x\r"), "/nowhere/x");
        assert_eq!(normalized("name", "\"a\""), "a");
        assert_eq!(normalized("name", "a b"), "a b");
        assert_eq!(normalized("discovery-password", " \"a\"\r"), " \"a\"\r");
        assert_eq!(warnings.len(), 2);
        assert!(warnings[0].contains("ETCD_X has a carriage return at its end"), "{warnings:?}");
    }

    /// An earlier start may have stored the member's data under the uncleaned name.
    #[test]
    fn an_existing_directory_with_the_uncleaned_name_is_used_unless_both_are() {
        let dir = tempfile::tempdir().unwrap();
        let odd = format!("{}/data\r", dir.path().display());
        std::fs::create_dir(&odd).unwrap();
        let normalized = || normalize("data-dir", "ETCD_DATA_DIR", odd.clone(), &mut Vec::new());
        assert_eq!(normalized().unwrap(), odd);
        std::fs::create_dir_all(dir.path().join("data/member/snap/state")).unwrap();
        let refused = normalized().unwrap_err();
        assert!(refused.to_string().contains("Move away the one"), "{refused}");
    }
}
