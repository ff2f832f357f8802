//! What a manifest records about the files of `--include`.

use serde::{Deserialize, Serialize};

use crate::format::packing::StoredFacts;

/// The part of the object's name between the backup ID and the compression and encryption suffixes.
pub const OBJECT_SUFFIX: &str = ".included.tar";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IncludedFacts {
    pub n_files: u64,
    /// The files and directories that `--include` named. Empty if an older release wrote the manifest.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub paths: Vec<String>,
    /// Paths that could not be read, each with the reason.
    pub missing: Vec<String>,
    pub stored: StoredFacts,
}
