//! The releases that an upgrade check can target.

use quorate_cluster::findings::minor_and_patch;
use quorate_cluster::model::MemberSnapshot;
use quorate_cluster::plan::runs_quorate;
use serde::Serialize;
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Target {
    #[serde(rename = "3.5")]
    V3_5,
    #[serde(rename = "3.6")]
    V3_6,
    #[serde(rename = "3.7")]
    V3_7,
    #[serde(rename = "quorate")]
    Quorate,
}

impl fmt::Display for Target {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Quorate => formatter.write_str("Quorate"),
            _ => write!(formatter, "etcd 3.{}", self.minor()),
        }
    }
}

impl Target {
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        match quorate_input::tidy(text).value.to_lowercase().trim_start_matches('v') {
            "3.5" => Ok(Self::V3_5),
            "3.6" => Ok(Self::V3_6),
            "3.7" => Ok(Self::V3_7),
            "quorate" => Ok(Self::Quorate),
            _ => Err("expected 3.5, 3.6, 3.7 or quorate"),
        }
    }

    /// The Y of the etcd release 3.Y that this target is, or is compatible with.
    pub(super) fn minor(self) -> u32 {
        match self {
            Self::V3_5 => 5,
            Self::V3_6 => 6,
            Self::V3_7 | Self::Quorate => 7,
        }
    }

    /// The oldest minor release that can be upgraded directly to this target.
    pub(super) fn oldest_source(self) -> u32 {
        if self == Self::Quorate { 4 } else { self.minor() - 1 }
    }

    pub(super) fn is_run_by(self, member: &MemberSnapshot) -> bool {
        match (self, runs_quorate(member)) {
            (Self::Quorate, runs_quorate) => runs_quorate,
            (_, true) => false,
            (_, false) => release(member).is_some_and(|(minor, _)| minor == self.minor()),
        }
    }
}

/// The member's minor and patch release.
pub(super) fn release(member: &MemberSnapshot) -> Option<(u32, u32)> {
    minor_and_patch(member.version.last()?)
}
