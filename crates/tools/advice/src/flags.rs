//! The agent's store and cluster flags, which a printed command repeats so that it works in another shell.

use crate::step::{Account, Call, Host};

/// The cluster flags that do not select the cluster.
const ACCESS: [&str; 5] = ["cacert", "cert", "key", "user", "password-file"];

/// The settings of this run. They may name files that hold secrets, but never contain a secret.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Flags {
    pub store: Vec<GivenFlag>,
    pub cluster: Vec<GivenFlag>,
    /// Who can use these settings, and read the files that they name.
    pub account: Account,
    pub scratch: Scratch,
}

/// The flag that moves the running command's temporary files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scratch {
    #[default]
    SpoolDir,
    WorkDir,
    Fixed,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GivenFlag {
    /// Without the dashes.
    pub name: String,
    pub value: String,
    /// Whether a command on this host gets it from the installed service. Naming the store would turn those settings off.
    pub is_supplied: bool,
}

/// Which of the [`Flags`] a command takes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Repeat {
    #[default]
    Nothing,
    Store,
    ClusterAndStore,
    /// The TLS files and the user, for a command that finds the cluster itself.
    Access,
}

impl Flags {
    /// The unquoted words to append to a command for `host`. Another host need not have the service.
    pub fn arguments(&self, repeat: Repeat, host: Host) -> Vec<String> {
        let is_needed = |flag: &&GivenFlag| host == Host::Other || !flag.is_supplied;
        let words = |GivenFlag { name, value, .. }: &GivenFlag| match value.as_str() {
            // A switch takes its value only in this form.
            "true" | "false" => vec![format!("--{name}={value}")],
            _ => vec![format!("--{name}"), value.clone()],
        };
        self.select(repeat).into_iter().filter(is_needed).flat_map(words).collect()
    }

    fn select(&self, repeat: Repeat) -> Vec<&GivenFlag> {
        match repeat {
            Repeat::Nothing => Vec::new(),
            Repeat::Store => self.store.iter().collect(),
            Repeat::ClusterAndStore => self.cluster.iter().chain(&self.store).collect(),
            Repeat::Access => {
                self.cluster.iter().filter(|flag| ACCESS.contains(&flag.name.as_str())).collect()
            }
        }
    }
}

impl Call {
    pub fn with_store(self) -> Self {
        Self { repeat: Repeat::Store, ..self }
    }

    pub fn with_cluster_and_store(self) -> Self {
        Self { repeat: Repeat::ClusterAndStore, ..self }
    }

    pub fn with_access(self) -> Self {
        Self { repeat: Repeat::Access, ..self }
    }
}
