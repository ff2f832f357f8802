//! Runs a client program against Quorate and etcd, and compares its output.
//!
//! The output against etcd is deterministic, so it is cached next to the program and a quick run uses the cache. After a failure,
//! and always in a full test run, the program runs against both servers concurrently.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::{fs, thread};

use testbed::{Client, programs, reference, thorough};

use super::fixture::{self, ProgramOutput};

/// Fails unless every check succeeds on both servers with the same output. `cargo xtask test` retries this failure.
pub fn compare(client: Client) {
    let result = match ProgramOutput::load_cached(client).filter(|_| thorough(true, false)) {
        Some(known) => check_outputs(client, &fixture::run(client, programs::server()), &known),
        None => compare_with_running_etcd(client),
    };
    if let Err(report) = result {
        let _ = ProgramOutput::file(client).map(fs::remove_file);
        panic!("{report}\nthe client's checks failed or differ");
    }
}

fn compare_with_running_etcd(client: Client) -> Result<(), String> {
    let etcd = reference(client.measure(), "etcd");
    let (theirs, ours) = thread::scope(|scope| {
        let theirs = scope.spawn(|| fixture::run(client, &etcd));
        let ours = fixture::run(client, programs::server());
        (theirs.join().unwrap(), ours)
    });
    check_outputs(client, &ours, &theirs)?;
    theirs.save_to_cache(client);
    Ok(())
}

fn check_outputs(
    client: Client,
    ours: &ProgramOutput,
    theirs: &ProgramOutput,
) -> Result<(), String> {
    let differences = differences(ours, theirs);
    let name = client.name();
    if !differences.is_empty() {
        return Err(format!("{name}:\n{}\n{}", differences.join("\n"), ours.end()));
    }
    let is_good = |output: &ProgramOutput| {
        output.is_success && output.lines.iter().all(|line| line.starts_with("ok "))
    };
    if !is_good(theirs) || !is_good(ours) {
        return Err(format!("{name}: {ours:?}\n{theirs:?}"));
    }
    println!("{name}: {} checks, equal to etcd's", ours.lines.len());
    Ok(())
}

impl ProgramOutput {
    /// The cache file. It is in the program's build directory, whose name changes with its sources.
    fn file(client: Client) -> Option<PathBuf> {
        // `CLIENTS_ONLY` selects a subset of the checks for debugging.
        let is_full_run = std::env::var_os("CLIENTS_ONLY").is_none();
        let name = format!("said-with-etcd-{:?}", client.measure());
        client.dir().ok().filter(|_| is_full_run).map(|dir| dir.join(name))
    }

    fn load_cached(client: Client) -> Option<Self> {
        let text = fs::read_to_string(Self::file(client)?).ok()?;
        let lines = text.lines().map(str::to_owned).collect();
        Some(Self { lines, errors: String::new(), is_success: true })
    }

    /// If this fails, the next run uses etcd again.
    fn save_to_cache(&self, client: Client) {
        let _ = Self::file(client).map(|file| fs::write(file, self.lines.join("\n")));
    }
}

fn differences(ours: &ProgramOutput, theirs: &ProgramOutput) -> Vec<String> {
    let set = |output: &ProgramOutput| output.lines.iter().cloned().collect::<BTreeSet<_>>();
    let (here, there) = (set(ours), set(theirs));
    let only = |a: &BTreeSet<String>, b: &BTreeSet<String>, who: &str| {
        a.difference(b).map(|line| format!("{who}: {line}")).collect::<Vec<_>>()
    };
    let mut all = [only(&here, &there, "quorate"), only(&there, &here, "etcd   ")].concat();
    // Keep each check's two lines together.
    all.sort_by_key(|line| line.split_whitespace().nth(2).map(str::to_owned));
    all
}
