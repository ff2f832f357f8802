//! One value of one setting, wherever it came from: what an environment file, a shell or an editor left around it goes,
//! and is told of.

use super::ConfigError;
use std::path::Path;

/// The value that was meant. `said` is how the operator named the setting.
///
/// # Errors
/// A folder whose name needs the spaces or quotes is there: a member begun beside it would be an empty one.
pub(super) fn settle(
    flag: &str,
    said: &str,
    value: String,
    warnings: &mut Vec<String>,
) -> Result<String, ConfigError> {
    if flag == "discovery-password" {
        // Spaces and quotes may belong to it; a line's end never does.
        return Ok(value.trim_end_matches(['\r', '\n']).to_owned());
    }
    let tidied = quorate_input::tidy(&value);
    let Some(slip) = tidied.slip else { return Ok(value) };
    if matches!(flag, "data-dir" | "wal-dir") && Path::new(&value).exists() {
        let text = format!(
            "{said} has {slip}, and there is a folder of exactly that name ({value:?}). Rename the folder to {:?} if \
             its data is this member's, or remove it, and mend the setting.",
            tidied.value
        );
        return Err(ConfigError::Contradiction(text));
    }
    warnings.push(format!("{said} has {slip}, which is passed over"));
    Ok(tidied.value.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The value is the one that was meant, and the operator hears of it.
    #[test]
    fn what_is_around_a_value_goes() {
        let mut warnings = Vec::new();
        let mut settled =
            |flag, value: &str| settle(flag, "ETCD_X", value.to_owned(), &mut warnings).unwrap();
        assert_eq!(settled("data-dir", "/nowhere/x\r"), "/nowhere/x");
        assert_eq!(settled("name", "\"a\""), "a");
        assert_eq!(settled("name", "a b"), "a b");
        assert_eq!(settled("discovery-password", " \"a\"\r"), " \"a\"");
        assert_eq!(warnings.len(), 2);
        assert!(warnings[0].contains("ETCD_X has a carriage return at its end"), "{warnings:?}");
    }

    /// A member that an earlier start has put into the folder with the odd name is not passed over.
    #[test]
    fn a_folder_of_that_name_is_not_left_behind() {
        let folder = tempfile::tempdir().unwrap();
        let odd = format!("{}/data\r", folder.path().display());
        std::fs::create_dir(&odd).unwrap();
        let refused = settle("data-dir", "ETCD_DATA_DIR", odd, &mut Vec::new()).unwrap_err();
        assert!(refused.to_string().contains("Rename the folder"), "{refused}");
    }
}
