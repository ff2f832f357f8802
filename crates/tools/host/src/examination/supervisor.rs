//! Finds what starts and stops a member.

use crate::installation::{Control, Installation};
use quorate_advice::Supervisor;

pub fn supervisor_of(member: &Installation) -> Supervisor {
    match member.control.clone() {
        Control::Systemd { unit } => Supervisor::Unit { unit, product: None },
        Control::Embedded { unit, .. } => {
            Supervisor::Unit { unit, product: Some(member.kind.to_string()) }
        }
        Control::StaticPod { manifest } => {
            Supervisor::StaticPod { manifest, parked: member.parked_manifest.clone() }
        }
        Control::Container { runtime, name } => {
            let compose = member.container.as_ref().and_then(|own| own.compose.clone());
            Supervisor::Container { runtime, name, compose }
        }
        Control::Unmanaged => Supervisor::None,
    }
}
