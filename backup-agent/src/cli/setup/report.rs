//! What `setup` has found and done. It is printed line by line, and with `--output json` also as one document at the end.

use std::fmt::Display;
use std::path::PathBuf;

use quorate_backup::format::manifest::MemberFacts;
use quorate_context::Ui;
use serde::Serialize;

use super::changes::Changes;
use super::protection::HostOutcome;

#[derive(Default, Serialize)]
pub(super) struct Report {
    #[serde(skip)]
    pub ui: Ui,
    #[serde(skip)]
    pub is_verbose: bool,
    #[serde(skip)]
    pub members: Vec<MemberFacts>,
    /// This host's saved settings name another store, or none.
    #[serde(skip)]
    pub is_new_store: bool,
    /// Hexadecimal.
    pub cluster_id: String,
    /// The name of the member on this host.
    pub member: Option<String>,
    pub endpoints: Vec<String>,
    pub store: String,
    pub changes: Changes,
    /// The files that the service reads in place, and `setup` has no copy of.
    pub needed_files: Vec<PathBuf>,
    /// The copies of the files that were replaced.
    pub previous_files: Vec<PathBuf>,
    /// `None` for a dry run.
    pub backup_id: Option<String>,
    pub is_drill_passed: bool,
    pub is_service_started: bool,
    pub is_test_message_sent: bool,
    /// Those that `setup` has tried to log in to.
    pub other_hosts: Vec<HostOutcome>,
    pub warnings: Vec<String>,
}

impl Report {
    pub fn new(ui: &Ui, is_verbose: bool) -> Self {
        Self { ui: ui.clone(), is_verbose, ..Self::default() }
    }

    /// With JSON output, the text goes to standard error.
    pub fn line(&self, text: impl Display) {
        self.ui.say(text);
    }

    /// A line that only `--verbose` prints.
    pub fn detail(&self, text: impl Display) {
        if self.is_verbose {
            self.line(text);
        }
    }

    /// Prints one item of the plan. The label stands before its first line.
    pub fn item(&self, label: &str, lines: impl IntoIterator<Item = impl Display>) {
        let labels = std::iter::once(label).chain(std::iter::repeat(""));
        labels.zip(lines).for_each(|(label, line)| self.line(format!("{label:<11}{line}")));
    }

    pub fn warn(&mut self, text: String) {
        self.line(format!("! {text}"));
        self.warnings.push(text);
    }

    pub fn finish(&self) {
        if self.ui.is_json() {
            self.ui.json(self);
        }
    }
}
