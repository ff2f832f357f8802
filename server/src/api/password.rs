//! bcrypt hashing in Go's format. It is slow by design, so never call it on a serving or apply thread.

use bcrypt::Version;

/// Lowest, default and highest cost (`golang.org/x/crypto/bcrypt`).
pub const COST_MIN: u32 = 4;
/// See [`COST_MIN`].
pub const COST_DEFAULT: u32 = 10;
/// See [`COST_MIN`].
pub const COST_MAX: u32 = 31;
/// bcrypt ignores anything beyond this length.
const PASSWORD_BYTES_MAX: usize = 72;

#[derive(Debug, thiserror::Error)]
pub enum PasswordError {
    /// The message is Go's.
    #[error("bcrypt: password length exceeds 72 bytes")]
    TooLong,
    /// The salt could not be generated, or the cost is out of range.
    #[error("bcrypt: {0}")]
    Hash(#[source] bcrypt::BcryptError),
}

/// Hashes a password. Fails if it is longer than 72 bytes.
pub fn hash(password: &[u8], cost: u32) -> Result<String, PasswordError> {
    if password.len() > PASSWORD_BYTES_MAX {
        return Err(PasswordError::TooLong);
    }
    let parts = bcrypt::hash_with_result(password, cost).map_err(PasswordError::Hash)?;
    Ok(parts.format_for_version(Version::TwoA))
}

/// Returns whether the password matches. A malformed hash matches nothing.
pub fn verify(password: &[u8], hash: &[u8]) -> bool {
    std::str::from_utf8(hash)
        .is_ok_and(|hash| bcrypt::verify(password, hash).is_ok_and(|fits| fits))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Go's hashes verify, ours have Go's format, and the length limit is the same.
    #[test]
    fn hashes_are_compatible_with_go() {
        // From golang.org/x/crypto/bcrypt's own tests.
        let go = b"$2a$10$XajjQvNhvvRt5GSeFk1xFeyqRrsxkhBkUiQeg0dt.wU1qD4aFDcga";
        assert!(verify(b"allmine", go));
        assert!(!verify(b"allmin", go));
        assert!(!verify(b"", b"") && !verify(b"x", b"\xff") && !verify(b"x", b"$2a$"));
        let ours = hash("ünïcode".as_bytes(), COST_MIN).unwrap();
        assert!(ours.starts_with("$2a$04$") && ours.len() == 60, "{ours}");
        assert!(verify("ünïcode".as_bytes(), ours.as_bytes()));
        let longest = hash(&[b'x'; 72], COST_MIN).unwrap();
        assert!(verify(&[b'x'; 72], longest.as_bytes()));
        assert!(!verify(&[b'x'; 71], longest.as_bytes()));
        let error = hash(&[b'x'; 73], COST_MIN).unwrap_err();
        assert_eq!(error.to_string(), "bcrypt: password length exceeds 72 bytes");
    }
}
