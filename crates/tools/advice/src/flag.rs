//! The flags of `quorate` that code outside the command tree names. A test in `cli` checks that the tree has each of them.

use crate::step::Call;

/// It is displayed as it is typed, with the dashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display, strum::EnumIter)]
#[strum(serialize_all = "kebab-case", prefix = "--")]
pub enum Flag {
    Abandon,
    AllKeys,
    AllowOtherCluster,
    Cacert,
    Cert,
    Chart,
    Check,
    Cluster,
    ClusterId,
    Config,
    ControllersRestarted,
    DataDir,
    DeleteExtra,
    DeletedUntil,
    Deletions,
    DeltaEvery,
    DryRun,
    EncryptionConfig,
    Endpoints,
    EtcdPrefix,
    Exact,
    FromBackup,
    FromDataDir,
    FromFile,
    Guarded,
    Hex,
    Id,
    IdentityFile,
    IgnoreV2Keys,
    Include,
    IncludeCertificates,
    Included,
    Key,
    Learner,
    Leases,
    LeaveOut,
    LeavesCluster,
    Live,
    Local,
    LogFormat,
    LogLevel,
    Lost,
    Member,
    Name,
    Namespace,
    NoStore,
    Output,
    Overwrite,
    PasswordFile,
    PeerUrls,
    Pod,
    Prefix,
    Resume,
    Reveal,
    Revision,
    RollBack,
    SetupFollows,
    Since,
    SpoolDir,
    Ssh,
    Store,
    Tail,
    Time,
    Undo,
    UndoFile,
    User,
    Verbose,
    Wait,
    WithWal,
    WithoutLaterWrites,
    WithoutOtherHosts,
    WithoutWal,
    WorkDir,
    Workload,
    WriteOut,
    Yes,
}

impl From<Flag> for String {
    fn from(flag: Flag) -> Self {
        flag.to_string()
    }
}

impl Call {
    /// Appends a flag without a value, or an argument.
    pub fn with(mut self, word: impl Into<String>) -> Self {
        self.words.push(word.into());
        self
    }

    pub fn with_if(self, condition: bool, flag: Flag) -> Self {
        if condition { self.with(flag) } else { self }
    }

    pub fn with_value(self, flag: Flag, value: impl ToString) -> Self {
        self.with(flag).with(value.to_string())
    }

    /// Appends the flag once for each value, and so not at all for `None`.
    pub fn with_each(self, flag: Flag, values: impl IntoIterator<Item = impl ToString>) -> Self {
        values.into_iter().fold(self, |call, value| call.with_value(flag, value))
    }
}
