//! The units and the command with which root reads files for the service. `included::reader` has the protocol.

use std::io;
use std::path::Path;

use quorate_backup::backup::included::reader::{SOCKET, serve};
use quorate_backup::error::{BackupError, Result};

use super::settings::{Settings, read_service};
use super::systemd::ACCOUNT;
use crate::cli::flags::BackupFlags;
use crate::cli::service::{self, UNIT};

pub(super) const READER_UNIT: &str = "quorate-backup-agent-files";

/// The names and texts of the socket and of its service. `program` starts the agent.
pub(super) fn units(program: &str) -> [(String, String); 2] {
    let socket = format!(
        "[Unit]\nDescription=Socket for the files that the backup agent stores\nPartOf={UNIT}\n\n\
         [Socket]\nListenStream={SOCKET}\nSocketUser={ACCOUNT}\nSocketMode=0600\nAccept=yes\nRemoveOnStop=yes\n"
    );
    // The agent reports a failure, so no failed instance has to stay behind.
    let service = format!(
        "[Unit]\nDescription=Read the files that the backup agent stores\n\n\
         [Service]\nExecStart=-{program} read-files\nStandardInput=socket\nStandardError=journal\n\
         NoNewPrivileges=yes\nPrivateTmp=yes\nProtectSystem=full\nProtectHome=read-only\nLimitCORE=0\n"
    );
    [(format!("{READER_UNIT}.socket"), socket), (format!("{READER_UNIT}@.service"), service)]
}

/// The paths come from the service's settings, which only root can write.
pub fn read_files() -> Result<()> {
    let variables = service::own_variables(&read_service()?)?;
    let flags: BackupFlags = Settings::of_variables(&variables).parse()?;
    serve(&flags.include, io::stdin().lock(), io::stdout().lock())
        .map_err(BackupError::io("answer a request on", Path::new(SOCKET)))
}
