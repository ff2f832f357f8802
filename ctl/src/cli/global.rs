//! The output flags, which every command accepts beside the connection flags.

use clap::Args;

/// The help heading, which also identifies a flag as global.
pub const HEADING: &str = "Global options";

#[derive(Args, Clone, Debug)]
#[command(next_help_heading = HEADING)]
pub struct Global {
    /// Output format: simple, json, fields, protobuf or table
    #[arg(short, long, visible_alias = "output", global = true, default_value = "simple")]
    pub write_out: String,

    /// Print keys, values and IDs in hexadecimal
    #[arg(long, global = true)]
    pub hex: bool,

    /// Print the effective global options
    #[arg(long, global = true)]
    pub debug: bool,
}
