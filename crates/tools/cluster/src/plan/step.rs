//! The data types that make up a plan.

use std::path::PathBuf;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::operation::KeyScope;
use super::{ConfirmedPlan, PlanError, Target};
use quorate_observe::{AlarmKind, ClusterId, MemberId};

/// A description of a change that has not run yet. The JSON field names are stable.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Plan {
    /// For example `defragment 3 members`.
    pub title: String,
    /// In order of importance.
    pub checks: Vec<Check>,
    /// In execution order. The plan stops at the first failure.
    pub steps: Vec<Step>,
    /// The impact on quorum and clients, as full sentences.
    pub effects: Vec<String>,
    /// How to roll back, as a full sentence.
    pub undo: String,
    pub confirmation: Confirmation,
    pub cluster: Option<ClusterId>,
    /// The time of the snapshot that the checks used.
    pub looked_at: Timestamp,
}

/// How the operator confirms a plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Confirmation {
    /// By pressing one key.
    Simple,
    /// By typing the cluster's name.
    Typed,
}

impl Plan {
    /// Whether any check blocks the plan.
    pub fn is_blocked(&self) -> bool {
        self.blocking().is_some()
    }

    /// The first check that blocks the plan.
    pub fn blocking(&self) -> Option<&Check> {
        self.checks.iter().find(|check| check.verdict == Verdict::Blocks)
    }

    /// Whether any step changes the cluster. Other plans may run in read-only mode.
    pub fn changes_cluster(&self) -> bool {
        self.steps.iter().any(|step| step.action.changes_cluster())
    }

    /// Records the operator's confirmation. Fails if a check blocks the plan.
    pub fn confirm(self) -> Result<ConfirmedPlan, PlanError> {
        match self.blocking() {
            Some(Check { found, .. }) => {
                let reason = format!("plan blocked: {found}");
                Err(PlanError::Blocked { reason })
            }
            None => Ok(ConfirmedPlan::new(self)),
        }
    }
}

/// A precondition and its result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Check {
    /// The required condition, in lower case.
    pub wanted: String,
    /// The result as a self-contained, lower-case statement. This is the text to display.
    pub found: String,
    pub verdict: Verdict,
}

impl Check {
    /// A check that passes if `holds`, and otherwise gets the verdict `otherwise`. Pass an empty `found` if a passed
    /// check has nothing to add to `wanted`.
    pub fn new(
        wanted: impl Into<String>,
        found: impl Into<String>,
        holds: bool,
        otherwise: Verdict,
    ) -> Check {
        let verdict = if holds { Verdict::Holds } else { otherwise };
        let (wanted, mut found): (String, String) = (wanted.into(), found.into());
        if found.is_empty() {
            found.clone_from(&wanted);
        }
        Check { wanted, found, verdict }
    }

    /// A check that blocks the plan with `problem`, unless it `holds`.
    pub(super) fn required(wanted: &str, holds: bool, problem: impl AsRef<str>) -> Check {
        Check::new(wanted, if holds { "" } else { problem.as_ref() }, holds, Verdict::Blocks)
    }

    /// A check that warns of `problem`, unless it `holds`.
    pub(super) fn advised(wanted: &str, holds: bool, problem: &str) -> Check {
        Check::new(wanted, if holds { "" } else { problem }, holds, Verdict::Warns)
    }
}

/// The result of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    Holds,
    /// The plan may run, but is risky.
    Warns,
    Blocks,
}

