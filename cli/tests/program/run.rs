//! Runs the program in an environment that has nothing of this host.

use std::path::Path;
use std::process::{Command, Stdio};

use testbed::{Printed, programs};

pub const ENVIRONMENT: [(&str, &str); 2] =
    [("QUORATE_HOST_ROOT", "/nonexistent"), ("AWS_EC2_METADATA_DISABLED", "true")];

/// The first word of `line` is `quorate` or one of its links.
pub fn run(line: &str) -> Printed {
    run_with(line, &[])
}

pub fn run_with(line: &str, variables: &[(&str, &str)]) -> Printed {
    let (name, arguments) = line.split_once(' ').unwrap_or((line, ""));
    run_file(&programs::named(name), arguments, variables)
}

pub fn run_file(file: &Path, arguments: &str, variables: &[(&str, &str)]) -> Printed {
    let mut command = Command::new(file);
    command.args(arguments.split_whitespace()).stdin(Stdio::null());
    command.env_clear().envs(ENVIRONMENT).envs(variables.iter().copied());
    Printed::of(&mut command)
}
