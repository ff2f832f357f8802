//! The values of `--write-out`.

use crate::failure::{Failure, Outcome, exit};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
        match name {
            "simple" => Ok(Format::Simple),
            "json" => Ok(Format::Json),
            "fields" => Ok(Format::Fields),
            "protobuf" => Ok(Format::Protobuf),
            "table" => Ok(Format::Table),
            _ => Err(Failure::new(exit::BAD_FEATURE, "unsupported output format")),
        }
    }

    fn name(self) -> &'static str {
        match self {
            Format::Simple => "simple",
            Format::Json => "json",
            Format::Fields => "fields",
            Format::Protobuf => "protobuf",
            Format::Table => "table",
        }
    }
}

pub(super) fn unsupported(format: Format) -> Failure {
    let text = format!("{} not supported as output format", format.name());
    Failure::new(exit::BAD_FEATURE, text)
}
