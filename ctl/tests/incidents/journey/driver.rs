//! Runs `doctor`, takes the next step of its first finding, and repeats.

use serde_json::Value;

use super::screen::{Finding, Step, findings};
use crate::lab::eventually;
use crate::operator::text;

const ROUNDS_MAX: usize = 4;

/// Other tests can really slow this host down, and the elections of an incident are reported after it has ended.
const NOISE: [&str; 2] = ["slow ", "frequent leader changes"];

const DOCTOR: &str = "sudo quorate doctor";

const OVER_SSH: &str = "sudo quorate doctor --ssh";

/// The hosts that the operator can log in to. The journey starts on the first.
pub trait Site {
    fn hosts(&self) -> Vec<String>;
    /// What `doctor` shows on a terminal.
    fn doctor(&self, host: &str, flags: &[&str]) -> String;
    /// The dashboard's findings.
    fn dashboard(&self, host: &str) -> Vec<Value>;
    /// Types the commands, and confirms what they ask to have confirmed.
    fn run(&mut self, host: &str, commands: &[String]);
}

/// An edit or a repair by hand, with the words of the advice that call for it.
pub type Deed<S> = (&'static str, fn(&mut S));

/// All that an incident tells the driver.
pub struct Person<S> {
    /// The words of the conditions that hold, such as `gone for good`.
    pub knows: Vec<&'static str>,
    pub does: Vec<Deed<S>>,
    /// The rule of a note that the person wants to act on. A note needs no action otherwise.
    pub minds: Option<&'static str>,
    /// Does on a host whatever the advice says to do by hand. Returns whether it says anything.
    pub obeys: Option<fn(&mut S, &str, &str) -> bool>,
    pub rounds_max: usize,
}

impl<S> Default for Person<S> {
    fn default() -> Self {
        Self {
            knows: Vec::new(),
            does: Vec::new(),
            minds: None,
            obeys: None,
            rounds_max: ROUNDS_MAX,
        }
    }
}

struct Journey<'a, S> {
    site: &'a mut S,
    person: Person<S>,
    /// The hosts and commands so far. A step takes a while to show its effect, and nobody types it again meanwhile.
    typed: Vec<(String, Vec<String>)>,
    /// Once the advice has named `--ssh`, the person keeps using it.
    is_over_ssh: bool,
}

/// Returns the host on which `doctor` reports no more problems.
pub fn travel<S: Site>(site: &mut S, person: Person<S>) -> String {
    let mut host = site.hosts().remove(0);
    let mut journey = Journey { site, person, typed: Vec::new(), is_over_ssh: false };
    for round in 0.. {
        let Some(finding) = journey.wait_for_a_step(&host, round > 0) else { break };
        assert!(round < journey.person.rounds_max, "after {round} rounds: {finding:#?}");
        host = journey.act(&host, &finding, true);
    }
    host
}

