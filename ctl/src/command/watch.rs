//! `watch`: prints key changes as they happen, or runs a command for each.
//!
//! Only `--` separates the keys from the command, so this module inspects the raw arguments
//! (`etcd:etcdctl/ctlv3/command/watch_command.go`).

use super::key::{RangeKind, bytes};
use super::lines::Lines;
use super::lock::run_command;
use super::txn_input::split_words;
use crate::cli::{CliError, Command, parse_line};
use crate::connect::Session;
use crate::failure::{Failure, Outcome, error_text, exit};
use crate::go::quote;
use crate::print::Output;
use quorate_client::proto::etcdserverpb::WatchResponse;
use quorate_client::proto::mvccpb::{Event, event::EventType};
use quorate_client::{Client, ClientError, Progress, WatchOptions, Watcher};
use quorate_context::Ui;
use std::cell::{Cell, RefCell};
use std::ffi::OsString;

/// Watches a key, or the keys in the range [KEY, RANGE_END)
///
/// With `-- COMMAND`, runs COMMAND for each change. Its environment contains ETCD_WATCH_REVISION,
/// ETCD_WATCH_EVENT_TYPE, ETCD_WATCH_KEY and ETCD_WATCH_VALUE (the last three quoted).
///
/// The range can also be set with ETCDCTL_WATCH_KEY and ETCDCTL_WATCH_RANGE_END.
#[derive(clap::Args, Debug)]
pub struct Args {
    /// Key to watch, and optionally the exclusive end of a range and a command to run
    #[arg(value_name = "KEY [RANGE_END] [-- COMMAND …]")]
    words: Vec<OsString>,
    /// Read `watch [OPTIONS] KEY [RANGE_END]` and `progress` commands from stdin
    #[arg(short, long)]
    interactive: bool,
    /// Watch all keys that start with KEY
    #[arg(long)]
    prefix: bool,
    /// Start at this revision; 0 means now
    #[arg(long, default_value = "0", value_parser = crate::cli::int)]
    rev: i64,
    /// Also print the previous key-value pair
    #[arg(long)]
    prev_kv: bool,
    /// Print periodic progress notifications while there are no changes
    #[arg(long)]
    progress_notify: bool,
}

pub async fn run(args: Args, session: &Session, arguments: &[OsString]) -> Outcome {
    if let (None, Some(end)) = (variable(KEY_VARIABLES), variable(RANGE_END_VARIABLES)) {
        let end = quote(end.as_encoded_bytes());
        let text = format!("ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END={end}");
        return Err(Failure::bad_args(text));
    }
    if args.interactive {
        return interactive(session).await;
    }
    let (key, range_end, command) = positionals(&args, arguments)?;
    let options = options(&args, key, range_end)?;
    // Authenticate first: the watch has no timeout, but authentication must time out if there is no
    // quorum.
    session.client.log_in().await?;
    let mut watcher = start(&session.client, options);
    print_all(&mut watcher, session, &command, |_| {}).await
}

fn start(client: &Client, options: WatchOptions) -> Watcher {
    // Require a leader, or a partitioned member would look like an idle cluster.
    client.with_require_leader().watch().start(options)
}

/// The key, the end of the range and the command to run, from the arguments and the environment.
fn positionals(
    args: &Args,
    arguments: &[OsString],
) -> Outcome<(OsString, Option<OsString>, Vec<OsString>)> {
    let mut words = args.words.clone();
    let n_command_words =
        arguments.iter().position(|word| word == "--").map(|at| arguments.len() - at - 1);
    let command = match n_command_words {
        Some(0) => {
            let text = "bad number of arguments (found separator --, but no commands)";
            return Err(Failure::bad_args(text));
        }
        Some(n_command_words) => words.split_off(words.len().saturating_sub(n_command_words)),
        None => Vec::new(),
    };
    if let Some(key) = variable(KEY_VARIABLES) {
        if !words.is_empty() {
            let text = "bad number of arguments (found conflicting environment key)";
            return Err(Failure::bad_args(text));
        }
        words.push(key);
        words.extend(variable(RANGE_END_VARIABLES));
    }
    let mut words = words.into_iter();
    // Like etcdctl, ignore extra arguments.
    let key = words.next().ok_or_else(|| Failure::bad_args("bad number of arguments"))?;
    Ok((key, words.next(), command))
}

