//! What a test reports to `cargo xtask test` besides its result. It uses a file, which the test's child processes can reach too.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write;

use crate::Version;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Notes {
    /// Whether it ran only some of its rounds, and still needs a full run.
    pub is_sample: bool,
    /// The files of the documentation that it read, relative to the repository.
    pub pages: BTreeSet<String>,
    /// A release of etcd that it needs, and that is not installed.
    pub missing_etcd: Option<Version>,
}

impl Notes {
    /// The variable that names the file. Without it, nothing is written.
    pub const VARIABLE: &str = "QUORATE_TEST_NOTES";

    pub fn parse(text: &str) -> Self {
        let values = |kind| text.lines().filter_map(move |line| line.strip_prefix(kind));
        Self {
            is_sample: values(SAMPLE).next().is_some(),
            pages: values(PAGE).map(str::to_owned).collect(),
            missing_etcd: values(MISSING_ETCD).find_map(|name| name.parse().ok()),
        }
    }
}

pub(crate) const SAMPLE: &str = "sample";
pub(crate) const PAGE: &str = "page ";
pub(crate) const MISSING_ETCD: &str = "missing etcd ";

pub(crate) fn add(kind: &str, value: &str) {
    let Some(path) = std::env::var_os(Notes::VARIABLE) else { return };
    let mut file = File::options().append(true).open(path).expect("the runner has made the file");
    // A single write keeps the lines of several threads apart.
    file.write_all(format!("{kind}{value}\n").as_bytes()).expect("the notes are writable");
}
