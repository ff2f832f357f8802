//! The values of `--write-out`.

use crate::failure::{Failure, Outcome, exit};

#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display, strum::EnumString)]
#[strum(serialize_all = "lowercase")]
pub enum Format {
    /// Human-readable lines.
    Simple,
    /// One line of JSON, as Go encodes the messages.
    Json,
    /// One `"Name" : value` per line.
    Fields,
    /// The raw protobuf message.
    Protobuf,
    Table,
}

impl Format {
    pub fn parse(name: &str) -> Outcome<Format> {
        name.parse().map_err(|_| Failure::new(exit::BAD_FEATURE, "unsupported output format"))
    }
}

pub(super) fn unsupported(format: Format) -> Failure {
    Failure::new(exit::BAD_FEATURE, format!("{format} not supported as output format"))
}
