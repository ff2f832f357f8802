//! Builds the test binaries, and lists their tests.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result};
use serde::Deserialize;

use crate::{reference, repo};

/// An ignored test with this suffix is no test, but the body of a process that other tests start.
const CHILD_PROCESS: &str = "::child";

/// A test binary.
pub struct Binary {
    /// The last part of its crate's directory, and the suite or the kind of target: `server/faults` or `tui/lib`.
    pub name: String,
    pub is_unit: bool,
    /// Whether `cargo test` runs it. The other suites have `test = false`, because they need more than the build does.
    pub is_in_cargo_test: bool,
    pub tests: Vec<Listed>,
    /// Its crate's directory, relative to the repository.
    pub dir: PathBuf,
    program: PathBuf,
}

/// A test that a binary lists.
pub struct Listed {
    pub name: String,
    pub ignored: Option<Ignored>,
}

/// The reason in a test's `#[ignore]` attribute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ignored {
    /// `"long"`, which leaves the test to `--full` and `--rotation`.
    Long,
    /// `"needs …"`: a quick test that `cargo test` cannot run.
    Prerequisite,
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
    test: bool,
}

impl Binary {
    /// Builds the whole workspace, and returns its test binaries.
    pub fn build_all() -> Result<Vec<Self>> {
        // Tests run without a network, and the one for the licences needs the crates of other platforms too.
        repo::run(repo::cargo().args(["fetch", "--locked"]))?;
        let mut cargo = repo::cargo();
        cargo.args(["test", "--workspace", "--locked", "--no-run", "--lib", "--bins", "--test=*"]);
        cargo.arg("--message-format=json-render-diagnostics");
        let output = cargo.stdin(Stdio::null()).stderr(Stdio::inherit()).output()?;
        anyhow::ensure!(output.status.success(), "the build failed (see above)");
        let mut binaries = Vec::new();
        for line in String::from_utf8_lossy(&output.stdout).lines() {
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
        Ok(binaries)
    }

    fn of(artifact: Artifact) -> Result<Self> {
        let Artifact { executable: program, manifest_path, target, .. } = artifact;
        let dir = manifest_path.parent().context("manifest path has no parent")?;
        let kind = target.kind.join("-");
        let is_unit = kind != "test";
        let crate_name = dir.file_name().unwrap_or_default().display();
        Ok(Self {
            name: format!("{crate_name}/{}", if is_unit { kind } else { target.name }),
            is_unit,
            is_in_cargo_test: target.test,
            tests: list(&program)?,
            dir: dir.canonicalize()?.strip_prefix(repo::root().canonicalize()?)?.to_owned(),
            program,
        })
    }

    /// How filters, tables and records name one of its tests.
    pub fn id(&self, test: &str) -> String {
        format!("{} {test}", self.name)
    }

    /// A command that runs this binary as cargo would, inside the namespaces of `isolate`.
    pub fn command(&self, isolate: fn(&Path) -> Command) -> Command {
        let (mut command, dir) = (isolate(&self.program), repo::root().join(&self.dir));
        command.current_dir(&dir).env("CARGO_MANIFEST_DIR", &dir);
        command.env("QUORATE_REFERENCE_DIR", reference::install_dir());
        command
    }

    /// A binary with these tests, each with whether it is long.
    #[cfg(test)]
    pub fn example(name: &str, is_unit: bool, tests: &[(&str, bool)]) -> Self {
        let listed = |&(name, is_long): &(&str, bool)| Listed {
            name: name.into(),
            ignored: is_long.then_some(Ignored::Long),
        };
        let (tests, dir) = (tests.iter().map(listed).collect(), Path::new(name).with_file_name(""));
        Self {
            name: name.to_owned(),
            is_unit,
            is_in_cargo_test: is_unit,
            tests,
            dir,
            program: PathBuf::new(),
        }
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
    // The harness prints the reasons only when it is asked to run these tests. Without a name, it would run all.
    let reasons = match ignored.as_slice() {
        [] => String::new(),
        names => repo::output(Command::new(program).arg("--exact").args(names))?,
    };
    let tests = names(&[])?.into_iter().map(|name| {
        let has_need = reasons.contains(&format!("test {name} ... ignored, needs "));
        let reason = if has_need { Ignored::Prerequisite } else { Ignored::Long };
        Listed { ignored: ignored.contains(&name).then_some(reason), name }
    });
    Ok(tests.filter(|test| test.ignored.is_none() || !test.name.ends_with(CHILD_PROCESS)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ignored_test_is_listed_with_its_reason() {
        let tests = list(&std::env::current_exe().unwrap()).unwrap();
        let reason = |name| tests.iter().find(|test| test.name.ends_with(name)).unwrap().ignored;
        assert_eq!(reason("an_ignored_test_is_listed_with_its_reason"), None);
        assert_eq!(reason("rpm_reads_the_rpm"), Some(Ignored::Prerequisite));
        assert_eq!(reason("a_second_assembly_has_the_same_checksums"), Some(Ignored::Long));
    }
}
