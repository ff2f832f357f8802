//! Runs the house rules, rustfmt, clippy and the other checks, and reports all failures together.

use std::time::Instant;

use anyhow::{Context, Result, bail};

use super::source::{Violation, listed, rust_files, text};
use super::{
    confined, docs, flag_page, headers, interface, layers, manifests, names, platforms, scripts,
    sizes,
};
use crate::repo;

#[derive(clap::Args, Default)]
pub struct Options {
    /// Check only the house rules, which takes about a second
    #[arg(long)]
    house: bool,
}

pub fn run(options: &Options) -> Result<()> {
    let mut failures = Vec::new();
    let mut step = |name: &str, outcome: Result<()>, start: Instant| {
        let seconds = start.elapsed().as_secs_f64();
        match outcome {
            Ok(()) => println!("check: {name}: ok ({seconds:.1} s)"),
            Err(error) => {
                println!("check: {name}: {error:#}");
                failures.push(name.to_owned());
            }
        }
    };
    let start = Instant::now();
    step("house rules", report(&house_rules()?), start);
    if !options.house {
        let start = Instant::now();
        step("rustfmt", repo::run(repo::cargo().args(["fmt", "--all", "--check"])), start);
        let start = Instant::now();
        step("Python, shell and Go linters", scripts::check(), start);
        let start = Instant::now();
        let mut clippy = repo::cargo();
        clippy.args(["clippy", "--workspace", "--all-targets", "--locked", "--", "-D", "warnings"]);
        step("clippy", repo::run(&mut clippy), start);
        let start = Instant::now();
        step("macOS and Windows builds", platforms::check(), start);
        let start = Instant::now();
        step("released interfaces", interface::check(), start);
        let start = Instant::now();
        step("fuzzer lock file", check_fuzz_lock_file(), start);
    }
    if !failures.is_empty() {
        bail!("check failed: {}", failures.join(", "));
    }
    Ok(())
}

/// The fuzzers are a separate workspace, so a new dependency of a fuzzed crate must also be added to their lock file.
fn check_fuzz_lock_file() -> Result<()> {
    let mut metadata = repo::cargo();
    metadata.args([
        "metadata",
        "--locked",
        "--format-version=1",
        "--manifest-path=testing/fuzz/Cargo.toml",
    ]);
    let outcome = repo::output(&mut metadata);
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
pub fn house_rules() -> Result<Vec<Violation>> {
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
    found.extend(docs::dependencies(&text("Cargo.toml")?, &text("docs/dependencies.md")?));
    found.extend(docs::invariants(&text("docs/ARCHITECTURE.md")?, &sources));
    let (flags, old) = (text(flag_page::FLAGS)?, text(flag_page::OLD_SPELLINGS)?);
    found.extend(flag_page::check(&flags, &old, &text(flag_page::PAGE)?));
    found.extend(docs::changelog(&text("CHANGELOG.md")?));
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Makes plain `cargo test` enforce the rules too.
    #[test]
    fn this_tree_keeps_the_house_rules() {
        let found = house_rules().unwrap();
        let lines: Vec<String> = found.iter().map(ToString::to_string).collect();
        assert!(lines.is_empty(), "\n{}\n", lines.join("\n"));
    }
}