fn options(args: &Args, key: OsString, range_end: Option<OsString>) -> Outcome<WatchOptions> {
    if args.prefix && range_end.is_some() {
        return Err(Failure::bad_args("`range_end` and `--prefix` are mutually exclusive"));
    }
    let kind = if args.prefix { RangeKind::Prefix } else { RangeKind::Key };
    let (key, range_end) = kind.interval(bytes(key), range_end.map(bytes))?;
    Ok(WatchOptions {
        key,
        range_end,
        start_revision: args.rev,
        prev_kv: args.prev_kv,
        progress_notify: args.progress_notify,
        ..Default::default()
    })
}

const KEY_VARIABLES: [&str; 2] = ["ETCDCTL_WATCH_KEY", "QUORATECTL_WATCH_KEY"];
const RANGE_END_VARIABLES: [&str; 2] = ["ETCDCTL_WATCH_RANGE_END", "QUORATECTL_WATCH_RANGE_END"];

/// The value of the first variable that is set and not empty.
fn variable(names: [&str; 2]) -> Option<OsString> {
    names.iter().find_map(|name| std::env::var_os(name).filter(|value| !value.is_empty()))
}

/// Prints each message. Calls `on_open` with the progress-request handle of each new stream.
async fn print_all(
    watcher: &mut Watcher,
    session: &Session,
    command: &[OsString],
    on_open: impl Fn(Progress),
) -> Outcome {
    while let Some(message) = watcher.next().await {
        let message = match message {
            Ok(message) if message.created => {
                watcher.progress().into_iter().for_each(&on_open);
                continue;
            }
            Ok(message) => message,
            Err(error) => return Err(report_failure(watcher, &error, session)),
        };
        let revision = message.header.unwrap_or_default().revision;
        let events = if command.is_empty() { Vec::new() } else { message.events.clone() };
        session.printer.print(&Output::Watch(message))?;
        for event in events {
            execute(session.ui(), command, revision, &event).await?;
        }
    }
    Ok(())
}

/// The failure for a watch that ended with `error`. If the server canceled it, first prints the last message.
fn report_failure(watcher: &Watcher, error: &ClientError, session: &Session) -> Failure {
    if !matches!(error, ClientError::Compacted { .. } | ClientError::WatchCanceled { .. }) {
        return Failure::of_request(exit::INTERRUPTED, error);
    }
    if let Some(message) = watcher.closing() {
        // For a watch rejected at creation, Go's client reports only that it was canceled.
        let message = if message.created {
            WatchResponse { canceled: true, ..Default::default() }
        } else {
            message.clone()
        };
        if let Err(failure) = session.printer.print(&Output::Watch(message)) {
            return failure;
        }
    }
    session.ui().note(format!("watch was canceled ({})", error_text(error)));
    Failure::new(exit::INTERRUPTED, "watch is canceled by the server")
}

