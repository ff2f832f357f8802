//! A state as it is named on the command line: by a backup's ID, or as `latest`. `resolve` says what each means.

use std::fmt;
use std::str::FromStr;

use crate::error::{BackupError, Result};
use crate::format::backup_id::BackupId;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupSelector {
    Latest,
    Id(BackupId),
}

impl FromStr for BackupSelector {
    type Err = BackupError;

    fn from_str(text: &str) -> Result<Self> {
        if text == "latest" { Ok(Self::Latest) } else { text.parse().map(Self::Id) }
    }
}

impl fmt::Display for BackupSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Latest => f.write_str("latest"),
            Self::Id(id) => write!(f, "{id}"),
        }
    }
}
