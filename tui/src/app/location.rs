//! Navigation targets, shared by the palette, findings, events and menus.
//!
//! The "earlier state", or "past", is the backup, point in time or snapshot file that is open for browsing.

use std::path::PathBuf;

use quorate_cluster::findings;
use quorate_observe::{Measure, MemberId};

use crate::past::Origin;

/// A screen, and what to select on it.
#[derive(Debug, Clone, PartialEq, Eq, strum::IntoStaticStr)]
#[strum(serialize_all = "lowercase")]
pub enum Location {
    /// The overview: members and the top findings.
    Members,
    /// The details of one member.
    Member(MemberId),
    /// The log of a member on this host.
    Log {
        name: String,
        data_dir: PathBuf,
    },
    /// The findings, optionally selecting one by its number (starting at 1).
    Findings(Option<usize>),
    /// The charts, optionally with one in full screen.
    Charts(Option<Measure>),
    /// The keys below a prefix.
    Keys(Vec<u8>),
    /// One key's value, history and diff.
    Key(Vec<u8>),
    /// Like `Key`, but starting at the version that the key had at a revision.
    Version {
        key: Vec<u8>,
        revision: i64,
    },
    /// Live changes under a prefix.
    Watch(Vec<u8>),
    /// The load on the cluster, or on one member.
    Load(Option<MemberId>),
    /// All leases, or one with its keys.
    Leases(Option<i64>),
    Auth,
    Alarms,
    Events,
    /// The timelines, restorable windows and backups in the store.
    Backups,
    /// Like `Keys`, in the earlier state that is open.
    PastKeys(Vec<u8>),
    /// Like `Key`, in the earlier state that is open.
    PastKey(Vec<u8>),
    /// How the live keys below a prefix differ from the earlier state.
    Changes(Vec<u8>),
    /// How one live key differs from the earlier state.
    #[strum(serialize = "diff")]
    ChangedKey(Vec<u8>),
}

impl From<&findings::Location> for Location {
    /// The screen that a finding or event links to.
    fn from(location: &findings::Location) -> Self {
        match location {
            findings::Location::Member { id } => Self::Member(*id),
            findings::Location::Chart { measure, .. } => Self::Charts(Some(*measure)),
            findings::Location::Keys { prefix } => Self::Keys(prefix.clone().into_bytes()),
            findings::Location::Load => Self::Load(None),
            findings::Location::Alarms => Self::Alarms,
            findings::Location::Accounts => Self::Auth,
            findings::Location::Event { .. } => Self::Events,
        }
    }
}

impl Location {
    /// The screen for each of the keys 0 to 9.
    pub fn of_digit(digit: u8) -> Option<Self> {
        Some(match digit {
            0 => Self::Load(None),
            1 => Self::Members,
            2 => Self::Findings(None),
            3 => Self::Charts(None),
            4 => Self::Keys(Vec::new()),
            5 => Self::Watch(Vec::new()),
            6 => Self::Leases(None),
            7 => Self::Auth,
            8 => Self::Alarms,
            9 => Self::Events,
            _ => return None,
        })
    }

    pub fn is_key_tree(&self) -> bool {
        matches!(self, Self::Keys(_) | Self::PastKeys(_))
    }

    /// `Past` for every screen that shows the earlier state, alone or compared with the live cluster.
    pub fn origin(&self) -> Origin {
        match self {
            Self::PastKeys(_) | Self::PastKey(_) | Self::Changes(_) | Self::ChangedKey(_) => {
                Origin::Past
            }
            _ => Origin::Live,
        }
    }

    /// Whether both are the same screen, whatever is selected on it.
    pub fn is_same_screen(&self, other: &Self) -> bool {
        let is_key = |location: &Self| matches!(location, Self::Key(_) | Self::Version { .. });
        std::mem::discriminant(self) == std::mem::discriminant(other)
            || (is_key(self) && is_key(other))
    }
}
