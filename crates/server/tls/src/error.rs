//! Errors in TLS files and options.

use std::path::{Path, PathBuf};

/// Never contains key material.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TlsError {
    #[error("{what} file {} cannot be used: {cause}", path.display())]
    File {
        /// "certificate", "key", "CA" or "revocation list".
        what: &'static str,
        path: PathBuf,
        cause: String,
    },
    #[error("certificate {} does not match key {}", cert.display(), key.display())]
    Mismatch { cert: PathBuf, key: PathBuf },
    #[error("cannot set up TLS: {0}")]
    Setup(String),
    /// `--auto-tls` cannot write its files.
    #[error("cannot create a self-signed certificate in {}: {cause}", dir.display())]
    SelfSigned { dir: PathBuf, cause: String },
}

impl TlsError {
    pub(super) fn file(what: &'static str, path: &Path, cause: impl ToString) -> TlsError {
        TlsError::File { what, path: path.to_owned(), cause: cause.to_string() }
    }
}
