//! Formats a diagnosis for people: the verdict, the findings, what was not checked, and what passed.

use super::run::Diagnosis;
use quorate_cluster::findings::{Finding, Remedy, Severity};
use quorate_cluster::model::{ClusterSnapshot, MemberSnapshot};
use quorate_cluster::plan::script;
use quorate_cluster::text::is_drawn;
use std::collections::BTreeSet;
use std::io::IsTerminal;
use unicode_width::UnicodeWidthStr;

/// Longer lines are hard to read, even in a wide terminal.
pub(super) const WIDTH_MAX: usize = 100;

/// The line width for stdout.
pub(super) fn width() -> usize {
    let columns = crossterm::terminal::size().ok().filter(|_| std::io::stdout().is_terminal());
    columns.map_or(WIDTH_MAX, |(columns, _)| usize::from(columns).clamp(40, WIDTH_MAX))
}

pub(super) fn render(diagnosis: &Diagnosis<'_>, width: usize) -> String {
    let (report, mut page) =
        (&diagnosis.report, Page { lines: Vec::new(), width, printed: Vec::new() });
    page.paragraph(&format!("{}: ", diagnosis.verdict.to_uppercase()), &summary(diagnosis));
    if let Some(description) = describe(diagnosis.cluster) {
        page.paragraph("", &description);
    }
    for finding in &report.findings {
        page.finding(finding);
    }
    if !report.not_checked.is_empty() {
        page.heading("Not checked");
    }
    if diagnosis.cluster.members.is_empty() {
        page.paragraph("  ? ", "everything else, because the member list could not be read");
        return page.lines.join("\n");
    }
    for (rules, cause) in report.not_checked_by_cause() {
        page.paragraph("  ? ", &format!("{}: {}", rules.join(", "), cause.reason));
        page.paragraph("    ", &cause.remedy);
    }
    if !report.passed.is_empty() {
        page.heading("Passed");
    }
    for passed in &report.passed {
        page.paragraph("  ✓ ", &passed.statement);
    }
    if !report.not_applicable.is_empty() {
        page.heading("Not applicable");
    }
    for entry in &report.not_applicable {
        page.paragraph("  - ", &format!("{}: {}", entry.rule, entry.reason));
    }
    page.lines.join("\n")
}

/// The report of `--upgrade-to`.
pub(super) fn render_upgrade(
    diagnosis: &Diagnosis<'_>,
    (verdict, headline): (&str, &str),
    next: &str,
    width: usize,
) -> String {
    let mut page = Page { lines: Vec::new(), width, printed: Vec::new() };
    let report = &diagnosis.report;
    page.paragraph(&format!("{verdict}  "), headline);
    report.findings.iter().for_each(|finding| page.finding(finding));
    page.lines.extend((!report.findings.is_empty()).then(String::new));
    for (_, cause) in report.not_checked_by_cause() {
        page.paragraph("Not checked: ", &cause.reason);
    }
    if !next.is_empty() {
        page.paragraph("Next: ", next);
    }
    page.lines.join("\n")
}

fn summary(diagnosis: &Diagnosis<'_>) -> String {
    let report = &diagnosis.report;
    let count = |severity| report.findings.iter().filter(|it| it.severity == severity).count();
    let incomplete: BTreeSet<&str> = report.not_checked.iter().map(|entry| entry.rule).collect();
    if diagnosis.cluster.members.is_empty() {
        return "the cluster could not be checked".into();
    }
    let parts = [
        (count(Severity::Critical), "critical problem", ""),
        (count(Severity::Warning), "warning", ""),
        (count(Severity::Info), "note", ""),
        (report.passed.len(), "check", " passed"),
        (incomplete.len(), "check", " incomplete"),
    ];
    let parts = parts.into_iter().filter(|(n, ..)| *n > 0);
    parts.map(|(n, noun, rest)| counted(n, noun) + rest).collect::<Vec<_>>().join(", ")
}

fn counted(n: usize, noun: &str) -> String {
    format!("{n} {noun}{}", if n == 1 { "" } else { "s" })
}

/// Says which cluster was checked.
fn describe(cluster: &ClusterSnapshot) -> Option<String> {
    let member = |member: &MemberSnapshot| {
        let state = member.role.known().map_or(member.state.word(), |role| role.word());
        format!("{} ({state})", member.label())
    };
    let members: Vec<String> = cluster.members.iter().map(member).collect();
    let (id, revision) = (cluster.cluster_id.last()?, cluster.revision.last()?);
    Some(format!("Cluster {id} at revision {revision}: {}", members.join(", ")))
}

struct Page {
    lines: Vec<String>,
    width: usize,
    /// Several findings can share a fix. Its commands are printed once, so that nobody runs them twice.
    printed: Vec<Remedy>,
}

impl Page {
    fn heading(&mut self, text: &str) {
        self.lines.extend([String::new(), text.to_owned()]);
    }

    fn finding(&mut self, finding: &Finding) {
        let label = match finding.severity {
            Severity::Critical => "CRITICAL  ",
            Severity::Warning => "WARNING   ",
            Severity::Info => "NOTE      ",
        };
        self.lines.push(String::new());
        self.paragraph(label, &format!("{} [{}]", finding.title, finding.rule));
        self.paragraph("  Evidence: ", &finding.evidence);
        self.paragraph("  Fix:      ", &finding.advice);
        for remedy in &finding.remedies {
            if remedy.commands.is_empty() {
                if remedy.act.is_some() {
                    self.paragraph("  Blocked:  ", &remedy.title);
                }
                continue;
            }
            if self.printed.contains(remedy) {
                self.paragraph("  As above: ", &remedy.title);
                continue;
            }
            self.printed.push(remedy.clone());
            self.paragraph("  Commands: ", &remedy.title);
            // Commands are never wrapped, so that they can be pasted.
            self.lines.extend(script(&remedy.commands).lines().map(|line| format!("      {line}")));
        }
    }

    /// Adds wrapped text with a hanging indent. The text may quote a server, so control characters are replaced.
    fn paragraph(&mut self, label: &str, text: &str) {
        let text = text.replace(|letter| !is_drawn(letter), " ");
        let mut line = label.to_owned();
        for (at, word) in text.split_whitespace().enumerate() {
            if at > 0 && line.width() + 1 + word.width() > self.width {
                self.lines.push(std::mem::replace(&mut line, " ".repeat(label.width())));
            } else if at > 0 {
                line.push(' ');
            }
            line.push_str(word);
        }
        self.lines.push(line);
    }
}
