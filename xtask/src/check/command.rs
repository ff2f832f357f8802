//! Runs the house rules, rustfmt, clippy and the other checks, and reports all failures together.

use std::time::Instant;

use anyhow::{Context, Result, bail};

use super::source::{Violation, listed, rust_files, text};
use super::{
    confined, docs, flag_page, headers, layers, manifests, names, platforms, policies, scripts,
    sizes,
};
use crate::repo;

/// Adds what it could not check to its argument.
type Check = fn(&mut Vec<String>) -> Result<()>;

#[derive(clap::Args)]
pub struct Options {
    /// Check only the house rules, which compiles nothing but xtask
    #[arg(long)]
    house: bool,
    /// Only run clippy on the tools for another system, which takes minutes
    #[arg(long, conflicts_with = "house")]
    platform: Option<platforms::Platform>,
    /// Only run cargo-deny on the dependencies, and actionlint on the workflows. Needs micromamba
    #[arg(long, conflicts_with_all = ["house", "platform"])]
    policies: bool,
}

pub fn run(options: &Options) -> Result<()> {
    if let Some(platform) = options.platform {
        return platforms::check(platform);
    }
    if options.policies {
        return policies::check();
    }
    if options.house {
        return report(&house_rules()?).inspect(|()| println!("check: house rules: ok"));
    }
    let mut skipped = Vec::new();
    let outcome = all(&mut skipped);
    skipped.iter().for_each(|reason| println!("check: SKIPPED {reason}"));
    outcome
}

/// Runs every check for this system. Those that cannot run on this host are added to `skipped`, each with the reason.
pub fn all(skipped: &mut Vec<String>) -> Result<()> {
    let checks: [(&str, Check); 5] = [
        ("house rules", |_| report(&house_rules()?)),
        ("rustfmt", |_| repo::run(repo::cargo().args(["fmt", "--all", "--check"]))),
        ("Python, shell and Go linters", scripts::check),
        ("clippy", |_| clippy()),
        ("fuzzer lock file", |_| check_fuzz_lock_file()),
    ];
    let mut failures = Vec::new();
    for (name, check) in checks {
        let (start, n_skipped) = (Instant::now(), skipped.len());
        let verdict = match check(skipped) {
            Ok(()) if skipped.len() > n_skipped => "incomplete".to_owned(),
            Ok(()) => "ok".to_owned(),
            Err(error) => {
                failures.push(name);
                format!("{error:#}")
            }
        };
        println!("check: {name}: {verdict} ({:.1} s)", start.elapsed().as_secs_f64());
    }
    if !failures.is_empty() {
        bail!("check failed: {}", failures.join(", "));
    }
    Ok(())
}

fn clippy() -> Result<()> {
    // `--all-targets` omits the suites that `cargo test` does not run.
    for targets in ["--all-targets", "--test=*"] {
        let mut clippy = repo::cargo();
        repo::run(clippy.args(["clippy", "--workspace", "--locked", targets, "--", "-Dwarnings"]))?;
    }
    Ok(())
}

/// The fuzzers are a separate workspace, so a new dependency of a fuzzed crate must also be added to their lock file.
fn check_fuzz_lock_file() -> Result<()> {
    let mut metadata = repo::cargo();
    metadata.args(["metadata", "--locked", "--format-version=1"]);
    let outcome = repo::output(metadata.arg("--manifest-path=testing/fuzz/Cargo.toml"));
    outcome.context("run `cargo metadata` in testing/fuzz and commit its Cargo.lock").map(drop)
}

fn report(violations: &[Violation]) -> Result<()> {
    for violation in violations {
        println!("{violation}");
    }
    match violations.len() {
        0 => Ok(()),
        n => bail!("{n} violations (see above)"),
    }
}

/// Returns every violation of the house rules in this checkout.
fn house_rules() -> Result<Vec<Violation>> {
    let sources = rust_files()?;
    let mut crates = Vec::new();
    for path in listed("*/Cargo.toml")? {
        crates.push((path.clone(), text(&path)?));
    }
    let mut found = Vec::new();
    for rule in [layers::check, confined::check, headers::check, sizes::check, names::check] {
        found.extend(rule(&sources));
    }
    found.extend(manifests::check(&crates));
    found.extend(manifests::crate_table(&text("docs/ARCHITECTURE.md")?, &crates));
    found.extend(docs::dependencies(
        &text("Cargo.toml")?,
        &text("docs/contributing/dependencies.md")?,
    ));
    found.extend(docs::invariants(&text("docs/ARCHITECTURE.md")?, &sources));
    let (flags, old) = (text(flag_page::FLAGS)?, text(flag_page::OLD_SPELLINGS)?);
    found.extend(flag_page::check(&flags, &old, &text(flag_page::PAGE)?));
    found.extend(docs::changelog(&text("CHANGELOG.md")?));
    Ok(found)
}
