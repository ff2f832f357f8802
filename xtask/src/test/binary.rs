//! Finds the test binaries that cargo has built, and lists their tests.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use serde::Deserialize;

use super::needs::{self, Need};
use crate::{reference, repo};

/// A test binary.
pub struct Binary {
    /// The name of an integration suite, such as `hosts`, or a crate with its kind, such as `xtask-bin`.
    pub name: String,
    pub is_unit: bool,
    pub tests: Vec<Listed>,
    program: PathBuf,
    dir: PathBuf,
}

/// A test that a binary lists.
pub struct Listed {
    pub name: String,
    /// The reason in its `#[ignore]` attribute, if it has one.
    pub ignored: Option<String>,
}

/// The parts of cargo's message about a compiled target.
#[derive(Deserialize)]
struct Artifact {
    executable: PathBuf,
    manifest_path: PathBuf,
    profile: Profile,
    target: Target,
}

#[derive(Deserialize)]
struct Profile {
    test: bool,
}

#[derive(Deserialize)]
struct Target {
    name: String,
    kind: Vec<String>,
}

impl Binary {
    /// Every test binary of the workspace, by name.
    pub fn all() -> Result<Vec<Self>> {
        let mut cargo = repo::cargo();
        cargo.args(["test", "--workspace", "--locked", "--no-run", "--quiet"]);
        let messages = repo::output(cargo.arg("--message-format=json"))?;
        let mut binaries = Vec::new();
        for line in messages.lines() {
            let message: serde_json::Value =
                serde_json::from_str(line).context("cannot parse cargo's output")?;
            if !message["executable"].is_string() {
                continue;
            }
            let artifact = Artifact::deserialize(message).context("cannot parse cargo's output")?;
            if artifact.profile.test {
                binaries.push(Self::of(artifact)?);
            }
        }
        binaries.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(binaries)
    }

    fn of(artifact: Artifact) -> Result<Self> {
        let Artifact { executable: program, manifest_path, target, .. } = artifact;
        let kind = target.kind.join("-");
        let is_unit = kind != "test";
        Ok(Self {
            name: if is_unit { format!("{}-{kind}", target.name) } else { target.name },
            is_unit,
            tests: list(&program)?,
            dir: manifest_path.parent().context("manifest path has no parent")?.to_owned(),
            program,
        })
    }

    /// What one of its tests needs.
    pub fn needs(&self, test: &str) -> Vec<Need> {
        let shared = if self.is_unit { &[] } else { needs::of_suite(&self.name) };
        [shared, &needs::of_test(&self.name, test)].concat()
    }

    /// A command that runs this binary as cargo would, inside the namespaces of `isolate`.
    pub fn command(&self, isolate: fn(&Path) -> Command) -> Command {
        let mut command = isolate(&self.program);
        command.current_dir(&self.dir).env("CARGO_MANIFEST_DIR", &self.dir);
        command.env("QUORATE_REFERENCE_DIR", reference::install_dir()).env("QUORATE_IS_BUILT", "1");
        command
    }
}

fn list(program: &Path) -> Result<Vec<Listed>> {
    let names = |flags: &[&str]| -> Result<Vec<String>> {
        let mut list = Command::new(program);
        let printed = repo::output(list.args(["--list", "--format=terse"]).args(flags))?;
        let names = printed.lines().filter_map(|line| line.strip_suffix(": test"));
        Ok(names.map(str::to_owned).collect())
    };
    let ignored = names(&["--ignored"])?;
    // `--list` omits the reasons. Selecting the ignored tests by name prints their reasons, and runs nothing.
    let mut printed = String::new();
    if !ignored.is_empty() {
        printed = repo::output(Command::new(program).arg("--exact").args(&ignored))?;
    }
    let reasons = ignore_reasons(&printed);
    let listed = |name: String| {
        let reason = reasons.get(name.as_str()).copied().unwrap_or("ignored");
        Listed { ignored: ignored.contains(&name).then(|| reason.to_owned()), name }
    };
    Ok(names(&[])?.into_iter().map(listed).collect())
}

fn ignore_reasons(printed: &str) -> BTreeMap<&str, &str> {
    let tests = printed.lines().filter_map(|line| line.strip_prefix("test "));
    tests.filter_map(|test| test.split_once(" ... ignored, ")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_are_read_from_a_run() {
        let printed = "running 2 tests\ntest a::b ... ignored, runs with --full: slow, too\n\
                       test c ... ignored\n\ntest result: ok. 0 passed; 0 failed; 2 ignored;\n";
        assert_eq!(ignore_reasons(printed), [("a::b", "runs with --full: slow, too")].into());
    }
}
