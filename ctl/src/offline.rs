//! What the commands on stopped members share: the words for what `quorate-storage` finds in a data directory.

use crate::failure::{Failure, exit};
use crate::terminal::log;
use quorate_etcd_files::datadir::TailPolicy;
use quorate_storage::{Exported, StoppedError, StoppedMember};
use std::path::Path;

/// Writes the state of a stopped member, log included, as a snapshot file, and warns of what its log has lost.
pub fn export(
    member: &StoppedMember,
    policy: TailPolicy,
    target: &Path,
) -> Result<Exported, Failure> {
    let exported = member.export(policy, target).map_err(stopped_failure)?;
    if let Some(lost) = &exported.lost {
        log("warn", "the log has lost entries; what is left of it is read", &[("error", lost)]);
    }
    Ok(exported)
}

/// The error's own words, and what to do about it.
pub fn files_failure(error: quorate_etcd_files::Error) -> Failure {
    let text = match error.hint() {
        Some(hint) => format!("{error}. {hint}"),
        None => error.to_string(),
    };
    Failure::new(exit::ERROR, text)
}

/// The same for everything that reading a stopped member can end in.
pub fn stopped_failure(error: StoppedError) -> Failure {
    match error {
        StoppedError::Files(error) => files_failure(error),
        StoppedError::State(error) if error.is_in_use() => {
            let text = "in use: stop the server that has this data directory open";
            Failure::new(exit::ERROR, text)
        }
        StoppedError::State(error) => Failure::new(exit::ERROR, error.to_string()),
        StoppedError::Room(error) => {
            let text = format!(
                "failed to write the state to a temporary file: {}. Name a directory with enough room in TMPDIR.",
                crate::go::io_text(&error)
            );
            Failure::new(exit::IO, text)
        }
    }
}