async fn execute(ui: &Ui, command: &[OsString], revision: i64, event: &Event) -> Outcome {
    let Some((program, arguments)) = command.split_first() else { return Ok(()) };
    let kind = EventType::try_from(event.r#type).unwrap_or_default().as_str_name();
    let kv = event.kv.clone().unwrap_or_default();
    let mut process = std::process::Command::new(program);
    process
        .args(arguments)
        .env("ETCD_WATCH_REVISION", revision.to_string())
        .env("ETCD_WATCH_EVENT_TYPE", quote(kind.as_bytes()))
        .env("ETCD_WATCH_KEY", quote(&kv.key))
        .env("ETCD_WATCH_VALUE", quote(&kv.value));
    let Err(failure) = run_command(process).await else { return Ok(()) };
    let words = Vec::from_iter(command.iter().map(|word| quote(word.as_encoded_bytes())));
    ui.note(format!("command [{}] error ({})", words.join(" "), failure.text));
    Err(Failure::silent(exit::ERROR))
}

/// Reads commands until the end of input. The watches run concurrently.
async fn interactive(session: &Session) -> Outcome {
    let ui = session.ui();
    // One handle per watch stream, for requesting a progress notification.
    let handles = &RefCell::new(Vec::<Progress>::new());
    // etcdctl blocks until a watch is created before it reads the next line. To match that, an
    // early `progress` sets this flag, and is sent once the watch exists.
    let is_progress_pending = &Cell::new(false);
    let mut n_started = 0;
    let mut watches = futures::stream::FuturesUnordered::new();
    let mut lines = spawn_stdin_reader();
    loop {
        use futures::StreamExt;
        let line = tokio::select! {
            line = lines.recv() => line,
            Some(outcome) = watches.next(), if !watches.is_empty() => {
                let outcome: Outcome = outcome;
                outcome?;
                continue;
            }
        };
        let Some(line) = line else {
            let text = "error reading watch request line: EOF";
            return Err(Failure::new(exit::INVALID_INPUT, text));
        };
        let Ok(line) = line.inspect_err(|failure| ui.note(failure.text.clone())) else { continue };
        let text = line.trim_end_matches('\n');
        let words = match split_words(text) {
            Ok(words) => words,
            Err(failure) => {
                ui.note(format!("Invalid command {text} ({})", failure.text));
                continue;
            }
        };
        match words.first().and_then(|word| word.to_str()) {
            Some("progress") => {
                is_progress_pending.set(handles.borrow().len() < n_started);
                handles.borrow_mut().retain(Progress::request);
            }
            Some("watch") => {
                let Some((options, command)) = parse_watch(text, &words, session)? else {
                    continue;
                };
                n_started += 1;
                watches.push(async move {
                    let mut watcher = start(&session.client, options);
                    let on_open = |handle: Progress| {
                        if is_progress_pending.take() {
                            handle.request();
                        }
                        handles.borrow_mut().push(handle);
                    };
                    print_all(&mut watcher, session, &command, on_open).await
                });
            }
            _ if words.is_empty() => {
                ui.note(format!("Invalid command: {text} (watch and progress supported)"));
            }
            _ => ui.note(format!("Invalid command {text} (only support watch)")),
        }
    }
}

/// Parses a `watch -i` line into the watch's options and the command to run for each event. An
/// invalid line is reported and skipped (`None`), but an invalid flag is fatal.
fn parse_watch(
    line: &str,
    words: &[OsString],
    session: &Session,
) -> Outcome<Option<(WatchOptions, Vec<OsString>)>> {
    let ui = session.ui();
    if words.len() < 2 && variable(KEY_VARIABLES).is_none() {
        ui.note(format!("Invalid command {line} (command type or key is not provided)"));
        return Ok(None);
    }
    match parse_line(session.program, words) {
        Ok(Command::Watch(args)) => {
            let failure = match positionals(&args, words) {
                Ok((key, range_end, command)) => match options(&args, key, range_end) {
                    Ok(options) => return Ok(Some((options, command))),
                    Err(failure) => failure,
                },
                // A wrong number of arguments is fatal too, unless a command follows `--`.
                Err(failure) if !has_command(words) => return Err(failure),
                Err(failure) => failure,
            };
            ui.note(format!("Invalid command {line} ({})", failure.text));
        }
        Ok(_) => {}
        Err(CliError::Error { text, .. }) => return Err(Failure::bad_args(text)),
        Err(CliError::Help(_)) => return Err(Failure::bad_args("pflag: help requested")),
        Err(CliError::Notice(text)) => ui.note(text),
    }
    Ok(None)
}

/// Whether a command follows `--`.
fn has_command(words: &[OsString]) -> bool {
    words.iter().position(|word| word == "--").is_some_and(|at| at + 1 < words.len())
}

/// How many input lines are buffered before the reader thread blocks.
const LINE_QUEUE: usize = 16;

/// Reads stdin on a dedicated thread. The channel closes at the end of input.
fn spawn_stdin_reader() -> tokio::sync::mpsc::Receiver<Outcome<String>> {
    let (sender, receiver) = tokio::sync::mpsc::channel(LINE_QUEUE);
    std::thread::spawn(move || {
        for line in Lines::verbatim() {
            if sender.blocking_send(line).is_err() {
                return;
            }
        }
    });
    receiver
}
