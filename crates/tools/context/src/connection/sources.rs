//! The sources of connection settings, and their order.

use std::ffi::OsString;
use std::path::Path;

use quorate_advice::Place;

use super::flags::ConnectionFlags;
use super::profile::{Profile, ProfileError, Profiles};

/// In order of precedence.
const ETCDCTL_PREFIXES: [&str; 2] = ["QUORATECTL_", "ETCDCTL_"];

/// Decides which variables are a command's own. Those come before the others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Purpose {
    /// The dashboard, `doctor` and `ctl`, whose variables are etcdctl's.
    #[default]
    Cluster,
    /// Backups and recovery, whose variables are `QUORATE_BACKUP_*`.
    Backups,
    /// The backup service itself. Nobody could answer it, so its own settings decide alone.
    Daemon,
}

/// The source that has named the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    Flags,
    Profile,
    /// `QUORATE_BACKUP_*`, or the backup config file.
    BackupSettings,
    EtcdctlVariables,
    Service,
    /// None has, so the cluster is detected.
    Host,
}

impl Origin {
    /// Whether it is on the command line.
    pub(super) fn is_typed(self) -> bool {
        matches!(self, Self::Flags | Self::Profile)
    }
}

/// What the backup service on this host connects with.
#[derive(Clone, Debug, Default)]
pub struct Service {
    pub name: String,
    pub flags: ConnectionFlags,
    /// The members that it has moved on to, because those at its endpoints have left the cluster.
    pub followed: Vec<String>,
}

#[derive(Clone, Debug, Default)]
pub struct Sources {
    pub purpose: Purpose,
    pub flags: ConnectionFlags,
    pub profile: Option<Profile>,
    pub backup_variables: ConnectionFlags,
    /// The backup config file, and systemd's credentials.
    pub backup_files: ConnectionFlags,
    /// Whether a flag names the config file. Otherwise a variable does, which every command in this shell sees.
    pub is_config_typed: bool,
    pub etcdctl_variables: ConnectionFlags,
    pub service: Option<Service>,
}

impl Sources {
    /// The flags, their profile from the file `profiles`, and etcdctl's variables. Like etcdctl, it ignores a variable whose value
    /// is invalid.
    pub fn new(
        purpose: Purpose,
        flags: ConnectionFlags,
        profiles: &Path,
        place: &Place,
    ) -> Result<Self, ProfileError> {
        let profile = match &flags.own.profile {
            Some(_) if place.workload().is_some() => return Err(ProfileError::InPlugin),
            Some(name) => Some(Profiles::find(profiles, name)?),
            None => None,
        };
        let value_of = |flag: &str| etcdctl_variable(flag)?.1.into_string().ok();
        let etcdctl_variables = ConnectionFlags::from_settings(value_of);
        Ok(Self { purpose, flags, profile, etcdctl_variables, ..Self::default() })
    }

    /// What the user has set for a backup command, apart from etcdctl's variables.
    pub fn given(&self) -> ConnectionFlags {
        Self { etcdctl_variables: ConnectionFlags::default(), ..self.clone() }.merge(None)
    }

    pub fn origin(&self) -> Origin {
        let mut layers = self.layers(None).into_iter();
        layers.find(|(_, flags)| flags.names_cluster()).map_or(Origin::Host, |(origin, _)| origin)
    }

    /// Everything that the user has set, and `service` where it applies.
    pub fn merge(&self, service: Option<&Service>) -> ConnectionFlags {
        let layers = self.layers(service).into_iter().map(|(_, flags)| flags);
        layers.reduce(ConnectionFlags::or).unwrap_or_default()
    }

    /// Those of etcdctl's variables that count. With a profile they are for another cluster, but a profile cannot hold a password.
    pub fn shell_variables(&self) -> ConnectionFlags {
        self.below_profile(self.etcdctl_variables.clone())
    }

    fn below_profile(&self, variables: ConnectionFlags) -> ConnectionFlags {
        if self.profile.is_none() {
            return variables;
        }
        let typed = self.typed();
        let is_other_user = variables.user_name().is_some_and(|it| Some(it) != typed.user_name());
        let mut rest = variables.without_address().without_tls();
        rest.etcdctl.user = None;
        rest.etcdctl.auth_jwt_token = None;
        rest.own.metrics_urls.clear();
        if is_other_user { rest.without_login() } else { rest }
    }

    /// The flags, over their profile.
    fn typed(&self) -> ConnectionFlags {
        self.flags.clone().or(self.profile_flags())
    }

    fn profile_flags(&self) -> ConnectionFlags {
        self.profile.as_ref().map(Profile::connection).unwrap_or_default()
    }

