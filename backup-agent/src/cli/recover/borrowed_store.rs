//! A recovery on a host without a store borrows that of another host's backup service.

use std::time::Duration;

use quorate_advice::Flag;
use quorate_backup::catalogue::Catalogue;
use quorate_backup::error::BackupError;
use quorate_backup::format::encryption::Keys;
use quorate_backup::store::{AccessKeys, S3Options};
use quorate_backup::system::spool::Spool;
use quorate_files::durable::write_atomic;
use quorate_recovery::error::Result;

use crate::cli::flags::OptionalStoreFlags;
use crate::cli::setup::{BackupSettings, Settings};

/// A mistyped endpoint, or a missing metadata service, must not cost the whole of `--store-timeout`.
pub const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

/// The store of another host's backup service. Its S3 keys and its private key stay in memory.
pub struct BorrowedStore {
    pub settings: BackupSettings,
    pub flags: OptionalStoreFlags,
    pub keys: Keys,
    /// Holds the CA file that `flags` name.
    _spool: Spool,
}

impl BorrowedStore {
    /// Fails unless this host finds backups there. A directory of the same name may be another one.
    pub async fn open(settings: BackupSettings) -> Result<Self> {
        let spool = Spool::open(&std::env::temp_dir())?;
        let mut flags: OptionalStoreFlags = Settings::of_variables(&settings.variables).parse()?;
        let files = &settings.files;
        let ca_names = [&Flag::S3Cacert.variable(), "AWS_CA_BUNDLE", "SSL_CERT_FILE"];
        let mut ca_file = None;
        if let Some(text) = ca_names.into_iter().find_map(|name| files.get(name)) {
            write_atomic(ca_file.insert(spool.path().join("ca.pem")), text.as_bytes())?;
        }
        let typed_keys = access_keys(&settings);
        flags.set_access(S3Options { ca_file, typed_keys, ..flags.s3_options() });
        let keys = read_keys(&flags, &settings)?;
        let no_response = BackupError::store_outage(settings.stores.clone(), "no response");
        let checked = tokio::time::timeout(CHECK_TIMEOUT, Box::pin(require_backups(&flags))).await;
        checked.unwrap_or(Err(no_response))?;
        Ok(Self { settings, flags, keys, _spool: spool })
    }
}

fn access_keys(settings: &BackupSettings) -> Option<AccessKeys> {
    let find = |flag: Flag, name: &str| {
        let text = settings.files.get(&flag.variable()).or(settings.variables.get(name))?;
        Some(quorate_input::tidy(text.lines().next()?).value.to_owned())
    };
    Some(AccessKeys {
        id: find(Flag::S3AccessKeyIdFile, "AWS_ACCESS_KEY_ID")?,
        secret: find(Flag::S3SecretAccessKeyFile, "AWS_SECRET_ACCESS_KEY")?,
    })
}

fn read_keys(flags: &OptionalStoreFlags, settings: &BackupSettings) -> Result<Keys> {
    let keys = flags.keys()?;
    let Some(text) = settings.files.get(&Flag::IdentityFile.variable()) else { return Ok(keys) };
    let invalid =
        || BackupError::configuration("its identity file has no age identity", "Run setup there.");
    Ok(keys.with_identities(text).ok_or_else(invalid)?)
}

async fn require_backups(flags: &OptionalStoreFlags) -> Result<(), BackupError> {
    let empty = || BackupError::NotFound { what: "it has no backups here".to_owned() };
    if flags.directories().any(|path| !path.exists()) {
        return Err(empty());
    }
    let store = flags.open().await?.ok_or_else(empty)?;
    if Catalogue::read(store.as_ref()).await?.backups.is_empty() {
        return Err(empty());
    }
    Ok(())
}
