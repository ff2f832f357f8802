//! Options for accessing a store: its timeout, and the settings that only S3 has.

use std::path::PathBuf;
use std::time::Duration;

use quorate_input::environment::Environment;

use super::KeyOrigin;

/// Default timeout for a store that does not respond.
pub const STORE_TIMEOUT: Duration = Duration::from_secs(60);

/// Options of an S3 store.
#[derive(Clone, Debug)]
pub struct S3Options {
    /// Endpoint URL of an S3-compatible store. Defaults to AWS.
    pub endpoint: Option<String>,
    /// Defaults to the one that the store asks for.
    pub region: Option<String>,
    /// Put the bucket in the path instead of the host name. This is the default with a custom endpoint.
    pub path_style: Option<bool>,
    /// Server-side encryption: `AES256`, `aws:kms`.
    pub sse: Option<String>,
    /// KMS key, with `aws:kms`.
    pub sse_kms_key_id: Option<String>,
    /// Checksum the store verifies on upload.
    pub checksum: S3Checksum,
    /// PEM file of CAs to trust instead of the system's.
    pub ca_file: Option<PathBuf>,
    /// Files that hold the access key id and the secret access key, each alone on its first line.
    pub key_files: Option<(PathBuf, PathBuf)>,
    /// Keys that a person has typed. They take precedence over all others.
    pub typed_keys: Option<AccessKeys>,
    /// Whether the variables and the profile of the AWS CLI fill in what is unset. If not, only an instance role can
    /// take the place of keys.
    pub reads_aws_settings: bool,
    /// The variables of the AWS CLI, the proxy and the CAs.
    pub environment: Environment,
    /// Says which keys on this host are not used, and why. Errors about credentials repeat it.
    pub unused_keys: Option<String>,
    /// Where the key in `key_files` is from, if those are temporary copies.
    pub key_origin: Option<KeyOrigin>,
    /// The options in the store's URL, from the `?` on. The URLs of nearby stores repeat them.
    pub query: String,
    /// The Object Lock to set on every backup.
    pub lock: Option<ObjectLock>,
    /// From the store's URL. These two override the cluster's policy.
    pub own_lock_days: Option<u32>,
    pub own_lock_mode: Option<LockMode>,
    /// Timeout for a store that does not respond. A transfer that makes progress may take longer.
    pub timeout: Duration,
}

impl Default for S3Options {
    fn default() -> Self {
        Self {
            endpoint: None,
            region: None,
            path_style: None,
            sse: None,
            sse_kms_key_id: None,
            checksum: S3Checksum::default(),
            ca_file: None,
            key_files: None,
            typed_keys: None,
            reads_aws_settings: true,
            environment: Environment::current(),
            unused_keys: None,
            key_origin: None,
            query: String::new(),
            lock: None,
            own_lock_days: None,
            own_lock_mode: None,
            timeout: STORE_TIMEOUT,
        }
    }
}

/// A pair of S3 keys that does not expire.
#[derive(Clone, PartialEq, Eq)]
pub struct AccessKeys {
    pub id: String,
    pub secret: String,
}

impl std::fmt::Debug for AccessKeys {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("AccessKeys").finish_non_exhaustive()
    }
}

/// Checksum sent with uploads, for the store to verify.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum S3Checksum {
    /// CRC-32C, falling back to none if the store rejects the header
    #[default]
    Auto,
    /// CRC-32C, which nearly every store supports
    Crc32c,
    /// SHA-256
    Sha256,
    /// No checksum header. Reading the object back still verifies it
    None,
}

/// The longest lock that S3 accepts.
pub const LOCK_DAYS_MAX: u32 = 36_500;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum LockMode {
    /// Credentials with `s3:BypassGovernanceRetention` can remove the lock
    #[default]
    Governance,
    /// Nobody can remove the lock, not even the account owner
    Compliance,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObjectLock {
    /// Counted from the upload.
    pub days: u32,
    pub mode: LockMode,
}
