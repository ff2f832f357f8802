//! Compares a member's release with the target of an upgrade.

use quorate_cluster::findings::minor_and_patch;
use quorate_cluster::plan::runs_quorate;
pub use quorate_host::examination::upgrade::Target;
use quorate_observe::MemberSnapshot;

pub(super) fn is_run_by(target: Target, member: &MemberSnapshot) -> bool {
    match (target, runs_quorate(member)) {
        (Target::Quorate, runs_quorate) => runs_quorate,
        (_, true) => false,
        (_, false) => release(member).is_some_and(|(minor, _)| minor == target.minor()),
    }
}

/// The member's minor and patch release.
pub(super) fn release(member: &MemberSnapshot) -> Option<(u32, u32)> {
    minor_and_patch(member.version.last()?)
}
