//! Prints what `setup` is about to do.

use quorate_advice::Flag;
use quorate_backup::error::Result;
use quorate_backup::store::{LockMode, ObjectLock, S3Options};

use super::dialogue::Dialogue;
use super::report::Report;
use super::sandbox::Access;
use super::{environment, policy};
use crate::cli::print;
use crate::cli::run::RunSettings;

/// Prints the settings.
pub(super) fn show(dialogue: &Dialogue, run: &RunSettings, alerts: String) -> Result<()> {
    let report = &dialogue.report;
    let buckets = Vec::from_iter(run.store.buckets()?.into_iter().map(|(_, options)| options));
    let distinct = |describe: &dyn Fn(&S3Options) -> String| {
        let mut lines = Vec::from_iter(buckets.iter().map(describe));
        lines.dedup();
        lines
    };
    report.line("");
    report.item("Store", [&report.store]);
    report.item("Endpoint", distinct(&|options| endpoint(dialogue, options)));
    // A pod does not get this shell's proxy.
    report.item("Proxy", environment::proxy().filter(|_| dialogue.place.workload().is_none()));
    report.item("Encryption", [encryption(run, &buckets)?]);
    report.item("Lock", distinct(&|options| lock(options.lock)));
    for (label, text) in policy::describe(dialogue, &run.options()?)? {
        report.item(label, [text]);
    }
    report.item("Policy", policy::describe_changes(dialogue)?);
    report.item("Alerts", [alerts]);
    let includes = Some(&run.backup.include).filter(|paths| !paths.is_empty());
    report.item("Includes", includes.map(|paths| print::summarize_paths(paths)));
    Ok(())
}

/// Prints what changes on this host.
pub(super) fn show_changes(report: &Report, access: &Access) {
    let needs = Some(&report.needed_files).filter(|paths| !paths.is_empty());
    report.item("Needs", needs.into_iter().flat_map(|paths| print::paths_by_directory(paths)));
    let changes = report.changes.describe(report.is_verbose);
    report.item("Changes", changes.into_iter().chain(access.describe()));
    report.line("");
}

fn endpoint(dialogue: &Dialogue, options: &S3Options) -> String {
    let has_common_key = |(id_file, _): &(std::path::PathBuf, _)| {
        id_file.to_str() == dialogue.settings.get(Flag::S3AccessKeyIdFile)
    };
    let key = match (&options.key_files, &dialogue.s3.key_origin) {
        (None, _) if dialogue.place.workload().is_some() => "the nodes' role".to_owned(),
        (None, _) => "this host's role".to_owned(),
        (Some(files), _) if !has_common_key(files) => format!("the key in {}", files.0.display()),
        (Some(_), None)
            if dialogue.saved.get(Flag::Store).is_none() && dialogue.place.workload().is_some() =>
        {
            "the key in the Secret".to_owned()
        }
        (Some(_), None) => "the saved key".to_owned(),
        (Some(_), Some(origin)) => format!("a copy of {origin}"),
    };
    format!("{}, with {key}", options.endpoint.as_deref().unwrap_or("AWS"))
}

fn encryption(run: &RunSettings, buckets: &[S3Options]) -> Result<String> {
    let by_store = buckets.iter().find_map(|options| options.sse.as_deref());
    Ok(match (run.store.keys()?.recipients().len(), by_store) {
        (0, None) => "off (to encrypt backups, pass --encrypt-to)".to_owned(),
        (0, Some(method)) => format!("only by the store ({method})"),
        (1, _) => "to 1 age key; without its private key, nothing can be restored".to_owned(),
        (n_keys, _) => format!("to {n_keys} age keys; a restore needs one of their private keys"),
    })
}

fn lock(lock: Option<ObjectLock>) -> String {
    match lock {
        None => "no Object Lock is requested (see --object-lock-days)".to_owned(),
        Some(ObjectLock { days, mode: LockMode::Governance }) => {
            format!("Object Lock for {days} days, in governance mode")
        }
        Some(ObjectLock { days, mode: LockMode::Compliance }) => {
            format!("Object Lock for {days} days, in compliance mode, which nobody can lift")
        }
    }
}
