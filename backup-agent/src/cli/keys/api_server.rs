//! Chooses the encryption configuration that a restore is checked against. The live objects do not always show that the
//! operator's file is outdated, or that a key was replaced under the same name. The API server's own file does.

use quorate_backup::error::{BackupError, Result};
use quorate_client::Client;
use quorate_host::installation::api_server_encryption_file;
use quorate_kubernetes::EncryptionConfig;

use super::source::SourceFlags;

/// The file of this host's API server, if it uses the cluster and is readable. Otherwise `--encryption-config`.
pub fn encryption(flags: &SourceFlags, client: &Client) -> Result<EncryptionConfig> {
    let given = flags.encryption()?;
    let Some(path) = api_server_encryption_file(&client.endpoints()) else { return Ok(given) };
    let Ok(current) = EncryptionConfig::load(Some(path.as_path())) else { return Ok(given) };
    if flags.encryption_config.is_some() && current != given {
        return Err(BackupError::refused(
            "--encryption-config differs from the file of the API server on this host",
            format!(
                "Pass --encryption-config {}. An older file is only for `export`.",
                path.display()
            ),
        ));
    }
    Ok(current)
}
