//! What the operator does: starts a tool, reads its findings, and runs the commands that it prints.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value;
use testbed::wait::require;
use testbed::{Printed, Version, programs, reference};

use crate::journey::{Site, TERMINAL};
use crate::lab::{Lab, PATIENCE, eventually};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tool {
    Doctor,
    Dashboard,
}

/// The JSON output of one run of a tool.
pub struct Diagnosis {
    pub json: Value,
    exit_code: i32,
}

impl Diagnosis {
    pub fn findings(&self) -> &[Value] {
        self.json["findings"].as_array().unwrap()
    }

    /// The expected exit code: 3 if the state is unknown, and otherwise the code of the worst severity.
    fn expected_exit_code(&self) -> i32 {
        let has =
            |severity: &str| self.findings().iter().any(|finding| finding["severity"] == severity);
        let is_seen_here =
            |it: &Value| it["rule"] == "local-member" && it["severity"] == "critical";
        match (self.json["cluster_id"].get("value"), has("critical"), has("warning")) {
            _ if self.findings().iter().any(is_seen_here) => 2,
            (None, ..) if self.json["state"] == "no_contact" => 3,
            (_, true, _) => 2,
            (_, _, true) => 1,
            _ if ["healthy", "defragmenting"].contains(&text(&self.json["state"])) => 0,
            _ => 3,
        }
    }

    /// The names of the members that a finding is about. A member that has never started has an empty name.
    pub fn members_of(&self, finding: &Value) -> Vec<String> {
        let members = self.json["members"].as_array().unwrap().iter();
        let named =
            members.filter(|member| finding["members"].as_array().unwrap().contains(&member["id"]));
        named.map(|member| text(&member["name"]).to_owned()).collect()
    }

    /// One line per finding and skipped rule, for a failed assertion.
    pub fn summary(&self) -> String {
        let describe = |finding: &Value| {
            let [severity, rule, title, evidence, advice] =
                ["severity", "rule", "title", "evidence", "advice"]
                    .map(|field| text(&finding[field]));
            format!(
                "  {severity} {rule} {:?}: {title} | {evidence} | {advice} | {}\n",
                self.members_of(finding),
                finding["remedies"]
            )
        };
        let skipped = self.json["not_checked"].as_array().unwrap().iter();
        let skipped =
            skipped.map(|rule| format!("  not checked {}: {}\n", rule["rule"], rule["reason"]));
        self.findings().iter().map(describe).chain(skipped).collect()
    }
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

impl Lab {
    /// Starts the tool afresh, so that it has no history.
    pub fn diagnose(&self, tool: Tool) -> Diagnosis {
        let mut command = match tool {
            Tool::Doctor => self.quorate(&["doctor", "-w", "json"]),
            Tool::Dashboard => self.quorate(&["--output", "json"]),
        };
        let output = command.output().unwrap();
        let json = serde_json::from_slice(&output.stdout);
        let json = json.unwrap_or_else(|error| panic!("{command:?}: {error}: {output:?}"));
        Diagnosis { json, exit_code: output.status.code().unwrap() }
    }

    /// Checks that the tool's monitoring exit code matches a diagnosis. Getting the dashboard's exit code takes a
    /// separate run, which can see a different state on a busy host.
    pub fn confirm_exit_code(&self, tool: Tool, diagnosis: &Diagnosis) -> Result<(), String> {
        let expected = diagnosis.expected_exit_code();
        if tool == Tool::Doctor {
            assert_eq!(diagnosis.exit_code, expected, "{}", diagnosis.summary());
            return Ok(());
        }
        // Without a remembered result, `--check` compares the hashes too.
        let state = tempfile::tempdir_in(self.dir()).unwrap();
        let mut check = self.quorate(&["--check"]);
        let output = check.env("XDG_STATE_HOME", state.path()).output().unwrap();
        let seen =
            format!("--check must exit with {expected}: {output:?}\n{}", diagnosis.summary());
        require(output.status.code() == Some(expected), seen)
    }

    pub fn quorate(&self, arguments: &[&str]) -> Command {
        let endpoints =
            if self.endpoints.is_empty() { &self.client_urls() } else { &self.endpoints };
        let mut command = self.command(programs::quorate());
        command.args(arguments).arg(format!("--endpoints={}", endpoints.join(",")));
        command.args(&self.tool_flags).envs(self.tool_variables.iter().cloned());
        command
    }

