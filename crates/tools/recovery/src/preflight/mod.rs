//! The checks that run before an in-place recovery or a rejoin changes anything.

mod certificates;
mod old_members;
mod quorum;
mod storage;

pub use certificates::{
    check_certificates, check_peer_connection, check_shared_certificate, uncovered_address,
};
pub use old_members::{find_old_members, responds};
pub use quorum::{check_lost, separate_cluster};
pub use storage::check_storage;
