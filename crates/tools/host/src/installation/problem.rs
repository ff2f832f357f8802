//! What detection reports besides the members.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Something that detection could not read, or chose not to use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    pub kind: ProblemKind,
    /// A path, a process, a unit or a container.
    pub subject: String,
    pub reason: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProblemKind {
    PermissionDenied,
    /// A file that describes a member is damaged or cannot be read, or a container runtime failed.
    Unreadable,
    /// Another user could have written a file that describes a member.
    Untrusted,
    /// The member has two manifests, or is running on a data directory other than the configured one. Tools can connect
    /// to it, but cannot safely stop and restart it.
    Conflict,
    /// The subject is not this host's member. Examples are another user's process and an unused package.
    Ignored,
    /// The member was detected, but something about it needs attention.
    Warning,
}

impl Problem {
    /// Whether this problem may have prevented a member from being detected, or from being described correctly.
    pub fn may_hide_a_member(&self) -> bool {
        !matches!(self.kind, ProblemKind::Ignored | ProblemKind::Warning)
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Problem { kind, subject, reason } = self;
        let text = match kind {
            ProblemKind::PermissionDenied | ProblemKind::Unreadable => {
                format!("cannot read {subject}: {reason}")
            }
            ProblemKind::Untrusted | ProblemKind::Ignored => format!("ignored {subject}: {reason}"),
            ProblemKind::Conflict | ProblemKind::Warning => format!("{subject}: {reason}"),
        };
        // Any user can choose the name of a file in /tmp, and this text goes to root's terminal.
        formatter.write_str(&text.replace(char::is_control, "\u{fffd}"))
    }
}