    pub fn ctl(&self, arguments: &[&str]) -> Command {
        self.quorate(&[&["ctl"], arguments].concat())
    }

    /// Runs commands of `ctl` whose arguments have no spaces.
    pub fn run_all(&self, lines: &[&str]) {
        for line in lines {
            Printed::of(&mut self.ctl(&Vec::from_iter(line.split(' ')))).ok();
        }
    }

    /// A command in the operator's environment, with the tools and the cluster's server on `PATH`.
    pub fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.env_clear().env("HOME", self.dir()).env("PATH", self.path());
        command.current_dir(self.dir());
        command
    }

    fn path(&self) -> String {
        let programs = [self.server.program(), reference(Version::V3_7_4, "etcdctl")];
        let dirs = programs.iter().map(|program| program.parent().unwrap().display().to_string());
        format!("{}:{}", Vec::from_iter(dirs).join(":"), programs::path())
    }

    /// Runs a shell command, and returns its output if it fails.
    pub fn try_shell(&self, line: &str) -> Result<(), String> {
        let output = self.command(Path::new("bash")).args(["-c", line]).output().unwrap();
        if output.status.success() { Ok(()) } else { Err(format!("{line}\n{output:?}")) }
    }

    pub fn shell(&self, line: &str) {
        self.try_shell(line).unwrap_or_else(|error| panic!("{error}"));
    }

    /// Runs a remedy's commands in order, exactly as printed.
    pub fn follow(&mut self, commands: &[&str]) {
        for line in commands {
            println!("$ {line}");
            assert!(line.starts_with("quorate "), "{line}");
            if line.contains(" repair ") {
                self.repair(line);
            } else {
                self.shell_when_allowed(line);
            }
        }
    }

    /// A busy host can block a plan for a moment.
    fn shell_when_allowed(&self, line: &str) {
        eventually("the command", || match self.try_shell(line) {
            Err(error) if !error.contains("Nothing was changed") => panic!("{error}"),
            outcome => outcome,
        });
    }

    /// Runs `quorate ctl repair`, and carries out its manual step when it asks.
    fn repair(&mut self, line: &str) {
        let mut command = self.command(Path::new("bash"));
        let mut child = command.args(["-c", line]).stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
        while let Some(line) = lines.next() {
            println!("{line}");
            if line.starts_with("Waiting for the manual step: start ") {
                self.start_as_printed(lines.next().unwrap().trim());
            }
            let Some(step) = line.strip_prefix("Waiting for the manual step: make sure ") else {
                continue;
            };
            let (name, rest) = step.split_once(' ').unwrap();
            assert!(
                rest.starts_with(
                    "has stopped and cannot restart by itself, move its data directory aside"
                ),
                "{step}"
            );
            let old = self.member(name);
            old.kill();
            std::fs::rename(&old.data_dir, old.data_dir.with_extension("divergent")).unwrap();
            self.start_as_printed(lines.next().unwrap().trim());
        }
        assert!(child.wait().unwrap().success(), "{line}");
    }

    fn start_as_printed(&mut self, line: &str) {
        let script = format!("cd {} && PATH={} exec {line}", self.dir().display(), self.path());
        let mut process = self.spawn("replacement", Path::new("bash"), &["-c", &script]);
        process.wait_ready(PATIENCE).unwrap();
        self.bystanders.push(process);
    }
}

impl Site for Lab {
    fn hosts(&self) -> Vec<String> {
        vec!["localhost".to_owned()]
    }

    fn doctor(&self, _: &str, flags: &[&str]) -> String {
        let doctor = self.quorate(&[&["doctor"], flags].concat());
        let arguments =
            shlex::try_join(doctor.get_args().map(|word| word.to_str().unwrap())).unwrap();
        let mut script = self.command(Path::new("script"));
        let line = format!("{TERMINAL}; quorate {arguments}");
        script.args(["--quiet", "--command", &line, "/dev/null"]);
        let output = script.envs(self.tool_variables.iter().cloned()).output().unwrap();
        String::from_utf8(output.stdout).unwrap().replace('\r', "")
    }

    fn dashboard(&self, _: &str) -> Vec<Value> {
        self.diagnose(Tool::Dashboard).findings().to_vec()
    }

    fn run(&mut self, _: &str, commands: &[String]) {
        self.follow(&Vec::from_iter(commands.iter().map(|line| line.trim_start_matches("sudo "))));
    }
}
