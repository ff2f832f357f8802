//! Changes as they come. A member that hangs ends no connection for a long time: it is asked whether it is there, and left when it does
//! not answer.

use std::time::{Duration, Instant};

use quorate_client::proto::etcdserverpb as pb;
use quorate_client::proto::mvccpb;
use quorate_client::{Client, ClientError, WatchOptions, Watcher, prefix_end};
use tokio::sync::mpsc;

use crate::app::Message;
use crate::query::{Change, News, Reply};

/// Pause before a watch goes on after history was missed.
const PAUSE: Duration = Duration::from_millis(200);

/// How often the member is asked to say something.
const ASK_EVERY: Duration = Duration::from_secs(2);

/// A member that says nothing for so long is left.
const SILENT_AFTER: Duration = Duration::from_secs(5);

/// Whom the news go to.
struct Teller<'a> {
    ticket: u64,
    answers: &'a mpsc::Sender<Message>,
    is_silent: bool,
}

impl Teller<'_> {
    /// `false` if nobody listens any more. A slow screen makes the watch wait, not grow.
    async fn tell(&self, reply: Result<Reply, String>) -> bool {
        self.answers.send(Message::Answer { ticket: self.ticket, reply }).await.is_ok()
    }
}

/// Sends changes until the task is ended.
pub(super) async fn watch(
    client: &Client,
    ticket: u64,
    prefix: Vec<u8>,
    from: i64,
    answers: &mpsc::Sender<Message>,
) {
    let mut teller = Teller { ticket, answers, is_silent: true };
    let mut next = from;
    loop {
        let options = WatchOptions {
            key: if prefix.is_empty() { vec![0] } else { prefix.clone() }.into(),
            range_end: prefix_end(&prefix),
            start_revision: next,
            fragment: true,
            ..WatchOptions::default()
        };
        let mut watcher = client.watch().start(options);
        // One that begins in the past may have much to read before it says anything.
        let mut may_leave = next == 0;
        while let Some(message) = heard(&mut watcher, &mut teller, may_leave).await {
            let is_first = std::mem::take(&mut teller.is_silent);
            may_leave |= message.as_ref().is_ok_and(|message| !message.created);
            let reply = match message {
                Ok(message) if message.events.is_empty() => {
                    if is_first && !teller.tell(Ok(Reply::Watch(News::Begun))).await {
                        return;
                    }
                    Ok(Reply::Watch(News::Reached(watcher.next_revision())))
                }
                Ok(message) => Ok(Reply::Watch(News::Changes(
                    message.events.into_iter().filter_map(change).collect(),
                ))),
                Err(ClientError::Compacted { compact_revision }) => {
                    next = compact_revision;
                    Ok(Reply::Watch(News::Missed { from: compact_revision }))
                }
                Err(error) => Err(error.message()),
            };
            let is_over = reply.is_err();
            if !teller.tell(reply).await || is_over {
                return;
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// The next message, from whichever member has one.
async fn heard(
    watcher: &mut Watcher,
    teller: &mut Teller<'_>,
    may_leave: bool,
) -> Option<Result<pb::WatchResponse, ClientError>> {
    loop {
        let (progress, since) = (watcher.progress(), Instant::now());
        {
            let mut next = std::pin::pin!(watcher.next());
            loop {
                tokio::select! {
                    message = &mut next => return message,
                    () = tokio::time::sleep(ASK_EVERY) => {}
                }
                // A stream that has ended takes no question; the watcher is looking for another member then.
                let is_asked = progress.as_ref().is_some_and(|progress| progress.request());
                if since.elapsed() < SILENT_AFTER {
                    continue;
                }
                if !std::mem::replace(&mut teller.is_silent, true) {
                    teller.tell(Ok(Reply::Watch(News::Silent))).await;
                }
                if is_asked && may_leave {
                    break;
                }
            }
        }
        watcher.move_on();
    }
}

fn change(event: mvccpb::Event) -> Option<Change> {
    let is_delete = event.r#type() == mvccpb::event::EventType::Delete;
    let kv = event.kv?;
    Some(Change {
        revision: kv.mod_revision,
        key: kv.key.to_vec(),
        is_delete,
        size: kv.value.len() as u64,
        version: kv.version,
    })
}