    /// In order of precedence.
    fn layers(&self, service: Option<&Service>) -> Vec<(Origin, ConnectionFlags)> {
        let shell = self.shell_variables();
        let backup = match self.profile {
            // The config file's password is for the config file's cluster.
            Some(_) => self.below_profile(self.backup_variables.clone()),
            None => self.backup_settings(),
        };
        let mut service = service.map(|service| service.flags.clone()).unwrap_or_default();
        if shell.names_cluster() {
            service = service.without_address();
        }

        let mut layers =
            vec![(Origin::Flags, self.flags.clone()), (Origin::Profile, self.profile_flags())];
        if self.purpose == Purpose::Cluster {
            // The backups' password must not go to another server.
            let uses_backup =
                backup.names_cluster() && !self.flags.names_cluster() && !shell.names_cluster();
            layers.push((Origin::EtcdctlVariables, shell));
            if uses_backup {
                layers.push((Origin::BackupSettings, backup));
            }
            layers.push((Origin::Service, service));
        } else {
            let shell = self.harmless_part(shell, &backup.clone().or(service.clone()));
            layers.push((Origin::BackupSettings, backup));
            layers.push((Origin::Service, service));
            layers.push((Origin::EtcdctlVariables, shell));
        }
        layers
    }

    /// Leaves out the variables of etcdctl that would break a backup's `saved` settings.
    fn harmless_part(
        &self,
        mut shell: ConnectionFlags,
        saved: &ConnectionFlags,
    ) -> ConnectionFlags {
        let all = self.typed().or(saved.clone());
        if is_login_harmful(&shell, &all) {
            shell = shell.without_login();
        }
        let is_tls_harmful = if self.purpose == Purpose::Daemon {
            // The daemon's flags are saved too, in its unit.
            has_tls_files(&all) || is_plain(&all, &shell)
        } else {
            has_tls_files(saved) || (is_plain(saved, &shell) && !self.flags.names_cluster())
        };
        if is_tls_harmful { shell.without_tls() } else { shell }
    }

    fn backup_settings(&self) -> ConnectionFlags {
        self.backup_variables.clone().or(self.backup_files.clone())
    }

    /// The variables that have lost to the command's own, if they name a cluster too. Another command would use that one.
    pub(super) fn rival(&self) -> Option<(Origin, ConnectionFlags)> {
        let (origin, flags) = match (self.purpose, self.origin()) {
            (Purpose::Cluster, Origin::EtcdctlVariables) => {
                (Origin::BackupSettings, self.backup_settings())
            }
            (Purpose::Backups, Origin::BackupSettings)
                if self.backup_variables.names_cluster() || !self.is_config_typed =>
            {
                (Origin::EtcdctlVariables, self.etcdctl_variables.clone())
            }
            _ => return None,
        };
        flags.names_cluster().then_some((origin, flags))
    }
}

/// The shell's user would replace the certificate's identity, or lack a password that nobody is there to type.
fn is_login_harmful(shell: &ConnectionFlags, own: &ConnectionFlags) -> bool {
    let has_identity = own.etcdctl.cert.is_some() && own.user_name().is_none();
    has_identity || (shell.lacks_password() && !own.has_password())
}

fn has_tls_files(flags: &ConnectionFlags) -> bool {
    flags.etcdctl.cacert.is_some() || flags.etcdctl.cert.is_some()
}

/// Whether `saved` has its own endpoints without TLS. The shell's TLS files would switch one without a scheme to TLS.
fn is_plain(saved: &ConnectionFlags, shell: &ConnectionFlags) -> bool {
    let endpoints = saved.endpoints();
    let is_secure = |url: &String| url.starts_with("https://") || url.starts_with("unixs:");
    !endpoints.is_empty() && endpoints != shell.endpoints() && !endpoints.iter().any(is_secure)
}

/// The name and the value of the variable that sets one of etcdctl's flags, unless it is unset or empty.
pub fn etcdctl_variable(flag: &str) -> Option<(String, OsString)> {
    ETCDCTL_PREFIXES.iter().find_map(|prefix| {
        let variable = format!("{prefix}{}", flag.to_uppercase().replace('-', "_"));
        let value = std::env::var_os(&variable).filter(|value| !value.is_empty())?;
        Some((variable, value))
    })
}

/// The variables with etcdctl's prefix that no command reads.
pub fn unknown_etcdctl_variables() -> Vec<String> {
    let mut known = ConnectionFlags::setting_names();
    known.extend(
        ["api", "debug", "hex", "write-out", "watch-key", "watch-range-end"].map(str::to_owned),
    );
    let is_unknown = |variable: &String| {
        let name = ETCDCTL_PREFIXES.iter().find_map(|prefix| variable.strip_prefix(prefix));
        name.is_some_and(|name| !known.iter().any(|it| it.to_uppercase().replace('-', "_") == name))
    };
    let variables = std::env::vars_os().filter_map(|(variable, _)| variable.into_string().ok());
    variables.filter(is_unknown).collect()
}
