//! Finds the commit that is being built, and passes it to the crate as `QUORATE_COMMIT`.

use std::env;
use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-env-changed=QUORATE_COMMIT");
    let given = env::var("QUORATE_COMMIT").ok().filter(|commit| !commit.is_empty());
    // Debug builds do not follow git, because every commit would rebuild all programs and their tests.
    let commit = match env::var("PROFILE").as_deref() {
        Ok("debug") => given.unwrap_or_else(|| "debug build".to_owned()),
        _ => given.or_else(checked_out_commit).unwrap_or_else(|| "unknown commit".to_owned()),
    };
    println!("cargo::rustc-env=QUORATE_COMMIT={commit}");
}

fn checked_out_commit() -> Option<String> {
    // An unpacked source archive may lie inside another project's checkout.
    git(&["ls-files", "--error-unmatch", "build.rs"])?;
    // `HEAD` changes with the branch, and its log with each commit.
    for name in ["HEAD", "logs/HEAD"] {
        let file = git(&["rev-parse", "--git-path", name])?;
        if Path::new(&file).exists() {
            println!("cargo::rerun-if-changed={file}");
        }
    }
    git(&["rev-parse", "--short=8", "HEAD"])
}

fn git(args: &[&str]) -> Option<String> {
    let output = Command::new("git").args(args).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
