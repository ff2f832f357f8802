//! What `doctor --ssh` asks another host, and the reply.

use quorate_advice::Program;
use quorate_observe::ClusterSnapshot;
use serde::{Deserialize, Serialize};

/// Each host finds its own TLS files.
#[derive(Default, Serialize, Deserialize)]
pub struct Request {
    pub user: String,
    pub password: String,
    /// The caller could not compare the members' data itself.
    pub compares_data: bool,
}

#[derive(Serialize, Deserialize)]
pub struct Reply {
    pub view: Box<ClusterSnapshot>,
    /// How a shell on that host reaches our tools.
    pub program: Program,
}
