//! Records results, so that `--full` and `--rotation` skip what has passed. A result holds for the exact source and programs, and
//! for those pages of the documentation that the test read.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use super::outcome::{Outcome, Tally};
use crate::repo;

/// Results are saved once they represent this much test time, because each save checks the source tree.
const UNSAVED_MAX: Duration = Duration::from_secs(10);
/// The documentation, as git's pathspecs.
const DOCS: [&str; 2] = ["docs", ":(glob)*.md"];

/// Git's hash of each page, by its path.
type Pages = BTreeMap<String, String>;

/// One run of a job, and one line of the file.
#[derive(Clone, Serialize, Deserialize)]
pub struct Entry {
    id: String,
    pub tally: Tally,
    pub time: Duration,
    is_sample: bool,
    pages: Pages,
}

impl Entry {
    fn holds_for(&self, pages: &Pages) -> bool {
        self.pages.iter().all(|(path, hash)| pages.get(path) == Some(hash))
    }
}

pub struct Record {
    /// Git's hash of all files but the documentation.
    pub tree: String,
    /// The documentation when the run began.
    pages: Pages,
    source: Source,
    file: PathBuf,
    /// The results of earlier runs, oldest first.
    earlier: BTreeMap<String, Vec<Entry>>,
    unsaved: Vec<Entry>,
}

impl Record {
    /// Opens the record in `dir` for the current content of the git checkout `root`, and of any `programs` from outside it.
    pub fn open(root: &Path, programs: &[PathBuf], dir: &Path) -> Result<Self> {
        let source = Source { root: root.to_owned(), scratch: tempfile::tempdir()? };
        let (tree, pages) = source.hash()?;
        let mut name = tree.clone();
        for program in programs {
            let hash = repo::output(source.git().arg("hash-object").arg(program))?;
            name += &format!("-{hash:.12}");
        }
        fs::create_dir_all(dir).with_context(|| dir.display().to_string())?;
        let file = dir.join(format!("{name}.jsonl"));
        let mut earlier: BTreeMap<_, Vec<_>> = BTreeMap::new();
        // An interrupted run can leave a partial line.
        for entry in fs::read_to_string(&file)
            .unwrap_or_default()
            .lines()
            .flat_map(serde_json::from_str::<Entry>)
            .filter(|entry| entry.holds_for(&pages))
        {
            earlier.entry(entry.id.clone()).or_default().push(entry);
        }
        Ok(Self { tree, pages, source, file, earlier, unsaved: Vec::new() })
    }

    /// The earlier run in which all the job's tests passed with all their rounds, unless the job has failed since.
    pub fn passed(&self, id: &str) -> Option<&Entry> {
        let newest_first = self.earlier.get(id)?.iter().rev();
        let mut since_failure = newest_first.take_while(|entry| entry.tally.failed == 0);
        since_failure.find(|entry| entry.tally.skipped == 0 && !entry.is_sample)
    }

    pub fn has_failed(&self, id: &str) -> bool {
        self.earlier.get(id).is_some_and(|runs| runs.iter().any(|entry| entry.tally.failed > 0))
    }

    pub fn add(&mut self, id: &str, outcome: &Outcome) -> Result<()> {
        let Outcome { tally, time, ref notes, .. } = *outcome;
        let mut pages = self.pages.clone();
        pages.retain(|path, _| notes.pages.contains(path));
        self.unsaved.push(Entry {
            id: id.to_owned(),
            tally,
            time,
            is_sample: notes.is_sample,
            pages,
        });
        let unsaved: Duration = self.unsaved.iter().map(|entry| entry.time).sum();
        if unsaved < UNSAVED_MAX { Ok(()) } else { self.save() }
    }

    /// Fails if the source has changed, because tests read scripts from it.
    pub fn save(&mut self) -> Result<()> {
        let (tree, pages) = self.source.hash()?;
        ensure!(tree == self.tree, "the source changed during the run");
        let mut lines = String::new();
        for entry in self.unsaved.drain(..).filter(|entry| entry.holds_for(&pages)) {
            // The line break comes first, to end a partial line.
            lines += &format!("\n{}", serde_json::to_string(&entry)?);
        }
        let file = fs::File::options().create(true).append(true).open(&self.file);
        let written = file.and_then(|mut file| file.write_all(lines.as_bytes()));
        written.with_context(|| self.file.display().to_string())
    }
}

/// A checkout, with a private git index and object directory, so that hashing it changes nothing in it.
struct Source {
    root: PathBuf,
    scratch: TempDir,
}

impl Source {
    /// Hashes the documentation, and all other files as one tree. Covers tracked and untracked files, but not ignored ones.
    fn hash(&self) -> Result<(String, Pages)> {
        repo::output(self.git().args(["add", "--all"]))?;
        let listed = repo::output(self.git().args(["ls-files", "--stage", "-z"]).args(DOCS))?;
        let pages = listed.split('\0').filter_map(|line| line.split_once('\t'));
        let pages = pages.map(|(hash, path)| (path.to_owned(), hash.to_owned())).collect();
        repo::output(self.git().args(["rm", "-rf", "--cached", "--ignore-unmatch"]).args(DOCS))?;
        Ok((repo::output(self.git().arg("write-tree"))?.trim().to_owned(), pages))
    }

