//! What `doctor --ssh` and the `doctor` that it runs on another host say to each other: one line of JSON each.

use quorate_advice::Program;
use quorate_observe::ClusterSnapshot;
use serde::{Deserialize, Serialize};

/// The arguments of the other side, and those with which it prints its [`protocol`].
pub(super) const ARGUMENTS: &str = "doctor --for-ssh=view";
pub(super) const PROBE: &str = "doctor --for-ssh=protocol";
/// A login shell may print other lines first.
pub(super) const REPLY_PREFIX: &str = "quorate-reply ";
/// Increment this when a request or a reply changes between releases.
const PROTOCOL_VERSION: u32 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum ForSsh {
    Protocol,
    View,
}

/// It travels on standard input, because it may have a password. Each host finds its own TLS files.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Request {
    pub user: String,
    pub password: String,
    /// The caller could not compare the members' data itself.
    pub compares_data: bool,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Reply {
    pub view: Box<ClusterSnapshot>,
    /// How a shell on that host reaches our tools.
    pub program: Program,
}

pub(super) fn protocol() -> String {
    format!("quorate doctor {} protocol {PROTOCOL_VERSION}", quorate_version::RELEASE)
}
