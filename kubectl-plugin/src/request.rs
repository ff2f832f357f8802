//! What the plugin must know about a line of `quorate`. The command tree parses the line, and fills this in.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;

use clap::parser::ValueSource;
use clap::{ArgMatches, Command};
use quorate_advice::Flag;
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
    /// Only for backups and recovery.
    pub flags: TypedFlags,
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

/// The flags that the operator has typed, with their values. A switch has none.
///
/// There is no typed command yet, because required settings such as the store are in the agent's pod.
#[derive(Debug, Default)]
pub struct TypedFlags(pub(crate) BTreeMap<String, Vec<OsString>>);

impl TypedFlags {
    pub fn of(mut command: &Command, mut matches: &ArgMatches) -> Self {
        let mut flags = BTreeMap::new();
        while let Some((name, given)) = matches.subcommand()
            && let Some(below) = command.find_subcommand(name)
        {
            for arg in below.get_arguments() {
                let id = arg.get_id().as_str();
                if let Some(long) = arg.get_long()
                    && given.value_source(id) == Some(ValueSource::CommandLine)
                {
                    let values = flags.entry(format!("--{long}")).or_insert_with(Vec::new);
                    if arg.get_action().takes_values() {
                        *values =
                            given.get_raw(id).into_iter().flatten().map(OsString::from).collect();
                    }
                }
            }
            command = below;
            matches = given;
        }
        Self(flags)
    }

    pub fn has(&self, flag: Flag) -> bool {
        self.0.contains_key(&flag.to_string())
    }

    pub fn values(&self, flag: Flag) -> Vec<String> {
        let values = self.0.get(&flag.to_string()).into_iter().flatten();
        values.map(|value| value.to_string_lossy().into_owned()).collect()
    }

    pub fn path(&self, flag: Flag) -> Option<&Path> {
        self.0.get(&flag.to_string())?.last().map(Path::new)
    }
}
