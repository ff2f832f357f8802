//! One row of the catalogue, and the procedure that every row goes through.

use serde_json::Value;
use testbed::wait::require;

use crate::journey::{Person, travel};
use crate::lab::{Lab, Server, eventually};
use crate::operator::{Diagnosis, Tool, text};

pub type Action = fn(&mut Lab);

pub struct Incident {
    pub stage: Action,
    /// The rule that must report it.
    pub rule: &'static str,
    /// Words that the finding's title or evidence must contain.
    pub cause: &'static str,
    /// The members that the finding must name, and no others.
    pub members: Members,
    pub fix: Fix,
    /// The servers that cannot have this incident, each with the reason.
    pub impossible: &'static [(Server, &'static str)],
    /// At most one server, with the reason why the others would repeat the same path.
    pub only: &'static [(Server, &'static str)],
}

#[derive(Debug)]
pub enum Members {
    Named(Vec<&'static str>),
    /// A member that has raised an alarm. Which one reaches its quota first is a matter of chance.
    Alarmed,
}

impl<const N: usize> From<[&'static str; N]> for Members {
    fn from(names: [&'static str; N]) -> Self {
        Self::Named(names.to_vec())
    }
}

impl Members {
    fn are(&self, named: &[String], lab: &Lab) -> bool {
        match self {
            Self::Named(expected) => named == expected.as_slice(),
            Self::Alarmed => matches!(named, [only] if lab.alarmed().contains(only)),
        }
    }
}

/// What the operator contributes.
pub enum Fix {
    /// The printed commands are enough.
    Commands,
    /// The operator knows that a condition with these words holds.
    Knowing(&'static str),
    /// The operator carries out the action once the advice has these words.
    ByHand(&'static str, Action),
    /// Like `ByHand`, for a finding based on a counter since the member started. The finding stays, but the counter
    /// must stop growing.
    StopsCounting(&'static str, Action),
}

/// Runs `check` on one server, chosen in rotation, or on all servers in a full run.
pub fn on_servers(name: &str, turn: usize, servers: &[Server], check: impl Fn(Lab)) {
    let turn = turn % servers.len();
    // One after the other, because the runner already keeps the CPUs busy, and an overloaded cluster has findings.
    for &server in testbed::thorough(&servers[turn..=turn], servers) {
        println!("{name} on {server:?}");
        check(Lab::new(server));
    }
}

impl Incident {
    pub fn run(&self, name: &str, turn: usize) {
        let mut servers = Server::ALL.to_vec();
        for (server, reason) in self.impossible {
            println!("{name} on {server:?}: impossible, because {reason}");
            servers.retain(|other| other != server);
        }
        if let [(server, reason)] = self.only {
            println!("{name} only on {server:?}, because {reason}");
            servers = vec![*server];
        }
        on_servers(name, turn, &servers, |lab| self.stage_and_fix(lab));
    }

    fn stage_and_fix(&self, mut lab: Lab) {
        (self.stage)(&mut lab);
        let (finding, _) = both_tools(|tool| eventually("the finding", || self.find(tool, &lab)));
        // In some incidents, `m1` serves no reads.
        let keys = lab.keys().unwrap_or_default();
        let mut person = Person {
            minds: (finding["severity"] == "info").then_some(self.rule),
            ..Person::default()
        };
        match self.fix {
            Fix::Commands => {}
            Fix::Knowing(words) => person.knows.push(words),
            Fix::ByHand(words, action) | Fix::StopsCounting(words, action) => {
                person.does.push((words, action))
            }
        }
        travel(&mut lab, person);
        both_tools(|tool| {
            eventually("the fix", || match self.fix {
                Fix::StopsCounting(..) => self.has_stopped_counting(tool, &lab),
                _ => self.has_ended(tool, &lab.diagnose(tool), &finding),
            });
        });
        lab.assert_writable();
        lab.assert_advertised_urls_work();
        let kept = eventually("the keys", || lab.keys());
        assert_eq!(keys.difference(&kept).next(), None, "a key is lost");
    }

    fn find(&self, tool: Tool, lab: &Lab) -> Result<Value, String> {
        let diagnosis = lab.diagnose(tool);
        let is_right = |finding: &&Value| {
            self.is_cause(finding) && self.members.are(&diagnosis.members_of(finding), lab)
        };
        let Some(finding) = diagnosis.findings().iter().find(is_right) else {
            let Self { rule, cause, members, .. } = self;
            return Err(format!(
                "{tool:?} does not report {rule} {cause:?} on {members:?}:\n{}",
                diagnosis.summary()
            ));
        };
        lab.confirm_exit_code(tool, &diagnosis)?;
        Ok(finding.clone())
    }

    fn is_cause(&self, finding: &Value) -> bool {
        let names_cause =
            ["title", "evidence"].iter().any(|field| text(&finding[field]).contains(self.cause));
        finding["rule"] == self.rule && names_cause
    }

    fn has_stopped_counting(&self, tool: Tool, lab: &Lab) -> Result<(), String> {
        let count = || {
            let finding = self.find(tool, lab)?;
            Ok::<u64, String>(
                text(&finding["evidence"]).split(' ').next().unwrap().parse().unwrap(),
            )
        };
        let (before, after) = (count()?, count()?);
        require(before == after, format!("the count has grown from {before} to {after}"))
    }

    /// The finding is gone or less severe, its rule was really checked, and the fix has not caused a new problem.
    fn has_ended(&self, tool: Tool, diagnosis: &Diagnosis, original: &Value) -> Result<(), String> {
        let remains = |finding: &Value| {
            let is_as_severe = finding["severity"] != "info" || original["severity"] == "info";
            (self.is_cause(finding) && is_as_severe) || is_new_problem(finding)
        };
        let mut skipped = diagnosis.json["not_checked"].as_array().unwrap().iter();
        let is_skipped = skipped.any(|skipped| skipped["rule"] == self.rule);
        let summary =
            format!("{tool:?} still reports the incident after the fix:\n{}", diagnosis.summary());
        require(!is_skipped && !diagnosis.findings().iter().any(remains), summary)
    }
}

/// Rules that measure the speed of the host, which other tests can really slow down.
pub const HOST_RULES: [&str; 4] = ["fsync", "commit", "read-latency", "peer-latency"];

/// This rule keeps reporting the elections that an incident caused, even after the incident has ended.
const AFTERMATH_RULE: &str = "leader-changes";

/// Whether a finding shows that the fix caused a problem: a warning, or a replacement member with a different quota.
fn is_new_problem(finding: &Value) -> bool {
    let is_excused =
        HOST_RULES.iter().chain([&AFTERMATH_RULE]).any(|rule| finding["rule"] == *rule);
    let is_warning = finding["severity"] != "info" && !is_excused;
    is_warning || finding["subject"] == "quotas"
}

/// The results for `doctor` and for the dashboard, which run at the same time.
pub fn both_tools<T: Send>(run: impl Fn(Tool) -> T + Sync) -> (T, T) {
    std::thread::scope(|scope| {
        let name = std::thread::current().name().unwrap().to_owned();
        let dashboard =
            std::thread::Builder::new().name(name).spawn_scoped(scope, || run(Tool::Dashboard));
        (run(Tool::Doctor), dashboard.unwrap().join().unwrap())
    })
}
