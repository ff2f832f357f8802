//! The flags of `quorate recover` that apply to a release. The others are about hosts, or about the store, which the release names.

use clap::{Arg, Command};
use quorate_advice::Flag;
use quorate_context::{Error, Result};

use crate::request::TypedFlags;

pub const NAME: &str = "recover";

const ABOUT: &str = "Recover a release of Quorate's chart from lost quorum, or roll it back";
const DETAILS: &str = "Compares the surviving volumes with the backups, shows a plan, and asks once. Run it again to resume.";

/// As clap has it.
const USAGE_ERROR: u8 = 2;

const FLAGS: [Flag; 16] = [
    Flag::FromBackup,
    Flag::FromFile,
    Flag::Time,
    Flag::Revision,
    Flag::WithWal,
    Flag::WithoutWal,
    Flag::RollBack,
    Flag::ClusterId,
    Flag::LeaveOut,
    Flag::NoStore,
    Flag::WithoutLaterWrites,
    Flag::Undo,
    Flag::Wait,
    Flag::DryRun,
    Flag::Verbose,
    Flag::Yes,
];

/// The tree, with the help of `recover` for a release.
pub fn for_release(tree: &Command) -> Command {
    tree.clone().mut_subcommand(NAME, |recover| {
        recover
            .about(ABOUT)
            .long_about(format!("{ABOUT}\n\n{DETAILS}"))
            .override_usage("kubectl quorate recover [OPTIONS]")
            .after_help(None)
            .mut_args(describe)
    })
}

fn describe(arg: Arg) -> Arg {
    let typed = format!("--{}", arg.get_long().unwrap_or_default());
    let Some(order) = FLAGS.iter().position(|flag| flag.to_string() == typed) else {
        return arg.hide(true);
    };
    let arg = arg.hide_short_help(false).long_help(None).help_heading(None).display_order(order);
    match FLAGS[order] {
        Flag::FromBackup => arg
            .value_name("ID")
            .help("Recover from a backup in the release's store: an ID, or `latest`"),
        Flag::FromFile => arg.help("Recover from a snapshot file on this computer"),
        Flag::ClusterId => arg
            .value_name("ID")
            .help("Use another cluster's volumes and backups, such as those before a recovery"),
        Flag::LeaveOut => {
            arg.value_name("POD").help("Give up the data of these pods, and do not wait for them")
        }
        Flag::Undo => arg.help("Undo a rollback, or a recovery whose cluster has not started"),
        _ => arg,
    }
}

/// Rejects what only a host's recovery takes.
pub fn check(flags: &TypedFlags) -> Result<()> {
    let applies = |typed: &str| FLAGS.iter().any(|flag| flag.to_string() == typed);
    if let Some(other) = flags.0.keys().find(|typed| !applies(typed)) {
        let error = Error::new(USAGE_ERROR, format!("{other} does not apply to a release"));
        return Err(error.hint("`kubectl quorate recover -h` lists the flags"));
    }
    for source in [Flag::FromFile, Flag::Time, Flag::Revision] {
        if flags.has(source) && flags.has(Flag::Undo) {
            let what = format!("{source} cannot be used with {}", Flag::Undo);
            return Err(Error::new(USAGE_ERROR, what));
        }
    }
    Ok(())
}

/// The same flags for `recover` in the pod. `uploaded` is the path of `--from-file` there.
pub fn for_pod(flags: &TypedFlags, uploaded: &str) -> Vec<String> {
    let word = |flag: Flag| match &flags.values(flag)[..] {
        [] => flag.to_string(),
        _ if flag == Flag::FromFile => format!("{flag}={uploaded}"),
        values => format!("{flag}={}", values.join(",")),
    };
    FLAGS.into_iter().filter(|flag| flags.has(*flag)).map(word).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pod_gets_the_same_flags_with_the_uploaded_file() {
        let flags = TypedFlags(
            [
                ("--yes".into(), Vec::new()),
                ("--leave-out".into(), vec!["db-1".into(), "db-2".into()]),
                ("--from-file".into(), vec!["old.db".into()]),
            ]
            .into(),
        );
        let expected = ["--from-file=/data/upload", "--leave-out=db-1,db-2", "--yes"];
        assert_eq!(for_pod(&flags, "/data/upload"), expected);
    }
}
