//! The checks that run before an in-place recovery or a rejoin changes anything.

mod certificates;
mod quorum;

pub use certificates::{check_certificates, check_peer_connection};
pub use quorum::{
    check_lost, not_lost, other_pods, pods_have_quorum, pods_not_lost, probe, responds,
    returned_members,
};
