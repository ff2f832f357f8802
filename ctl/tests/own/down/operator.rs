//! Stages a reason, reads `doctor`'s report, and does what it says.

use std::path::PathBuf;
use testbed::hosts::{Host, Lab, Layout, Plan};

/// The height of a terminal.
const LINES_MAX: usize = 24;

pub struct Case {
    /// Where somebody has reported it.
    pub report: &'static str,
    /// A script that breaks the member.
    pub stage: &'static str,
    /// Parts of the first finding.
    pub shows: &'static [&'static str],
    /// A script for the part of the fix that is printed as a sentence. The printed commands follow it.
    pub edit: &'static str,
}

/// The scripts that depend on how the member is installed.
#[derive(Clone, Copy)]
pub struct SetUp<'a> {
    /// Defines the variables and functions that the cases use.
    pub prelude: &'a str,
    pub before: &'a str,
    pub after: &'a str,
    /// The flags with which `quorate ctl` reaches the member.
    pub connection: &'a str,
}

pub const PLAIN: SetUp<'_> = SetUp { prelude: "", before: "", after: "", connection: "--local" };

pub fn lab(layout: Layout, server: PathBuf, members: usize) -> Lab {
    Lab::start(Plan { members, api_servers: 0, ..Plan::new(layout, server) }).unwrap()
}

/// Everything that `command` prints. It is also added to the test's log.
pub fn printed(host: &Host, command: &str) -> String {
    let text = host.run(&format!("{command} 2>&1 || echo exit $?")).unwrap();
    println!("$ {command}\n{text}");
    text
}

/// The parts that `text` lacks, wherever its lines break.
fn missing<'a>(text: &str, parts: &[&'a str]) -> Vec<&'a str> {
    let text = Vec::from_iter(text.split_whitespace()).join(" ");
    parts.iter().copied().filter(|part| !text.contains(part)).collect()
}

#[track_caller]
pub fn assert_shows(text: &str, parts: &[&str]) {
    assert_eq!(missing(text, parts), [""; 0], "in:\n{text}");
}

impl SetUp<'_> {
    /// Runs all cases, even after one has failed.
    pub fn check<'a>(&self, host: &Host, cases: impl IntoIterator<Item = &'a Case>) {
        let check =
            |case: &Case| Some(format!("{}: {}", case.report, self.check_one(host, case).err()?));
        let failures = Vec::from_iter(cases.into_iter().filter_map(check));
        assert!(failures.is_empty(), "{}", failures.join("\n"));
    }

    fn check_one(&self, host: &Host, case: &Case) -> Result<(), String> {
        let Self { prelude, before, after, connection } = self;
        let run = |script: &str| {
            let script = format!("ip={}\n{prelude}\n{script}", host.address);
            host.run(&script).map(drop).map_err(|error| format!("{error:#}"))
        };
        println!("== {}", case.report);
        run(&format!("{before}\n{}\n{after}", case.stage))?;
        // There is no second try, because a wrong first answer is the fault to find.
        let report = printed(host, "quorate doctor");
        let mut parts = report.split("\n\n");
        let (headline, first) =
            (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
        let commands = first.lines().filter(|line| line.starts_with("      sudo "));
        let commands = Vec::from_iter(commands).join("\n");
        let asks = ["quorate recover", "quorate rejoin"].iter().any(|it| commands.contains(it));
        let consent = if asks { " --yes --wait 120" } else { "" };
        let is_serving = format!("quorate ctl {connection} --command-timeout 2s put a b");
        let fixed = run(&format!(
            "{}\n{{\n:\n{commands}{consent}\n}} || exit
             for _ in {{1..100}}; do {is_serving} 2> /dev/null && exit; sleep 0.3; done; {is_serving}",
            case.edit
        ));
        let lacks = missing(first, case.shows);
        let n_lines = headline.lines().count() + 1 + first.lines().count();
        let is_misleading = ["not an etcd server", "quorate recover"]
            .iter()
            .any(|text| missing(&report, &[text]).is_empty() && !case.shows.contains(text));
        if !lacks.is_empty() || n_lines > LINES_MAX || is_misleading {
            return Err(format!("lacks {lacks:?}, is too long or misleads:\n{report}"));
        }
        fixed
    }
}
