//! From the command line to the file of its command, and from there to an exit code.

use super::arguments::{Order, read};
use super::command as c;
use super::command_table::{COMMANDS, GLOBAL};
use super::definition::{Command, Does};
use super::error::{Ending, Outcome, exit};
use super::help;
use super::keys::Presence;
use super::session::Session;
use crate::terminal::{print_error, print_line, print_text};
use std::ffi::OsString;
use std::process::ExitCode;

/// Whether the environment asks for API 2. Everything else is API 3, as with etcdctl since 3.4.
pub fn is_asked_for() -> bool {
    let value = crate::cli::variable_of("api");
    value.is_some_and(|value| quorate_input::tidy(&value.to_string_lossy()).value == "2")
}

/// Runs a command line of the v2 etcdctl; the first argument is the program.
pub fn run(program: &'static str, arguments: &[OsString]) -> ExitCode {
    let outcome = match find(program, arguments.get(1..).unwrap_or_default()) {
        Ok(Some((session, command))) => execute(&session, command),
        Ok(None) => Ok(()),
        Err(ending) => Err(ending),
    };
    let Err(ending) = outcome else { return ExitCode::SUCCESS };
    if !ending.text.is_empty() {
        print_error(ending.text);
    }
    ExitCode::from(ending.code)
}

/// The command that is meant; none where a text was asked for, which is then printed.
fn find(program: &'static str, words: &[OsString]) -> Outcome<Option<(Session, &'static Command)>> {
    let usage = |reason: &str| misused("Incorrect Usage.", reason, &help::of_program(program));
    let mut global = read(GLOBAL, words, Order::First).map_err(|reason| usage(&reason))?;
    if global.is_on("version") && !global.is_on("help") {
        let version =
            if program == crate::PROGRAM { env!("CARGO_PKG_VERSION") } else { help::VERSION };
        print_line(format!("{program} version: {version}\nAPI version: 2"));
        return Ok(None);
    }
    if global.is_on("help") || global.words.is_empty() {
        print_text(help::of_program(program));
        return Ok(None);
    }
    let words = std::mem::take(&mut global.words);
    let (mut members, mut path, mut words) = (COMMANDS, program.to_owned(), words.as_slice());
    loop {
        let [name, rest @ ..] = words else {
            return Ok(None);
        };
        let name = name.to_string_lossy();
        if ["help", "h"].contains(&name.as_ref()) {
            show_help(&path, members, rest)?;
            return Ok(None);
        }
        let command = members.iter().find(|command| command.name == name);
        let command = command.ok_or_else(|| unknown(program, &name))?;
        path = format!("{path} {name}");
        let (order, mark) = match command.does {
            Does::Group(_) => (Order::First, "Incorrect Usage."),
            _ => (Order::Anywhere, "Incorrect Usage:"),
        };
        let text = || help::of_command(&path, command);
        let given = read(command.flags, rest, order);
        let given = given.map_err(|reason| misused(mark, &reason, &text()))?;
        let is_bare_group = order == Order::First && given.words.is_empty();
        if given.is_on("help") || is_bare_group {
            print_text(text());
            return Ok(None);
        }
        let Does::Group(below) = command.does else {
            return Ok(Some((Session { program, global, given }, command)));
        };
        (members, words) = (below, &rest[rest.len() - given.words.len()..]);
    }
}

/// `help` and `help COMMAND`, of the program or of a group.
fn show_help(path: &str, members: &'static [Command], topic: &[OsString]) -> Outcome {
    let Some(name) = topic.first().map(|word| word.to_string_lossy()) else {
        let (program, group) = path.split_once(' ').unwrap_or((path, ""));
        let group = COMMANDS.iter().find(|command| command.name == group);
        let text = group.map(|group| help::of_command(path, group));
        print_text(text.unwrap_or_else(|| help::of_program(program)));
        return Ok(());
    };
    let command = members.iter().find(|command| command.name == name);
    let command = command.ok_or_else(|| no_topic(&name))?;
    print_text(help::of_command(&format!("{path} {name}"), command));
    Ok(())
}

fn no_topic(name: &str) -> Ending {
    Ending::new(exit::UNKNOWN, format!("No help topic for '{name}'"))
}

/// A command that API 2 has not, with where it is to be found.
fn unknown(program: &'static str, name: &str) -> Ending {
    let mut ending = no_topic(name);
    if crate::cli::definition(program).find_subcommand(name).is_some() {
        ending.text.push_str(&format!(
            "\n`{name}` is a command of API 3, and ETCDCTL_API=2 is set. Unset it: ETCDCTL_API= {program} {name} …"
        ));
    }
    ending
}

/// What is wrong goes to both outputs, as with etcdctl: above the help, and as the error.
fn misused(mark: &str, reason: &str, help: &str) -> Ending {
    print_text(format!("{mark} {reason}\n\n{help}"));
    Ending::new(exit::ARGUMENTS, reason)
}

fn execute(session: &Session, command: &Command) -> Outcome {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Ending::new(exit::ARGUMENTS, error.to_string()))?;
    let outcome = runtime.block_on(dispatch(session, &command.does));
    // A thread that still waits for stdin must not hold the program back.
    runtime.shutdown_background();
    outcome
}

async fn dispatch(session: &Session, does: &Does) -> Outcome {
    match does {
        // Only its members are ever found.
        Does::Group(_) => Ok(()),
        Does::Backup => c::backup::run(session),
        Does::ClusterHealth => c::cluster_health::run(session).await,
        Does::Get => c::get::run(session).await,
        Does::Ls => c::ls::run(session).await,
        Does::Set => c::set::run(session, Presence::Any).await,
        Does::Make => c::set::run(session, Presence::Absent).await,
        Does::Update => c::set::run(session, Presence::Present).await,
        Does::MakeDirectory => c::directory::run(session, Presence::Absent).await,
        Does::SetDirectory => c::directory::run(session, Presence::Any).await,
        Does::UpdateDirectory => c::directory::run(session, Presence::Present).await,
        Does::Remove => c::remove::run(session, false).await,
        Does::RemoveDirectory => c::remove::run(session, true).await,
        Does::Watch => c::watch::run(session).await,
        Does::ExecWatch => c::exec_watch::run(session).await,
        Does::MemberList => c::member::list(session).await,
        Does::MemberAdd => c::member::add(session).await,
        Does::MemberRemove => c::member::remove(session).await,
        Does::MemberUpdate => c::member::update(session).await,
        Does::UserAdd => c::user::add(session).await,
        Does::UserGet => c::user::get(session).await,
        Does::UserList => c::user::list(session).await,
        Does::UserRemove => c::user::remove(session).await,
        Does::UserGrant => c::user::change_roles(session, true).await,
        Does::UserRevoke => c::user::change_roles(session, false).await,
        Does::UserPassword => c::user::change_password(session).await,
        Does::RoleAdd => c::role::add(session).await,
        Does::RoleGet => c::role::get(session).await,
        Does::RoleList => c::role::list(session).await,
        Does::RoleRemove => c::role::remove(session).await,
        Does::RoleGrant => c::role::change(session, true).await,
        Does::RoleRevoke => c::role::change(session, false).await,
        Does::AuthEnable => c::auth::run(session, true).await,
        Does::AuthDisable => c::auth::run(session, false).await,
    }
}
