//! `watch`: prints the next change of a key, or every change with `--forever`.

use crate::v2::error::{Outcome, bad_args};
use crate::v2::interrupt::until_interrupted;
use crate::v2::keys::Watcher;
use crate::v2::print;
use crate::v2::session::Session;

/// Returns after the first event, or on an interrupt, which is not an error.
pub async fn run(session: &Session) -> Outcome {
    let args = &session.args;
    let mut client = session.client().await?;
    let key = args.word(0).ok_or_else(|| bad_args("key required"))?;
    let is_recursive = args.is_on("recursive");
    let mut watcher = Watcher::new(&key, args.number("after-index"), is_recursive);
    let watch = async {
        loop {
            let event = watcher.next(&mut client).await?;
            if event.node.dir {
                continue;
            }
            if is_recursive {
                session.ui.print(format!("[{}] {}", event.action, event.node.key));
            }
            print::response(&session.ui, &event, session.format());
            if !args.is_on("forever") {
                return Ok(());
            }
        }
    };
    until_interrupted(watch).await
}
