//! The phases of the benchmark, in the order in which they run.

use clap::ValueEnum;
use serde::Serialize;

#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, strum::Display,
)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum Phase {
    /// Create the objects in random order, at saturation
    Create,
    /// Update random objects, at saturation
    Update,
    /// Update random objects at a fixed rate. Latency includes queueing
    Steady,
    /// List all objects in pages of 500
    List,
    /// List all keys in one request
    KeysOnly,
    /// Run `etcdctl snapshot save`
    Snapshot,
    /// Compact the history, until every member has finished
    Compact,
    /// Alternate between updates and compactions
    Churn,
    /// Send no requests
    Idle,
    /// Kill a follower with SIGKILL, and restart it until it serves a linearizable read
    Restart,
    /// Replace a follower with an empty member under load, until that has caught up
    Replace,
    /// Restart each member in turn with SIGTERM, under load
    RollingRestart,
    /// Read ranges of 1,000 small keys that were written in random order. One member, no TLS
    Scattered,
    /// Find the highest update rate within `--p99-limit` on slow disks. Needs root
    SlowDisk,
    /// Time the recovery from networks that fall silent, at election timeouts of 1 and 5 s. Needs root and nft
    Outages,
    /// Create ConfigMaps through kube-apiserver. Needs `cargo xtask hosts`
    ApiCreate,
    /// List the ConfigMaps through kube-apiserver
    ApiList,
    /// List them without pages
    ApiListUnpaged,
    /// Renew a lease on the leader, one request at a time
    Renew,
    /// The same on one member, which needs no round trip to a quorum
    RenewOneMember,
    /// Write 16 values of 1 MiB at once. This and the next six phases send a burst per second, beside a light client
    LargeWrites,
    /// Delete 20,000 watched keys in one request
    Deletions,
    /// List 16 MB, 16 times at once
    LargeLists,
    /// Renew 1,000 leases on one stream, ten times
    BulkRenewals,
    /// Log in with a password, 24 times at once
    Logins,
    /// Connect 500 clients at once, each with a watcher
    Connections,
    /// Write 16 MB that a watcher receives at 100 Mbit/s
    SlowWatcher,
    /// Run `etcdctl snapshot save` during puts. One member, no TLS
    SnapshotUnderWrites,
    /// Run `quorate recover` on a killed member's data, until the first write. One member, no TLS
    ManualRecovery,
    /// Back up etcd with large values, under load: the agent beside a cron script. Needs zstd
    Backup,
    /// Restore that backup
    Restore,
    /// Restore it with an hour of deltas, beside the script's plain restore
    RestoreDeltas,
    /// Back up etcd with many small keys, in the same way
    BackupSmallKeys,
    /// Restore that backup
    RestoreSmallKeys,
    /// Restore it with an hour of deltas
    RestoreDeltasSmallKeys,
}

impl Phase {
    /// Whether the phase compares the agent with a script, instead of the two servers.
    pub fn compares_tools(self) -> bool {
        matches!(
            self,
            Self::Backup
                | Self::BackupSmallKeys
                | Self::Restore
                | Self::RestoreSmallKeys
                | Self::RestoreDeltas
                | Self::RestoreDeltasSmallKeys
        )
    }

    /// Whether the phase is a case in which the server's design may make it slower than etcd.
    pub fn is_server_case(self) -> bool {
        (Self::ApiListUnpaged..=Self::ManualRecovery).contains(&self)
    }

    /// What counts as one operation.
    pub fn operation(self) -> &'static str {
        match self {
            Self::Create | Self::ApiCreate => "create",
            Self::Update | Self::Steady | Self::Churn | Self::SlowDisk => "update",
            Self::Replace | Self::RollingRestart => "put",
            Self::List | Self::ApiList | Self::ApiListUnpaged => "listed object",
            Self::KeysOnly => "listed key",
            Self::Compact => "removed revision",
            Self::Idle => "second",
            Self::Restart => "restart",
            Self::Outages | Self::ManualRecovery => "recovery",
            Self::Snapshot | Self::SnapshotUnderWrites => "snapshot",
            Self::Renew | Self::RenewOneMember => "renewal",
            Self::LargeWrites
            | Self::Deletions
            | Self::LargeLists
            | Self::BulkRenewals
            | Self::Logins
            | Self::Connections
            | Self::SlowWatcher => "burst",
            Self::Scattered => "range",
            Self::Backup | Self::BackupSmallKeys => "backup",
            Self::Restore
            | Self::RestoreSmallKeys
            | Self::RestoreDeltas
            | Self::RestoreDeltasSmallKeys => "restore",
        }
    }
}
