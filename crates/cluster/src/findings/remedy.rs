//! The way out of a finding, ready to be taken, and the places that it speaks of.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::model::{ClusterSnapshot, Measure, MemberId};
use crate::plan::{Act, plan};

/// One way out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Remedy {
    /// What it does, a lower-case fragment.
    pub title: String,
    /// The plan that it opens; `None` means that it has to be done by hand.
    pub act: Option<Act>,
    /// What to type instead, ready to be copied: ids, revisions and endpoints are filled in.
    pub commands: Vec<String>,
}

impl Remedy {
    /// A remedy that a plan makes; the lines are those of its steps.
    pub(super) fn by_plan(cluster: &ClusterSnapshot, title: &str, act: Act) -> Self {
        let commands = plan(cluster, &act).steps.into_iter().map(|step| step.command).collect();
        Self { title: title.to_owned(), act: Some(act), commands }
    }

    /// A remedy that only a person can make.
    pub(super) fn by_hand(title: &str, commands: &[&str]) -> Self {
        let commands = commands.iter().map(|line| (*line).to_owned()).collect();
        Self { title: title.to_owned(), act: None, commands }
    }
}

/// Something that a finding or an event speaks of.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "place", rename_all = "snake_case")]
pub enum Place {
    /// A member.
    Member {
        /// Which.
        id: MemberId,
    },
    /// A measure over time.
    Chart {
        /// Which.
        measure: Measure,
        /// Whose; `None` means all members'.
        member: Option<MemberId>,
    },
    /// The keys with a prefix; an empty one means what fills the database.
    Keys {
        /// The prefix.
        prefix: String,
    },
    /// The alarms.
    Alarms,
    /// Users and roles.
    Accounts,
    /// A moment of the timeline.
    Event {
        /// When.
        at: Timestamp,
    },
}
