//! The cluster's current and removed members, and its version.
//!
//! This module holds the state that `apply` wrote and validates changes. It does not propose them.

mod change;
mod member;
mod state;

pub use change::{ChangeCheck, Link, check_change};
pub use member::{ConfChangeContext, Member, is_started, member_row_key, to_wire};
pub use state::{ClusterState, DowngradeInfo};

use member::peer_urls_are_valid;
