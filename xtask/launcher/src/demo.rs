//! `cargo xtask demo`: builds `quorate` and `quorate-server`, and runs `quorate demo` or its recorder.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use crate::cargo::{self, PROGRAMS};

/// The CPU time of the first build, from docs/contributing/development.md.
const CPU_MINUTES: usize = 26;
/// The longest chain of crates, which more cores do not shorten.
const MINUTES_MIN: usize = 4;

const RECORDER: &str = "xtask-demo";

const HELP: &str = "\
Build quorate and quorate-server, and run `quorate demo`

Usage: cargo xtask demo [OPTIONS]

Options:
      --release         Build with the release profile: slower to build, faster to run
      --programs <DIR>  Use the programs in this directory, such as a release's, instead of building them
      --record <FILE>   Save the quorum loss and its recovery as an animated SVG image
  -h, --help            Print help

Other options are passed to `quorate demo`: --headless <SECONDS>, --calm and --server <FILE>.";

const WITHOUT_LINUX: &str = "\
error: the demo runs Quorate's server, which needs Linux
hint: run it in a container:
  docker run --rm -it -v \"$PWD\":/src -w /src -e CARGO_TARGET_DIR=/target -v quorate-target:/target rust:1.95 cargo xtask demo
hint: or open the dashboard on an etcd that you already run:
  cargo run --bin quorate -- --endpoints HOST:2379";

#[derive(Default)]
struct Options {
    wants_help: bool,
    is_release: bool,
    programs: Option<PathBuf>,
    record: Option<PathBuf>,
    for_demo: Vec<OsString>,
}

impl Options {
    /// `None` if a value is missing, or if the options conflict.
    fn parse(mut arguments: impl Iterator<Item = OsString>) -> Option<Self> {
        let mut options = Self::default();
        while let Some(argument) = arguments.next() {
            let text = argument.to_string_lossy();
            let (flag, attached) = match text.split_once('=') {
                Some((flag, value)) => (flag, Some(value.into())),
                None => (&*text, None),
            };
            match flag {
                "-h" | "--help" => options.wants_help = true,
                "--release" => options.is_release = true,
                "--programs" => {
                    options.programs = Some(attached.or_else(|| arguments.next())?.into())
                }
                "--record" => options.record = Some(attached.or_else(|| arguments.next())?.into()),
                _ => options.for_demo.push(argument),
            }
        }
        (!options.is_release || options.programs.is_none()).then_some(options)
    }
}

/// `debug_dir` is where cargo puts debug programs.
pub fn run(arguments: impl Iterator<Item = OsString>, debug_dir: &Path) -> io::Result<ExitCode> {
    let Some(options) = Options::parse(arguments) else {
        eprintln!(
            "error: --programs and --record need a value, and --programs excludes --release\n\n{HELP}"
        );
        return Ok(ExitCode::from(2));
    };
    if options.wants_help {
        println!("{HELP}");
        return Ok(ExitCode::SUCCESS);
    }
    if !cfg!(target_os = "linux") {
        eprintln!("{WITHOUT_LINUX}");
        return Ok(ExitCode::FAILURE);
    }
    if !build_missing(&options, debug_dir)? {
        return Ok(ExitCode::FAILURE);
    }
    let quorate = match options.programs {
        Some(dir) => dir.join("quorate"),
        None if options.is_release => debug_dir.with_file_name("release").join("quorate"),
        None => debug_dir.join("quorate"),
    };
    let mut command = Command::new(&quorate);
    if let Some(image) = options.record {
        command = Command::new(debug_dir.join(RECORDER));
        command.args([image, quorate]);
    }
    let error = command.arg("demo").args(options.for_demo).exec();
    eprintln!("error: cannot run {}: {error}", command.get_program().display());
    Ok(ExitCode::FAILURE)
}

/// Builds only what will run. Returns whether that succeeded.
fn build_missing(options: &Options, debug_dir: &Path) -> io::Result<bool> {
    let mut debug_programs = Vec::new();
    if options.is_release {
        if !cargo::build_release(&PROGRAMS)? {
            return Ok(false);
        }
    } else if options.programs.is_none() {
        if PROGRAMS.iter().any(|name| !debug_dir.join(name).exists()) {
            println!("demo: the first build takes about {} minutes on this host", minutes());
        }
        debug_programs.extend(PROGRAMS);
    }
    if options.record.is_some() {
        debug_programs.push(RECORDER);
    }
    Ok(debug_programs.is_empty() || cargo::build_debug(&debug_programs)?)
}

fn minutes() -> usize {
    let n_cores = std::thread::available_parallelism().map_or(1, usize::from);
    CPU_MINUTES.div_ceil(n_cores).max(MINUTES_MIN)
}
