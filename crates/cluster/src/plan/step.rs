//! What a plan is made of. No rules and no network.

use std::path::PathBuf;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::act::{AccountChange, Reach};
use super::{ConfirmedPlan, PlanError};
use crate::model::{AlarmKind, ClusterId, MemberId};

/// A change to a cluster, described and not yet made. The JSON field names are stable.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Plan {
    /// What it is for, for example `defragment 3 members`.
    pub title: String,
    /// What was looked at, in the order of importance.
    pub checks: Vec<Check>,
    /// What will be done, in order; the first step that fails is the last.
    pub steps: Vec<Step>,
    /// What it means for quorum and clients, a sentence each.
    pub effects: Vec<String>,
    /// How to go back, a sentence.
    pub undo: String,
    /// How the operator says yes.
    pub confirmation: Confirmation,
    /// Which cluster.
    pub cluster: Option<ClusterId>,
    /// When the cluster was looked at for the checks.
    pub looked_at: Timestamp,
}

/// How much it takes to say yes to a plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Confirmation {
    /// One key.
    Simple,
    /// The cluster's name, typed.
    Typed,
}

impl Plan {
    /// Whether a check forbids it.
    pub fn is_blocked(&self) -> bool {
        self.blocking().is_some()
    }

    /// The first check that forbids it.
    pub fn blocking(&self) -> Option<&Check> {
        self.checks.iter().find(|check| check.verdict == Verdict::Blocks)
    }

    /// Whether any step changes the cluster. One that does not may be run read-only.
    pub fn changes_cluster(&self) -> bool {
        self.steps.iter().any(|step| step.action.changes_cluster())
    }

    /// Takes the operator's word that it is to be done.
    ///
    /// # Errors
    /// A check forbids it.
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

/// One precondition and what was found.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Check {
    /// What has to be, a lower-case fragment.
    pub wanted: String,
    /// What is, a lower-case fragment.
    pub found: String,
    /// What follows.
    pub verdict: Verdict,
}

impl Check {
    /// A check that holds, or else has `otherwise` as its verdict.
    pub(super) fn new(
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
}

/// What follows from a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// As it has to be.
    Holds,
    /// The operator should think twice.
    Warns,
    /// It must not be done.
    Blocks,
}

impl Verdict {
    /// The word shown.
    pub fn word(self) -> &'static str {
        match self {
            Verdict::Holds => "ok",
            Verdict::Warns => "warning",
            Verdict::Blocks => "BLOCKED",
        }
    }
}

/// One thing to do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Step {
    /// What, a lower-case fragment.
    pub what: String,
    /// The `etcdctl` line that does the same, ready to be copied. For a step that a person does: what to type there.
    pub command: String,
    /// The call.
    #[serde(flatten)]
    pub action: Action,
}

/// A call that changes something, or something to wait for between such calls.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "action", rename_all = "snake_case")]
pub enum Action {
    /// Maintenance.Defragment at one member.
    Defragment {
        /// Where.
        endpoint: String,
    },
    /// Maintenance.MoveLeader at the leader.
    MoveLeader {
        /// Where the leader answers.
        endpoint: String,
        /// Who is to lead.
        to: MemberId,
    },
    /// Cluster.MemberAdd.
    AddMember {
        /// The new member's peer URLs.
        peer_urls: Vec<String>,
        /// Without a vote.
        is_learner: bool,
    },
    /// Cluster.MemberRemove.
    RemoveMember {
        /// Whom.
        id: MemberId,
    },
    /// Cluster.MemberPromote.
    PromoteMember {
        /// Whom.
        id: MemberId,
    },
    /// Cluster.MemberPromote of a member that an earlier step has added.
    PromoteAdded {
        /// Its peer URLs; its id is not known before.
        peer_urls: Vec<String>,
    },
    /// Cluster.MemberUpdate.
    UpdatePeerUrls {
        /// Whose.
        id: MemberId,
        /// The new ones.
        peer_urls: Vec<String>,
    },
    /// Waits for a person to start a member that was added.
    WaitForStart {
        /// Its peer URLs.
        peer_urls: Vec<String>,
    },
    /// Waits until a member that was added has the leader's log.
    WaitForLog {
        /// Its peer URLs.
        peer_urls: Vec<String>,
    },
    /// KV.Compact, and the wait until the space is free.
    Compact {
        /// Up to which revision.
        revision: i64,
    },
    /// Waits until every file is below 90% of its quota.
    ExpectRoom,
    /// Maintenance.Alarm with DEACTIVATE.
    Disarm {
        /// Whose alarm.
        member: MemberId,
        /// Which.
        alarm: AlarmKind,
    },
    /// A lease granted and revoked: needs all that a write needs and touches no key.
    ProveWrite,
    /// Maintenance.HashKV at every member, all at one revision.
    CompareContents {
        /// The one that may differ; without one all have to agree.
        except: Option<MemberId>,
    },
    /// Maintenance.Snapshot into a file of this machine.
    SaveSnapshot {
        /// Where the member answers.
        endpoint: String,
        /// The file; it appears when it is whole and checked.
        file: PathBuf,
    },
    /// KV.Range into a file of this machine, which only its owner may read.
    SaveKeys {
        /// The first key.
        #[serde(serialize_with = "super::act::text")]
        key: Vec<u8>,
        /// The file.
        file: PathBuf,
    },
    /// KV.Txn: a put that compares first.
    Put {
        /// The key.
        #[serde(serialize_with = "super::act::text")]
        key: Vec<u8>,
        /// The value; never serialised.
        #[serde(skip)]
        value: Vec<u8>,
        /// The `mod_revision` that it has to have.
        read_at: i64,
        /// The lease of a new key; 0 for none.
        lease: i64,
    },
    /// KV.Txn: a deletion that compares first.
    Delete {
        /// The key, or the first one.
        #[serde(serialize_with = "super::act::text")]
        key: Vec<u8>,
        /// Which keys.
        reach: Reach,
        /// No key may be newer than this revision.
        read_at: i64,
    },
    /// Lease.LeaseRevoke.
    RevokeLease {
        /// Which.
        lease: i64,
        /// No more keys than these may hang on it.
        n_keys: u64,
    },
    /// A call of the Auth service.
    Account {
        /// Which.
        change: AccountChange,
    },
}

impl Action {
    /// Whether it changes the cluster.
    pub fn changes_cluster(&self) -> bool {
        !matches!(
            self,
            Self::WaitForStart { .. }
                | Self::WaitForLog { .. }
                | Self::ExpectRoom
                | Self::CompareContents { .. }
                | Self::SaveSnapshot { .. }
                | Self::SaveKeys { .. }
        )
    }

    /// Whether a person has to do it.
    pub fn is_by_hand(&self) -> bool {
        matches!(self, Self::WaitForStart { .. })
    }
}
