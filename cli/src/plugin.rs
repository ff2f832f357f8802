//! Parses a line for `kubectl quorate`, which must know what a command needs before it looks for the cluster.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{ArgMatches, FromArgMatches};
use kubectl_quorate::{AgentRequest, Request, Usage};
use quorate_backup_agent::cli as agent;
use quorate_context::connection::ConnectionFlags;
use quorate_context::{Result, Ui};
use quorate_ctl::Access;

use crate::doctor;
use crate::line::Line;
use crate::tree::{Command, Family};

/// Both name keys that are best kept outside the cluster.
const COPIED_FILES: [&str; 2] = ["--identity-file", "--encryption-config"];

pub fn describe(tree: &clap::Command, words: Vec<OsString>, ui: &Ui) -> Result<Request> {
    let line = Line::new(tree, words)?;
    let gives_verdict = line.gives_verdict();
    match parse(tree, &line, ui) {
        Ok(request) => Ok(Request { gives_verdict, ..request }),
        Err(error) if gives_verdict && error.code != 0 => Err(error.with_code(doctor::UNKNOWN)),
        Err(error) => Err(error),
    }
}

fn parse(tree: &clap::Command, line: &Line, ui: &Ui) -> Result<Request> {
    let invalid = |error: clap::Error| ui.usage(&error);
    let matches = match line.family {
        Family::Agent => agent::parse_typed(tree, &line.words, ui)?,
        Family::Ctl => quorate_ctl::parse_typed(tree, &line.words, &ui.as_etcdctl())?,
        Family::Dashboard | Family::Doctor | Family::Offline => {
            tree.clone().try_get_matches_from(&line.words).map_err(invalid)?
        }
    };
    let mut request = if line.family == Family::Agent {
        of_agent(&matches)
    } else {
        of_command(&Command::from_arg_matches(&matches).map_err(invalid)?)
    };
    if let Some((_, given)) = matches.subcommand().filter(|_| line.family != Family::Offline) {
        request.connection = ConnectionFlags::from_arg_matches(given).map_err(invalid)?;
    }
    Ok(request)
}

fn of_command(command: &Command) -> Request {
    let request = |usage, is_harmless| Request { usage, is_harmless, ..Request::default() };
    match command {
        Command::Dashboard(flags) => request(Usage::Audit, !flags.write),
        Command::Doctor(args) => {
            Request { dials_outside: args.backup_status.is_some(), ..request(Usage::Audit, true) }
        }
        Command::Ctl(cli) => match cli.access() {
            Access::Offline => request(Usage::Offline, true),
            Access::Reads => request(Usage::Client, true),
            Access::SavesSnapshot => request(Usage::Snapshot, true),
            Access::MayChange => request(Usage::Client, false),
            Access::Mirrors => Request { dials_outside: true, ..request(Usage::Client, false) },
        },
        Command::Completion { .. } | Command::Generate { .. } | Command::Demo(_) => {
            request(Usage::Offline, true)
        }
        Command::Agent(_) | Command::HostOperation(_) => Request::default(),
    }
}

/// There is no typed command yet, because required settings such as the store are in the agent's pod.
fn of_agent(matches: &ArgMatches) -> Request {
    let levels = std::iter::successors(matches.subcommand(), |(_, below)| below.subcommand());
    let Some((name, given)) = levels.last() else { return Request::default() };
    let is_set = |id: &str| matches!(given.try_get_one::<bool>(id), Ok(Some(true)));
    let path = |id: &str| given.try_get_one::<PathBuf>(id).ok().flatten().cloned();
    let agent = AgentRequest {
        skips_questions: is_set("yes"),
        is_dry_run: is_set("dry_run"),
        selects_objects: given.try_contains_id("namespace").unwrap_or_default(),
        has_local_source: path("from_file").or(path("from_data_dir")).is_some(),
        earlier_undo_file: path("undo").or(path("resume")),
        new_undo_file: path("undo_file"),
        copied_files: &COPIED_FILES,
    };
    // The other commands that change data show a plan first.
    let is_harmless = !agent.skips_questions && !matches!(name, "pin" | "unpin");
    Request { is_harmless, agent, ..Request::default() }
}

#[cfg(test)]
mod tests {
    use kubectl_quorate::Arguments;

    use super::*;
    use crate::tree;

    fn split(line: &str) -> Arguments {
        Arguments::parse(&tree::build(), line.split_whitespace().map(OsString::from)).unwrap()
    }

    fn request(line: &str) -> Result<Request> {
        describe(&tree::build(), split(line).words(), &Ui::default())
    }

