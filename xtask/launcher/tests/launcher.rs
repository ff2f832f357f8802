//! Checks what the launcher builds and runs. It selects this test in every build, so this file must stay free of dependencies too.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

const BUILD: &str = "build --workspace --test launcher --bin";

/// A build directory in which only the launcher and `built` exist. `echo` stands in for them and for cargo.
struct Target(PathBuf);

impl Target {
    fn with(name: &str, built: &[&str]) -> Self {
        let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("launcher-{name}"));
        fs::remove_dir_all(&dir).ok();
        for profile in ["debug", "release"] {
            fs::create_dir_all(dir.join(profile)).expect("a directory");
        }
        fs::hard_link(env!("CARGO_BIN_EXE_xtask-launcher"), dir.join("debug/launcher"))
            .expect("a link");
        for program in built {
            symlink("/bin/echo", dir.join(program)).expect("a link");
        }
        Self(dir)
    }

    fn command(&self, arguments: &str) -> Command {
        let mut launcher = Command::new(self.0.join("debug/launcher"));
        launcher.args(arguments.split(' ')).env("CARGO", "/bin/echo").current_dir(&self.0);
        launcher
    }

    fn run(&self, arguments: &str) -> Output {
        self.command(arguments).output().expect("the launcher starts")
    }

    fn prints(&self, arguments: &str) -> String {
        String::from_utf8(self.run(arguments).stdout).expect("UTF-8")
    }
}

#[test]
fn the_demo_gives_its_time_and_then_builds_once() {
    let printed = Target::with("first", &[]).prints("demo");
    let (estimate, build) = printed.split_once('\n').expect("two lines");
    assert!(estimate.starts_with("demo: the first build takes about "), "{printed}");
    assert_eq!(build, format!("{BUILD} quorate --bin quorate-server\n"));
}

#[test]
fn the_demo_is_quorates_command() {
    let debug = Target::with("debug", &["debug/quorate", "debug/quorate-server"]);
    let expected = format!("{BUILD} quorate --bin quorate-server\ndemo --headless 10\n");
    assert_eq!(debug.prints("demo --headless 10"), expected);

    let printed = Target::with("release", &["release/quorate"]).prints("demo --release --calm");
    let end = " --release --bin quorate --bin quorate-server\ndemo --calm\n";
    assert!(printed.ends_with(end) && printed.lines().count() == 2, "{printed}");
}

#[test]
fn only_what_will_run_is_built() {
    let target = Target::with("given", &["release/quorate", "debug/xtask-demo"]);
    assert_eq!(target.prints("demo --programs=release --headless=1"), "demo --headless=1\n");
    let recorded = format!("{BUILD} xtask-demo\na.svg release/quorate demo\n");
    assert_eq!(target.prints("demo --record a.svg --programs release"), recorded);
    assert!(target.prints("demo --help").starts_with("Build quorate and quorate-server"));
    assert_eq!(target.prints("check"), format!("{BUILD} xtask\n"));
}

#[test]
fn wrong_options_build_nothing() {
    let target = Target::with("wrong", &[]);
    for arguments in
        ["demo --record", "demo --programs", "demo --release --programs bin", "build x"]
    {
        let output = target.run(arguments);
        assert_eq!((output.status.code(), output.stdout), (Some(2), Vec::new()), "{arguments}");
    }
}

#[test]
fn a_missing_tool_is_reported_before_any_build() {
    let target = Target::with("tools", &[]);
    for (tool, stand_in, name) in [
        ("cc", None, "a C compiler (cc)"),
        ("make", None, "make"),
        ("perl", None, "perl with its standard modules"),
        ("perl", Some("/bin/false"), "perl with its standard modules"),
    ] {
        let path = target.0.join("path");
        fs::remove_dir_all(&path).ok();
        fs::create_dir(&path).unwrap();
        for other in ["cc", "make", "perl"] {
            let program = if other == tool { stand_in } else { Some("/bin/true") };
            if let Some(program) = program {
                symlink(program, path.join(other)).unwrap();
            }
        }
        for arguments in ["build", "demo", "check"] {
            let output =
                target.command(arguments).env("PATH", &path).env_remove("CC").output().unwrap();
            let printed = String::from_utf8_lossy(&output.stdout);
            let error = String::from_utf8_lossy(&output.stderr);
            assert!(!output.status.success() && !printed.contains("--bin"), "{printed}");
            assert!(error.contains(&format!("without {name}\n")), "{error}");
        }
    }
}

#[test]
fn build_makes_both_programs_and_runs_none() {
    let printed = Target::with("build", &["release/quorate"]).prints("build");
    let end = " --locked --release --bin quorate --bin quorate-server\n";
    assert!(printed.ends_with(end) && printed.lines().count() == 1, "{printed}");
}
