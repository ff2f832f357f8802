//! The names of the rules. They are stable, because scripts match them.

use serde::Serialize;
use strum::{Display, IntoStaticStr};

#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Display, IntoStaticStr, Serialize,
)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum Rule {
    Reachable,
    Quorum,
    LocalMember,
    OneCluster,
    Consistency,
    Leader,
    Stall,
    Serving,
    LeaderAgreement,
    LeaderChanges,
    MemberUp,
    MemberAccess,
    MemberStarted,
    MemberLag,
    MemberLists,
    Learner,
    Alarm,
    Quota,
    Fragmentation,
    Compaction,
    LargeReads,
    WriteStorm,
    LeaseLeak,
    SlowWatchers,
    ErrorRate,
    Fsync,
    Commit,
    ReadLatency,
    PeerLatency,
    SlowApplies,
    FailedProposals,
    Versions,
    Release,
    Settings,
    Certificate,
    AnonymousAccess,
    Clock,
    Files,
    Metrics,
    Backup,
    // Only `doctor --upgrade-to` checks these.
    UpgradeHealth,
    UpgradeVersion,
    UpgradeAuth,
    UpgradeMembers,
    UpgradeFlags,
    UpgradeMigration,
    UpgradeTls,
    UpgradeV2,
    // An action of the dashboard that was interrupted.
    Act,
}

impl Rule {
    pub fn name(self) -> &'static str {
        self.into()
    }
}
