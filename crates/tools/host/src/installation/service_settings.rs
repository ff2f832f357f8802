//! The settings that systemd gives a service, for a program that is run by hand and should behave as its service does.
//!
//! The trust rule: a file is read only if no ordinary user could have written it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::installation::host::Host;
use crate::installation::problem::Problem;
use crate::installation::sources::Service;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceSettings {
    /// The unit file, its drop-ins and its environment files.
    pub files: Vec<PathBuf>,
    /// The command of `ExecStart=`, including the program.
    pub command: Vec<String>,
    pub environment: BTreeMap<String, String>,
    /// The files of `LoadCredential=`, by credential name. They may not exist.
    pub credentials: BTreeMap<String, PathBuf>,
}

/// Reads a service of the host in `root`, under the same trust rule as detection. Returns `None` if there is no such unit.
///
/// # Errors
/// One of the service's files is unreadable or untrusted.
pub fn read_service(root: &Path, unit: &str) -> Result<Option<ServiceSettings>, Problem> {
    let host = Host::new(root);
    let settings = Service::load(&host, unit, &[]).and_then(|service| {
        let launch = service.launch(&host)?;
        let environment_files = service.environment_files(&host).into_iter().map(|(file, _)| file);
        let variables = launch.environment.into_iter();
        Some(ServiceSettings {
            files: service.files.iter().cloned().chain(environment_files).collect(),
            command: launch.args,
            environment: variables.map(|(name, setting)| (name, setting.value)).collect(),
            credentials: service.credentials(&host),
        })
    });
    host.into_problems().pop().map_or(Ok(settings), Err)
}

/// Reads a text file of the host in `root`, under the same trust rule. Returns `None` if there is no such file.
///
/// # Errors
/// The file is unreadable or untrusted.
pub fn read_trusted(root: &Path, file: &Path) -> Result<Option<String>, Problem> {
    let host = Host::new(root);
    let text = match host.read(file, None) {
        Err(crate::installation::host::ReadError::Missing) => None,
        read => read.inspect_err(|error| host.report_file(file, error)).ok(),
    };
    host.into_problems().pop().map_or(Ok(text), Err)
}
