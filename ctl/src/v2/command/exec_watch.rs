//! `exec-watch`: runs a command for every change of a key.

use crate::v2::error::{Outcome, bad_args};
use crate::v2::interrupt::until_interrupted;
use crate::v2::keys::{Response, Watcher};
use crate::v2::session::Session;
use quorate_context::Error;
use std::ffi::OsString;
use std::process::Stdio;
use tokio::process::{Child, Command};
use tokio::task::JoinSet;

/// Watches until interrupted, which is not an error. Commands run concurrently.
pub async fn run(session: &Session) -> Outcome {
    let args = &session.args;
    let mut client = session.client().await?;
    let (key, command) = key_and_command(&args.words, args.before_dashes)
        .ok_or_else(|| bad_args("key and command to exec required"))?;
    let mut watcher =
        Watcher::new(&key.to_string_lossy(), args.number("after-index"), args.is_on("recursive"));
    let watch = async {
        let mut running = JoinSet::new();
        loop {
            let event = watcher.next(&mut client).await?;
            if event.node.dir {
                session.ui.note(format!("Ignored dir {} change", event.node.key));
                continue;
            }
            let mut child = spawn_command(command, &event)?;
            running.spawn(async move { child.wait().await.is_ok() });
            // Discard the results of finished commands, so that they do not accumulate.
            while running.try_join_next().is_some() {}
        }
    };
    until_interrupted(watch).await
}

/// Splits `KEY -- COMMAND …`, or `COMMAND … KEY` if no `--` follows the key. `before_dashes` counts the
/// words before `--`.
fn key_and_command(
    words: &[OsString],
    before_dashes: Option<usize>,
) -> Option<(&OsString, &[OsString])> {
    match (before_dashes, words) {
        (Some(1..), [key, command @ ..]) if !command.is_empty() => Some((key, command)),
        (None | Some(0), [command @ .., key]) if !command.is_empty() => Some((key, command)),
        _ => None,
    }
}

fn spawn_command(words: &[OsString], event: &Response) -> Outcome<Child> {
    let Some((program, arguments)) = words.split_first() else {
        return Err(bad_args("key and command to exec required"));
    };
    let mut command = Command::new(program);
    command
        .args(arguments)
        .stdin(Stdio::null())
        // As in etcdctl, the command does not inherit the API version.
        .env_remove("ETCDCTL_API")
        .env_remove("QUORATECTL_API")
        .env("ETCD_WATCH_ACTION", &event.action)
        .env("ETCD_WATCH_MODIFIED_INDEX", event.node.modified_index.to_string())
        .env("ETCD_WATCH_KEY", &event.node.key)
        .env("ETCD_WATCH_VALUE", &event.node.value);
    let failed = |error| Error::failed(crate::command::lock::exec_text(program, &error));
    command.spawn().map_err(failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The key comes either before `--` or last.
    #[test]
    fn both_orders() {
        let words = |text: &str| text.split(' ').map(OsString::from).collect::<Vec<_>>();
        let of = |text: &str, dashes| {
            let words = words(text);
            let (key, command) = key_and_command(&words, dashes)?;
            Some((key.clone(), command.to_vec()))
        };
        assert_eq!(of("k sh -c x", Some(1)), Some(("k".into(), words("sh -c x"))));
        assert_eq!(of("echo a k", None), Some(("k".into(), words("echo a"))));
        assert_eq!(of("echo k", Some(0)), Some(("k".into(), words("echo"))));
        assert_eq!(of("k", None), None);
        assert_eq!(of("k", Some(1)), None);
    }
}
