//! The files that systemd loads for the service at each start. One that may be cleaned up is loaded from a copy.

use std::path::{Path, PathBuf};

use quorate_backup::error::Result;
use quorate_backup::system::secret::read_text;

use super::changes::Changes;
use crate::cli::service::on_host;

/// The path of a copy from a home directory continues with that of its original.
const COPIES: &str = "/etc/quorate/copy";
/// Anybody can later create a file under the same name here, so a copy never follows its original.
const TEMPORARY: [&str; 3] = ["/tmp", "/var/tmp", "/dev/shm"];
const HOMES: [&str; 2] = ["/home", "/root"];

/// Its paths are as the host's systemd sees them.
pub(super) struct LoadedFile {
    /// The name of the systemd credential.
    pub name: String,
    pub path: String,
    /// Where `path` is copied from again whenever that file changes.
    pub original: Option<String>,
}

impl LoadedFile {
    /// Plans a copy, if the file needs one.
    pub fn plan(name: String, path: String, changes: &mut Changes) -> Result<Self> {
        let original = path.strip_prefix(COPIES).filter(|rest| rest.starts_with('/'));
        let is_copy = original.is_some();
        let original = original.unwrap_or(&path).to_owned();
        let is_temporary = TEMPORARY.iter().any(|dir| Path::new(&original).starts_with(dir));
        let copy = if is_temporary {
            format!("{COPIES}{}", original.replace('/', "-"))
        } else if is_copy || is_in_a_home(Path::new(&original)) {
            format!("{COPIES}{original}")
        } else {
            return Ok(Self { name, path, original: None });
        };
        if on_host(&original).exists() {
            changes.write_secret(on_host(&copy), read_text(&on_host(&original))?)?;
        } else if !is_copy {
            return Ok(Self { name, path, original: None });
        }
        Ok(Self { name, path: copy, original: Some(original).filter(|_| !is_temporary) })
    }

    /// The file whose change restarts the service.
    pub fn watched(&self) -> &str {
        self.original.as_ref().unwrap_or(&self.path)
    }

    /// The operator's file, unless `setup` has its own copy.
    pub fn needed(&self) -> Option<PathBuf> {
        (!self.path.starts_with(COPIES)).then(|| self.path.clone().into())
    }
}

fn is_in_a_home(path: &Path) -> bool {
    let own = ["HOME", "SUDO_HOME"].into_iter().filter_map(std::env::var_os).map(PathBuf::from);
    let own = own.filter(|home| home.components().count() > 2);
    own.chain(HOMES.map(PathBuf::from)).any(|home| path.starts_with(home))
}
