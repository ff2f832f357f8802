//! Compares `--encryption-config` with the file of the API server on this host. Without a live encrypted object, nothing
//! else shows that the operator's file is outdated.

use quorate_backup::error::{BackupError, Result};
use quorate_installation::{FileRole, client_files, cluster_files};
use quorate_kubernetes::EncryptionConfig;

/// Passes if this host has no API server that uses `endpoint`, or if its file cannot be read.
pub fn require_current(given: &EncryptionConfig, endpoint: &str) -> Result<()> {
    let mut servers = client_files();
    servers.retain(|client| client.name == "kube-apiserver");
    // With several, it is unknown which file belongs to which.
    let [server] = servers.as_slice() else { return Ok(()) };
    if !server.endpoints.iter().any(|url| address(url) == address(endpoint)) {
        return Ok(());
    }
    let mut files = cluster_files(&[]).into_iter();
    let Some(file) = files.find(|file| file.role == FileRole::Encryption) else { return Ok(()) };
    match EncryptionConfig::load(Some(file.path.as_path())) {
        Ok(current) if current != *given => Err(BackupError::refused(
            "--encryption-config differs from the file of the API server on this host",
            format!(
                "Pass --encryption-config {}. An older file is only for `export`.",
                file.path.display()
            ),
        )),
        _ => Ok(()),
    }
}

fn address(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, rest)| rest).trim_end_matches('/')
}
