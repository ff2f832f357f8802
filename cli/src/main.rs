//! `quorate`: every tool in one program. This crate only arranges their commands and dispatches to them.
//!
//! ```text
//! route     the file's name and the first words select a tool, which parses the rest
//! commands  the top level, and its help
//! tree      every tool's definition in one tree, for completions, man pages and suggestions
//! own       the commands that belong to no tool, such as `demo`
//! ```

mod commands;
mod demo;
mod own;
mod route;
mod tree;

use std::process::ExitCode;
use std::sync::Arc;

use quorate_advice::Place;
use quorate_backup_agent::cli::StoreReader;
use route::{Route, Tool};

// musl's allocator takes one lock for all threads.
#[cfg(target_env = "musl")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The exit code for an invalid command line, as clap has it.
const USAGE_ERROR: u8 = 2;

fn main() -> ExitCode {
    match Route::of(std::env::args_os()) {
        Ok(Route::Tool(tool, invocation)) => match tool {
            Tool::Ctl => quorate_ctl::run(&invocation),
            Tool::Dashboard => {
                let reader = StoreReader { place: Place::detect() };
                quorate_tui::launch::run(&invocation, Arc::new(reader))
            }
            Tool::Agent => quorate_backup_agent::cli::run(&invocation),
            Tool::Plugin => kubectl_quorate::run(&invocation),
        },
        Ok(Route::Own(arguments)) => own::run(arguments),
        Err(error) => {
            eprintln!("error: {error}\nhint: {}", error.hint());
            ExitCode::from(USAGE_ERROR)
        }
    }
}
