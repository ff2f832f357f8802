//! The flags that code looks up before they are parsed, or saves as variables. A misspelt one does not compile.

use std::fmt;

use clap::ValueEnum;
use quorate_backup::store::S3Flag;

pub const PREFIX: &str = "QUORATE_BACKUP_";
/// A secret that has no flag, because other users of the host can see command lines.
pub const HEARTBEAT_URL_VARIABLE: &str = "QUORATE_BACKUP_HEARTBEAT_URL";

/// Each is named for a flag of `backup run`. A flag that is only read from its struct needs no variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Setting {
    Config,
    Output,
    PrintConfig,
    LogFormat,
    LogLevel,
    Endpoints,
    Cacert,
    Cert,
    Key,
    User,
    Password,
    PasswordFile,
    Local,
    DiscoverySrv,
    InsecureSkipTlsVerify,
    Store,
    StoresNeeded,
    EncryptTo,
    IdentityFile,
    S3Endpoint,
    S3Region,
    S3PathStyle,
    S3Cacert,
    S3Checksum,
    S3Sse,
    S3SseKmsKeyId,
    S3AccessKeyIdFile,
    S3SecretAccessKeyFile,
    ObjectLockDays,
    ObjectLockMode,
    Include,
    IgnoreV2Keys,
    SpoolDir,
    StatusFile,
    MetricsAddress,
    ServerBinary,
    Schedule,
    TimeZone,
    DeltaEvery,
    DrillSchedule,
    DefragSchedule,
    KeepLast,
    KeepHourly,
    KeepDaily,
    KeepWeekly,
    KeepMonthly,
    KeepWithin,
    KeepDeltas,
    OnFailure,
    OnSuccess,
    NotifyFormat,
    NotifyUrlFile,
    HeartbeatUrlFile,
}

impl Setting {
    pub const S3_KEY_FILES: [Self; 2] = [Self::S3AccessKeyIdFile, Self::S3SecretAccessKeyFile];

    /// The flag without its dashes, which is also its key in the config file.
    pub fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }

    pub fn variable(self) -> String {
        variable_of(&self.name())
    }
}

impl From<S3Flag> for Setting {
    fn from(flag: S3Flag) -> Self {
        match flag {
            S3Flag::Endpoint => Self::S3Endpoint,
            S3Flag::Region => Self::S3Region,
            S3Flag::PathStyle => Self::S3PathStyle,
            S3Flag::Checksum => Self::S3Checksum,
        }
    }
}

impl fmt::Display for Setting {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.name())
    }
}

/// `QUORATE_BACKUP_KEEP_LAST` for `keep-last`. For a name that comes from the tree or from a saved command line.
pub fn variable_of(flag: &str) -> String {
    format!("{PREFIX}{}", flag.to_uppercase().replace('-', "_"))
}
