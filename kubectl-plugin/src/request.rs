//! What the plugin must know about a line of `quorate`. The command tree parses the line, and fills this in.

use std::path::PathBuf;

use quorate_context::connection::ConnectionFlags;

#[derive(Debug, Default)]
pub struct Request {
    pub usage: Usage,
    /// Those that the operator has typed.
    pub connection: ConnectionFlags,
    /// Whether the command changes no data, or first shows a plan that names the cluster.
    pub is_harmless: bool,
    /// Whether monitoring reads the exit code as a verdict.
    pub gives_verdict: bool,
    /// Whether the line may name an address outside the cluster.
    pub dials_outside: bool,
    pub agent: AgentRequest,
}

/// How a command uses the tunnels.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Usage {
    /// It needs no cluster.
    Offline,
    #[default]
    Client,
    /// It also probes the peer ports and the backup agent.
    Audit,
    /// It accepts only one endpoint.
    Snapshot,
}

/// Only for `history`, `restore-keys` and the commands under `backup`.
#[derive(Debug, Default)]
pub struct AgentRequest {
    pub skips_questions: bool,
    pub is_dry_run: bool,
    /// Whether it names a Kubernetes namespace.
    pub selects_objects: bool,
    /// Whether it reads a snapshot or a data directory, and not the store.
    pub has_local_source: bool,
    /// The undo file that it reverts or resumes.
    pub earlier_undo_file: Option<PathBuf>,
    pub new_undo_file: Option<PathBuf>,
    /// The flags, with their dashes, whose files are copied into the pod's memory.
    pub copied_files: &'static [&'static str],
}
