//! Builds `xtask` or the product's programs, and executes them. This crate must stay free of dependencies.
//!
//! Cargo picks the features of dependencies from the packages that are selected, and `cargo run` selects only one
//! package. Running `xtask` directly would therefore compile tokio, tonic, the TLS crates and everything that depends
//! on them twice: once for `xtask`, and once for the demo or the tests.

mod build_tools;
mod cargo;
mod demo;

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

const BUILD_HELP: &str = "\
Build quorate and quorate-server for installation, into target/release

Usage: cargo xtask build";

fn main() -> io::Result<ExitCode> {
    let mut arguments = std::env::args_os().skip(1).peekable();
    let debug_dir = std::env::current_exe()?.with_file_name("");
    if arguments.next_if(|command| command == "demo").is_some() {
        return demo::run(arguments, &debug_dir);
    }
    if arguments.next_if(|command| command == "build").is_some() {
        return build(arguments);
    }
    if !cargo::build_debug(&["xtask"])? {
        return Ok(ExitCode::FAILURE);
    }
    Err(Command::new(debug_dir.join("xtask")).args(arguments).exec())
}

fn build(mut arguments: impl Iterator<Item = OsString>) -> io::Result<ExitCode> {
    match arguments.next() {
        None if cargo::build_release(&cargo::PROGRAMS)? => Ok(ExitCode::SUCCESS),
        None => Ok(ExitCode::FAILURE),
        Some(argument) if argument == "-h" || argument == "--help" => {
            println!("{BUILD_HELP}");
            Ok(ExitCode::SUCCESS)
        }
        Some(_) => {
            eprintln!("error: build takes no arguments\n\n{BUILD_HELP}");
            Ok(ExitCode::from(2))
        }
    }
}