impl Verdict {
    pub fn label(self) -> &'static str {
        match self {
            Verdict::Holds => "ok",
            Verdict::Warns => "warning",
            Verdict::Blocks => "BLOCKED",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Step {
    /// A lower-case description.
    pub what: String,
    /// The equivalent `etcdctl` command, without the step's checks. For a manual step, the command that the operator has to run.
    pub command: String,
    #[serde(flatten)]
    pub action: Action,
}

/// What a step does: send a request, or wait for a condition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "action", rename_all = "snake_case")]
pub enum Action {
    /// Maintenance.Defragment at one member.
    Defragment {
        #[serde(flatten)]
        target: Target,
        /// Whether the step may run while the member is the leader.
        #[serde(skip)]
        may_lead: bool,
    },
    /// Maintenance.MoveLeader at the leader.
    MoveLeader {
        #[serde(flatten)]
        leader: Target,
        to: MemberId,
    },
    /// Cluster.MemberAdd.
    AddMember {
        /// The new member's peer URLs.
        peer_urls: Vec<String>,
        is_learner: bool,
    },
    /// Cluster.MemberRemove.
    RemoveMember { id: MemberId },
    /// Cluster.MemberPromote.
    PromoteMember { id: MemberId },
    /// Cluster.MemberPromote of a member that an earlier step has added.
    PromoteAdded {
        /// Identifies the member, whose ID is not known at planning time.
        peer_urls: Vec<String>,
    },
    /// Cluster.MemberUpdate.
    UpdatePeerUrls { id: MemberId, peer_urls: Vec<String> },
    /// Waits for the operator to start a newly added member.
    WaitForStart { peer_urls: Vec<String> },
    /// Waits until a newly added member has caught up with the leader.
    WaitForLog { peer_urls: Vec<String> },
    /// KV.Compact, waiting until the space is physically freed.
    Compact {
        revision: i64,
        /// The members that must have finished too. The request itself waits only for the member that receives it.
        #[serde(skip)]
        wait_for: Vec<Target>,
    },
    /// Waits until every voter's database is below 90% of its quota.
    VerifyBelowQuota,
    /// Maintenance.Alarm with DEACTIVATE.
    Disarm { member: MemberId, alarm: AlarmKind },
    /// Disarms the CORRUPT alarms that are active when the step runs.
    DisarmCorrupt,
    /// Grants and revokes a lease, which exercises the write path without touching a key. Disarms the NOSPACE alarms
    /// that have been raised since the plan was made, if there is room.
    VerifyWrite,
    /// Maintenance.HashKV at every voter, all at one revision.
    CompareContents {
        /// The member that must differ from the majority. If `None`, all must agree.
        except: Option<MemberId>,
    },
    /// Maintenance.Snapshot into a local file.
    SaveSnapshot {
        #[serde(flatten)]
        source: Target,
        /// Appears only once it is complete and verified.
        file: PathBuf,
    },
    /// KV.Range into a local, owner-only file.
    SaveKeys {
        /// The prefix to save.
        #[serde(serialize_with = "super::operation::text")]
        key: Vec<u8>,
        file: PathBuf,
    },
    /// KV.Txn: a conditional put.
    Put {
        #[serde(serialize_with = "super::operation::text")]
        key: Vec<u8>,
        #[serde(skip)]
        value: Vec<u8>,
        /// The expected `mod_revision`.
        read_at: i64,
        /// The lease of a new key; 0 for none.
        lease: i64,
    },
    /// KV.Txn: a conditional delete.
    Delete {
        /// The key or prefix.
        #[serde(serialize_with = "super::operation::text")]
        key: Vec<u8>,
        reach: KeyScope,
        /// No key may be newer than this revision.
        read_at: i64,
    },
    /// KV.Txn: the guarded batches of a restore. `quorate-keyspace` executes them, and [`super::Runner`] does not.
    RestoreKeys { undo_file: PathBuf },
    /// Lease.LeaseRevoke.
    RevokeLease {
        lease: i64,
        /// The step fails if more keys than this are attached.
        n_keys: u64,
    },
}

impl Action {
    /// Whether the action changes the cluster.
    pub fn changes_cluster(&self) -> bool {
        !matches!(
            self,
            Self::WaitForStart { .. }
                | Self::WaitForLog { .. }
                | Self::VerifyBelowQuota
                | Self::CompareContents { .. }
                | Self::SaveSnapshot { .. }
                | Self::SaveKeys { .. }
        )
    }

    /// Whether the operator has to perform the action manually.
    pub fn is_manual(&self) -> bool {
        matches!(self, Self::WaitForStart { .. })
    }
}
