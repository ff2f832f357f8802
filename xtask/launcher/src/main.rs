//! Builds `xtask` or the demo, and executes it. This crate must stay free of dependencies.
//!
//! Cargo picks the features of dependencies from the packages that are selected, and `cargo run` selects only one
//! package. Running `xtask` directly would therefore compile tokio, tonic, the TLS crates and everything that depends
//! on them twice: once for `xtask`, and once for the demo or the tests.

mod demo;

use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

fn main() -> io::Result<ExitCode> {
    let mut arguments = std::env::args_os().skip(1).peekable();
    let is_demo = arguments.next_if(|command| command == "demo").is_some();
    let arguments = Vec::from_iter(arguments);
    let name = if is_demo { "xtask-demo" } else { "xtask" };
    let program = std::env::current_exe()?.with_file_name(name);
    let mut build = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // Selecting any test also enables the features of dev-dependencies, as `cargo test --workspace` does.
    build.args(["build", "--workspace", "--test", "launcher", "--bin", name]);
    if is_demo {
        if !cfg!(target_os = "linux") {
            eprintln!("{}", demo::WITHOUT_LINUX);
            return Ok(ExitCode::FAILURE);
        }
        let programs = demo::programs(&arguments);
        if programs.iter().any(|name| !program.with_file_name(name).exists()) {
            println!("demo: the first build takes about {} minutes on this host", demo::minutes());
        }
        build.args(programs.iter().flat_map(|name| ["--bin", name]));
    }
    if !build.status()?.success() {
        return Ok(ExitCode::FAILURE);
    }
    Err(Command::new(program).args(arguments).exec())
}
