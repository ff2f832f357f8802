//! The checks that run before an in-place recovery or a rejoin changes anything.

mod accounts;
mod certificates;
mod quorum;
mod space;

pub use accounts::Administrators;
pub use certificates::{Certificates, check_certificates, check_peer_connection};
pub use quorum::{
    accepts_connections, check_lost, not_lost, other_pods, pods_have_quorum, pods_not_lost, probe,
    responds, returned_members,
};
pub use space::{check_data_space, check_scratch_space};