impl<S: Site> Journey<'_, S> {
    fn wait_for_a_step(&self, host: &str, may_end: bool) -> Option<Finding> {
        eventually("a next step", || {
            let flags = [self.person.minds.map(|_| "-v"), self.is_over_ssh.then_some("--ssh")];
            let screen = self.site.doctor(host, &Vec::from_iter(flags.into_iter().flatten()));
            let matters = |found: &Finding| match self.person.minds {
                Some(rule) if found.is_note => found.title.ends_with(&format!("[{rule}]")),
                _ => {
                    self.deed(found).is_some()
                        || !NOISE.iter().any(|it| found.title.starts_with(it))
                }
            };
            let all = findings(&screen);
            let is_verdict = !all.is_empty() || screen.contains("HEALTHY");
            let Some(first) = all.into_iter().find(matters) else {
                return if may_end && is_verdict { Ok(None) } else { Err(screen) };
            };
            if !self.has_step(host, &first) && self.referral(host, &first).is_none() {
                return Err(format!("nothing to do:\n{screen}"));
            }
            if !self.is_over_ssh {
                compare(&first, &self.site.dashboard(host))
                    .map_err(|other| format!("{screen}\nbut the dashboard: {other}"))?;
            }
            println!("{host}$ doctor\n{screen}");
            assert!(
                self.person.minds.is_some() || first.n_rows_to_end < 24,
                "its title scrolls out of sight"
            );
            assert!(!screen.contains("docs/"));
            Ok(Some(first))
        })
    }

    fn has_step(&self, host: &str, finding: &Finding) -> bool {
        self.deed(finding).is_some() || !self.steps(host, finding).is_empty()
    }

    /// Where to run `doctor` next, if the journey's first advice is only to look at the other hosts.
    fn referral(&self, host: &str, finding: &Finding) -> Option<String> {
        if !self.typed.is_empty() || self.has_step(host, finding) {
            return None;
        }
        if finding.advice.contains(OVER_SSH) {
            return Some(host.to_owned());
        }
        let refers = finding.advice.contains("doctor` on their hosts");
        self.site.hosts().into_iter().find(|other| refers && other != host)
    }

    fn deed(&self, finding: &Finding) -> Option<usize> {
        self.person.does.iter().position(|(words, _)| finding.advice.contains(words))
    }

    /// The step whose condition the person knows to hold, or else the first without one, and those that follow from it.
    fn steps<'f>(&self, host: &str, finding: &'f Finding) -> &'f [Step] {
        let is_conditional = |step: &Step| step.title.starts_with("if ");
        let follows = |step: &Step| step.title.starts_with("then");
        let holds = |step: &Step| {
            is_conditional(step) && self.person.knows.iter().any(|it| step.title.contains(it))
        };
        let is_possible = |step: &Step| !is_conditional(step) && self.place(host, step).is_some();
        let steps = &finding.steps;
        let Some(at) = steps.iter().position(holds).or_else(|| steps.iter().position(is_possible))
        else {
            return &[];
        };
        let is_repeated =
            self.typed.contains(&(format!("{host} {}", finding.title), steps[at].commands.clone()));
        if is_repeated {
            &[]
        } else {
            &steps[at..=at + steps[at + 1..].iter().take_while(|it| follows(it)).count()]
        }
    }

    /// `None` for a host that the operator cannot log in to.
    fn place(&self, host: &str, step: &Step) -> Option<String> {
        match step.title.split_once("on the host of ") {
            Some((_, rest)) => self.site.hosts().into_iter().find(|it| rest.starts_with(it)),
            None => (!step.title.starts_with("on a ")).then(|| host.to_owned()),
        }
    }

    /// Returns the host on which to go on.
    fn act(&mut self, host: &str, finding: &Finding, visits_others: bool) -> String {
        if let Some(other) = self.referral(host, finding) {
            self.is_over_ssh = other == host;
            return other;
        }
        let mut steps = self.steps(host, finding);
        self.person.minds = None;
        if self.person.obeys.is_some_and(|obey| obey(self.site, host, &finding.advice)) {
            println!("by hand: {}", finding.advice);
        }
        if let Some(at) = self.deed(finding) {
            let (words, deed) = self.person.does.remove(at);
            println!("by hand: {words}");
            deed(self.site);
            // The deed replaces a step that only finds out more.
            if steps.first().filter(|_| !self.is_over_ssh).is_some_and(|it| {
                ["on the host", "examine ", "see ", "measure ", "read ", "show "]
                    .iter()
                    .any(|start| it.title.starts_with(start))
            }) {
                steps = &[];
            }
        }
        for step in steps {
            self.typed.push((format!("{host} {}", finding.title), step.commands.clone()));
            let place = self.place(host, step).unwrap();
            if step.title.contains("on each of the other hosts") {
                for other in self.site.hosts().iter().filter(|it| visits_others && *it != host) {
                    if let Some(found) = self.wait_for_a_step(other, true) {
                        self.act(other, &found, false);
                    }
                }
            } else if step.commands == [OVER_SSH] {
                self.is_over_ssh = true;
            } else if step.commands == [DOCTOR] {
                return place;
            } else {
                self.site.run(&place, &step.commands);
            }
        }
        host.to_owned()
    }
}

/// Fails unless the dashboard has the same first finding and the same steps. Measurements may differ.
fn compare(finding: &Finding, dashboard: &[Value]) -> Result<(), String> {
    let words =
        |text: &str| text.split(" [").next().unwrap().replace(|it: char| it.is_ascii_digit(), "");
    let is_same = |other: &&Value| words(text(&other["title"])) == words(&finding.title);
    let is_skipped = |other: &&Value| {
        finding.is_note || NOISE.iter().any(|it| text(&other["title"]).starts_with(it))
    };
    let first = dashboard.iter().find(|it| is_same(it) || !is_skipped(it)).ok_or("no finding")?;
    let remedies = first["remedies"].as_array().unwrap().iter();
    let commands =
        remedies.flat_map(|it| it["commands"].as_array().unwrap()).map(|it| words(text(it)));
    let has_same_steps =
        commands.eq(finding.steps.iter().flat_map(|it| &it.commands).map(|it| words(it)));
    if is_same(&first) && has_same_steps { Ok(()) } else { Err(format!("{first:#}")) }
}
