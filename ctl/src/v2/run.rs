//! Entry point of the v2 commands: parses, dispatches and returns an exit code.

use quorate_context::{Error, Threads, Ui, block_on};

use super::arguments::{Order, read};
use super::command as c;
use super::command_table::{COMMANDS, GLOBAL};
use super::definition::{Action, Command};
use super::error::{Outcome, exit};
use super::help;
use super::keys::Presence;
use super::session::Session;
use std::ffi::OsString;
use std::process::ExitCode;

/// Whether the environment selects the v2 API. The default is v3, as in etcdctl since 3.4.
pub fn is_selected() -> bool {
    let value = crate::cli::variable_of("api");
    value.is_some_and(|value| quorate_input::tidy(&value.to_string_lossy()).value == "2")
}

/// Runs a command line of the v2 etcdctl; the first argument is the program.
pub fn run(ui: &Ui, program: &'static str, arguments: &[OsString]) -> ExitCode {
    let outcome = match resolve_command(ui, program, arguments.get(1..).unwrap_or_default()) {
        Ok(Some((session, command))) => {
            block_on(Threads::One, dispatch(&session, &command.action)).flatten()
        }
        Ok(None) => Ok(()),
        Err(failure) => Err(failure),
    };
    let Err(failure) = outcome else { return ExitCode::SUCCESS };
    if !failure.message.is_empty() {
        ui.note(failure.message);
    }
    ExitCode::from(failure.code)
}

/// Resolves the command. Returns `None` after printing help or the version.
fn resolve_command(
    ui: &Ui,
    program: &'static str,
    words: &[OsString],
) -> Outcome<Option<(Session, &'static Command)>> {
    let usage =
        |reason: &str| usage_error(ui, "Incorrect Usage.", reason, &help::program_help(program));
    let mut global = read(GLOBAL, words, Order::First).map_err(|reason| usage(&reason))?;
    if global.is_on("version") && !global.is_on("help") {
        let version =
            if crate::has_etcds_name(program) { help::VERSION } else { quorate_version::FULL };
        ui.print(format!("{program} version: {version}\nAPI version: 2"));
        return Ok(None);
    }
    if global.is_on("help") || global.words.is_empty() {
        ui.write(help::program_help(program));
        return Ok(None);
    }
    let words = std::mem::take(&mut global.words);
    let (mut commands, mut path, mut words) = (COMMANDS, program.to_owned(), words.as_slice());
    // Descend through command groups. `commands` is the current level.
    loop {
        let [name, rest @ ..] = words else {
            return Ok(None);
        };
        let name = name.to_string_lossy();
        if ["help", "h"].contains(&name.as_ref()) {
            show_help(ui, &path, commands, rest)?;
            return Ok(None);
        }
        let command = commands.iter().find(|command| command.name == name);
        let command = command.ok_or_else(|| unknown_command(program, &name))?;
        path = format!("{path} {name}");
        let (order, prefix) = match command.action {
            Action::Group(_) => (Order::First, "Incorrect Usage."),
            _ => (Order::Anywhere, "Incorrect Usage:"),
        };
        let help_text = || help::command_help(&path, command);
        let args = read(command.flags, rest, order);
        let args = args.map_err(|reason| usage_error(ui, prefix, &reason, &help_text()))?;
        let is_bare_group = order == Order::First && args.words.is_empty();
        if args.is_on("help") || is_bare_group {
            ui.write(help_text());
            return Ok(None);
        }
        let Action::Group(subcommands) = command.action else {
            return Ok(Some((Session { ui: ui.clone(), program, global, args }, command)));
        };
        (commands, words) = (subcommands, &rest[rest.len() - args.words.len()..]);
    }
}

/// `help` and `help COMMAND`, of the program or of a group.
fn show_help(ui: &Ui, path: &str, commands: &'static [Command], topic: &[OsString]) -> Outcome {
    let Some(name) = topic.first().map(|word| word.to_string_lossy()) else {
        let (program, group) = help::split_path(path);
        let group = COMMANDS.iter().find(|command| command.name == group);
        let text = group.map(|group| help::command_help(path, group));
        ui.write(text.unwrap_or_else(|| help::program_help(program)));
        return Ok(());
    };
    let command = commands.iter().find(|command| command.name == name);
    let command = command.ok_or_else(|| no_topic(&name))?;
    ui.write(help::command_help(&format!("{path} {name}"), command));
    Ok(())
}

fn no_topic(name: &str) -> Error {
    Error::new(exit::UNKNOWN, format!("No help topic for '{name}'"))
}

/// The error for an unknown command, with a hint if it exists in v3.
fn unknown_command(program: &'static str, name: &str) -> Error {
    let mut failure = no_topic(name);
    if crate::cli::definition(program).find_subcommand(name).is_some() {
        failure.message.push_str(&format!(
            "\n`{name}` is a v3 command, but ETCDCTL_API=2 is set. Unset it: ETCDCTL_API= {program} {name} …"
        ));
    }
    failure
}

/// Like etcdctl, reports a usage error twice: above the help on stdout, and on stderr. The punctuation
/// of `prefix`, which is printed only on stdout, differs between groups and commands.
fn usage_error(ui: &Ui, prefix: &str, reason: &str, help: &str) -> Error {
    ui.write(format!("{prefix} {reason}\n\n{help}"));
    Error::failed(reason)
}

async fn dispatch(session: &Session, action: &Action) -> Outcome {
    match action {
        // `resolve_command` never returns a group.
        Action::Group(_) => Ok(()),
        Action::Backup => c::backup::run(session),
        Action::ClusterHealth => c::cluster_health::run(session).await,
        Action::Get => c::get::run(session).await,
        Action::Ls => c::ls::run(session).await,
        Action::Set => c::set::run(session, Presence::Any).await,
        Action::Make => c::set::run(session, Presence::Absent).await,
        Action::Update => c::set::run(session, Presence::Present).await,
        Action::MakeDirectory => c::directory::run(session, Presence::Absent).await,
        Action::SetDirectory => c::directory::run(session, Presence::Any).await,
        Action::UpdateDirectory => c::directory::run(session, Presence::Present).await,
        Action::Remove => c::remove::run(session, false).await,
        Action::RemoveDirectory => c::remove::run(session, true).await,
        Action::Watch => c::watch::run(session).await,
        Action::ExecWatch => c::exec_watch::run(session).await,
        Action::MemberList => c::member::list(session).await,
        Action::MemberAdd => c::member::add(session).await,
        Action::MemberRemove => c::member::remove(session).await,
        Action::MemberUpdate => c::member::update(session).await,
        Action::UserAdd => c::user::add(session).await,
        Action::UserGet => c::user::get(session).await,
        Action::UserList => c::user::list(session).await,
        Action::UserRemove => c::user::remove(session).await,
        Action::UserGrant => c::user::change_roles(session, true).await,
        Action::UserRevoke => c::user::change_roles(session, false).await,
        Action::UserPassword => c::user::change_password(session).await,
        Action::RoleAdd => c::role::add(session).await,
        Action::RoleGet => c::role::get(session).await,
        Action::RoleList => c::role::list(session).await,
        Action::RoleRemove => c::role::remove(session).await,
        Action::RoleGrant => c::role::change(session, true).await,
        Action::RoleRevoke => c::role::change(session, false).await,
        Action::AuthEnable => c::auth::run(session, true).await,
        Action::AuthDisable => c::auth::run(session, false).await,
    }
}