    #[test]
    fn each_flag_goes_to_its_program() {
        for (line, kubectl, words) in [
            ("get /a -n db --context prod", "--context=prod --namespace=db", "ctl get /a"),
            ("-ndb sts/a -w json get /a", "--namespace=db", "ctl -w json get /a"),
            ("--cluster c defrag --cluster", "--cluster=c", "ctl defrag --cluster"),
            ("--user admin sts/a --user root du", "--user=admin", "ctl --user root du"),
            ("--user root:secret du", "", "ctl --user=root:secret du"),
            ("doctor --user root", "", "doctor --user root"),
            ("-l app=etcd elect -l name", "", "ctl elect -l name"),
            ("-n db ctl get /a", "--namespace=db", "ctl get /a"),
            ("-w json --hex get a", "", "ctl -w json --hex get a"),
            ("lock a -- echo -n --context", "", "ctl lock a -- echo -n --context"),
            ("ctl", "", "ctl help"),
            ("-n db --once", "--namespace=db", "dashboard --once"),
            ("--once sts/a", "", "dashboard --once"),
            ("-w json doctor -v", "", "doctor -w json -v"),
            ("recover -n db --yes", "--namespace=db", "recover --yes"),
            ("-n db restore-keys -n shop", "--namespace=db", "restore-keys --namespace shop"),
            ("restore-keys /a/ --context prod --yes", "--context=prod", "restore-keys /a/ --yes"),
            ("backup status -n db", "--namespace=db", "backup status"),
            ("backup now --pin", "", "backup now --pin"),
            ("-n db sts/a backup status -v", "--namespace=db", "backup status -v"),
            (
                "--output json backup get -n shop pod/a",
                "",
                "backup get --output json --namespace shop pod/a",
            ),
        ] {
            let arguments = split(line);
            assert_eq!(arguments.kubectl.arguments(&[]).join(" "), kubectl, "{line}");
            assert_eq!(arguments.words(), Vec::from_iter(words.split(' ')), "{line}");
        }
    }

    #[test]
    fn the_value_of_a_flag_is_neither_command_nor_target() {
        let dashboard = split("--record /tmp/r --once -n db pod/a-0");
        assert_eq!(dashboard.names(), ["dashboard"]);
        assert_eq!(dashboard.selection.target.as_deref(), Some("pod/a-0"));
        for line in ["backup etcd.db", "backup history", "backup stauts list"] {
            assert_eq!(split(line).names(), ["backup"], "{line}");
        }
    }

    #[test]
    fn the_tree_says_what_a_command_needs() {
        for (line, usage, is_harmless) in [
            ("", Usage::Audit, true),
            ("--write", Usage::Audit, false),
            ("doctor", Usage::Audit, true),
            ("get /a", Usage::Client, true),
            ("del /a", Usage::Client, false),
            ("mem list", Usage::Client, true),
            ("member remove a", Usage::Client, false),
            ("snapshot save f", Usage::Snapshot, true),
            ("snapshot status f", Usage::Offline, true),
            ("du --file f", Usage::Offline, true),
            ("defrag --data-dir d", Usage::Offline, true),
            ("backup status", Usage::Client, true),
            ("backup prune", Usage::Client, true),
            ("backup prune --yes", Usage::Client, false),
            ("backup setup -y", Usage::Client, false),
            ("backup pin latest", Usage::Client, false),
            ("restore-keys /a --live --revision 2 -y", Usage::Client, false),
        ] {
            let request = request(line).unwrap();
            assert_eq!((request.usage, request.is_harmless), (usage, is_harmless), "{line}");
        }
        assert!(request("backup list --user root").unwrap().connection.etcdctl.user.is_some());
    }

    #[test]
    fn the_agents_flags_are_found() {
        let agent = |line: &str| request(line).unwrap().agent;
        assert!(agent("backup setup --dry-run").is_dry_run);
        assert!(agent("backup get /a --from-file f").has_local_source);
        assert!(agent("history --from-data-dir d").has_local_source);
        assert_eq!(agent("restore-keys --undo f").earlier_undo_file, Some("f".into()));
        assert_eq!(agent("restore-keys --resume f").earlier_undo_file, Some("f".into()));
        assert_eq!(agent("restore-keys /a --undo-file f").new_undo_file, Some("f".into()));
        for command in ["history", "restore-keys", "backup keys", "backup diff", "backup export"] {
            assert!(agent(&format!("{command} -n shop")).selects_objects, "{command}");
        }
        for flag in COPIED_FILES {
            assert!(!agent(&format!("history {flag} f")).selects_objects);
        }
    }

    #[test]
    fn a_mistake_has_its_commands_exit_code() {
        for (line, code) in [("get", 1), ("", 2), ("backup now", 2), ("doctor", 3), ("--check", 3)]
        {
            let error = request(&format!("{line} --no-such-flag")).unwrap_err();
            assert_eq!(error.code, code, "{line}");
        }
    }
}
