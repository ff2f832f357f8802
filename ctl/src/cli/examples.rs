//! The end of each command's help: its examples, and where to find the global options.

use clap::Command;

/// Command lines without the program name. Each is shown for the command that it starts with, and for its group.
const CTL: &[&str] = &[
    "alarm disarm",
    "alarm disarm --guarded",
    "alarm list",
    "auth disable --user root",
    "auth enable",
    "auth status",
    "check datascale --load m",
    "check disk /var/lib/etcd",
    "check perf --load m --auto-compact",
    "compaction 1234 --physical",
    "defrag --cluster --dry-run",
    "defrag --cluster --guarded",
    "del /app/config",
    "del /app/ --prefix",
    "detect",
    "detect -w json",
    "downgrade cancel",
    "downgrade enable 3.6.0",
    "downgrade validate 3.6.0",
    "du /registry/ --depth 1",
    "du --file backup.db -w json",
    "elect scheduler node-1",
    "elect scheduler --listen",
    "endpoint hashkv --cluster",
    "endpoint health --cluster",
    "endpoint status --cluster -w table --watch=5s",
    "get /app/config",
    "get /app/ --prefix --keys-only",
    "lease grant 60",
    "lease keep-alive 694d77aa9e38260f",
    "lease list",
    "lease prune --dry-run",
    "lease revoke 694d77aa9e38260f",
    "lease timetolive 694d77aa9e38260f --keys",
    "lock deploy -- ./deploy.sh",
    "make-mirror mirror.example.com:2379 --prefix /app/",
    "member add m4 --peer-urls https://10.0.0.4:2380 --learner --guarded",
    "member list -w table",
    "member promote 8e9e05c52164694d --guarded",
    "member remove 8e9e05c52164694d --dry-run",
    "member update 8e9e05c52164694d --peer-urls https://10.0.0.5:2380",
    "move-leader 8e9e05c52164694d --guarded",
    "put /app/config 'a value'",
    "repair m3 --dry-run",
    "repair m3 --guarded",
    "role add app",
    "role delete app",
    "role get app",
    "role grant-permission app readwrite /app/ --prefix",
    "role list",
    "role revoke-permission app /app/ --prefix",
    "snapshot save backup.db",
    "txn --interactive",
    "user add alice",
    "user delete alice",
    "user get alice --detail",
    "user grant-role alice app",
    "user list",
    "user passwd alice",
    "user revoke-role alice app",
    "watch /app/ --prefix",
    "watch /app/config -- ./reload.sh",
];

/// Examples that are also valid for `etcdutl`.
const OFFLINE: &[&str] = &[
    "completion bash",
    "defrag --data-dir /var/lib/etcd",
    "hashkv backup.db",
    "migrate --data-dir /var/lib/etcd --target-version 3.5",
    "snapshot export /var/lib/etcd backup.db",
    "snapshot restore backup.db --data-dir /var/lib/etcd-restored",
    "snapshot status backup.db -w table",
];

/// Adds the examples for `program` to the help of `root` and of every subcommand.
pub(super) fn add(root: Command, program: &str) -> Command {
    let example = if program == crate::UTL {
        "snapshot status backup.db -w table"
    } else {
        "endpoint status --cluster -w table"
    };
    let notes = root.get_after_help().map(|notes| format!("\n\n{notes}")).unwrap_or_default();
    root.after_help(format!("Examples:\n  {program} {example}{notes}"))
        .mut_subcommands(|command| add_below(command, "", program))
}

fn add_below(command: Command, parent: &str, program: &str) -> Command {
    let path = format!("{parent}{} ", command.get_name());
    let command = command.mut_subcommands(|command| add_below(command, &path, program));
    let lines: String = examples(program)
        .filter(|example| example.starts_with(&path) || *example == path.trim_end())
        .map(|example| format!("\n  {program} {example}"))
        .collect();
    if lines.is_empty() {
        return command;
    }
    let options = match (program, command.get_name()) {
        (crate::UTL, _) | (_, "completion") => String::new(),
        (_, "detect") => format!(
            "\n\nTo connect to the member, run a command without --endpoints, or pass the flags on its `connect` line.\n\
             `{program} options` lists all global options."
        ),
        _ => format!(
            "\n\n`{program} options` lists the global options, such as --endpoints, --cacert, --cert, --key,\n\
             --user and -w."
        ),
    };
    command.after_help(format!("Examples:{lines}{options}"))
}

fn examples(program: &str) -> impl Iterator<Item = &'static str> {
    let online: &[&str] = if program == crate::UTL { &[] } else { CTL };
    online.iter().chain(OFFLINE).copied()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::definition;

    #[test]
    fn every_example_parses() {
        for program in [crate::IN_QUORATE, crate::UTL] {
            let is_own =
                |example: &&str| program == crate::UTL || !example.starts_with("completion");
            for example in examples(program).filter(is_own) {
                let words = shlex::split(&format!("ctl {example}")).unwrap();
                let parsed = definition(program).try_get_matches_from(words);
                assert!(parsed.is_ok(), "{program} {example}: {parsed:?}");
            }
        }
    }

    #[test]
    fn every_command_has_an_example() {
        let mut pending = vec![definition(crate::IN_QUORATE)];
        while let Some(command) = pending.pop() {
            let name = command.get_name();
            let is_exempt = command.is_hide_set() || ["version", "options"].contains(&name);
            assert!(is_exempt || command.get_after_help().is_some(), "{name}");
            pending.extend(command.get_subcommands().cloned());
        }
    }
}