    fn git(&self) -> Command {
        let mut git = Command::new("git");
        git.current_dir(&self.root).env("GIT_OBJECT_DIRECTORY", self.scratch.path());
        git.env("GIT_INDEX_FILE", self.scratch.path().join("index"));
        git
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Checkout(TempDir);

    impl Checkout {
        fn new() -> Self {
            let checkout = Self(tempfile::tempdir().unwrap());
            repo::run(repo::git().args(["init", "--quiet"]).arg(checkout.0.path())).unwrap();
            checkout.write(".gitignore", "target");
            checkout.write("main.rs", "old");
            checkout
        }

        fn write(&self, file: &str, text: &str) {
            fs::write(self.0.path().join(file), text).unwrap();
        }

        fn open(&self) -> Record {
            self.open_with(&[])
        }

        fn open_with(&self, programs: &[PathBuf]) -> Record {
            Record::open(self.0.path(), programs, &self.0.path().join("target")).unwrap()
        }

        /// Records a result in a run that is then interrupted.
        fn run(&self, id: &str, outcome: Outcome) {
            self.open().add(id, &outcome).unwrap();
        }
    }

    fn passed_with(notes: &str) -> Outcome {
        Outcome { notes: testbed::Notes::parse(notes), ..outcome(1, 0, 0) }
    }

    fn outcome(passed: usize, failed: usize, skipped: usize) -> Outcome {
        Outcome {
            tally: Tally { passed, failed, skipped },
            time: UNSAVED_MAX,
            ..Outcome::default()
        }
    }

    #[test]
    #[ignore = "needs git"]
    fn only_a_complete_pass_is_not_repeated() {
        let checkout = Checkout::new();
        checkout.run("passed", outcome(1, 0, 0));
        checkout.run("passed", passed_with("sample"));
        checkout.run("skipped", outcome(1, 0, 1));
        checkout.run("sampled", passed_with("sample"));
        checkout.run("flaky", outcome(1, 0, 0));
        checkout.run("flaky", outcome(0, 1, 0));
        let record = checkout.open();
        assert!(record.passed("passed").is_some() && !record.has_failed("passed"));
        for id in ["skipped", "sampled", "flaky", "unknown"] {
            assert!(record.passed(id).is_none(), "{id}");
        }

        checkout.run("flaky", outcome(1, 0, 0));
        assert!(checkout.open().passed("flaky").is_some() && checkout.open().has_failed("flaky"));
    }

    #[test]
    #[ignore = "needs git"]
    fn a_result_belongs_to_one_source_tree() {
        let checkout = Checkout::new();
        checkout.run("first", outcome(1, 0, 0));
        let mut running = checkout.open();
        checkout.write("main.rs", "edited");
        assert!(checkout.open().passed("first").is_none());
        assert!(running.add("second", &outcome(1, 0, 0)).is_err());

        checkout.write("main.rs", "old");
        assert!(checkout.open().passed("first").is_some());
        assert!(checkout.open().passed("second").is_none());
    }

    #[test]
    #[ignore = "needs git"]
    fn an_edit_of_a_page_voids_only_the_tests_that_read_it() {
        let checkout = Checkout::new();
        fs::create_dir(checkout.0.path().join("docs")).unwrap();
        for page in ["README.md", "docs/a.md", "docs/b.md"] {
            checkout.write(page, "old");
            checkout.run(page, passed_with(&format!("page {page}")));
        }
        let mut running = checkout.open();
        checkout.write("README.md", "edited");
        checkout.write("docs/a.md", "edited");
        running.add("no page", &outcome(1, 0, 0)).unwrap();
        running.add("meanwhile", &passed_with("page docs/a.md")).unwrap();
        assert_eq!(Vec::from_iter(checkout.open().earlier.into_keys()), ["docs/b.md", "no page"]);

        checkout.write("docs/a.md", "old");
        assert!(checkout.open().passed("docs/a.md").is_some());
        assert!(checkout.open().passed("meanwhile").is_none());
    }

    #[test]
    #[ignore = "needs git"]
    fn a_result_belongs_to_the_programs_under_test() {
        let (checkout, program) = (Checkout::new(), tempfile::NamedTempFile::new().unwrap());
        let open = || checkout.open_with(&[program.path().to_owned()]);
        open().add("test", &outcome(1, 0, 0)).unwrap();
        assert!(open().passed("test").is_some() && checkout.open().passed("test").is_none());
        fs::write(&program, "rebuilt").unwrap();
        assert!(open().passed("test").is_none());
    }

    #[test]
    #[ignore = "needs git"]
    fn a_partial_line_loses_no_other_result() {
        let checkout = Checkout::new();
        fs::write(checkout.open().file, "{\"id\":").unwrap();
        checkout.run("next", outcome(1, 0, 0));
        assert!(checkout.open().passed("next").is_some());
    }
}
