//! One cancellable task per query, and the channel on which it replies.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use quorate_keyspace::{Progress, Unit};
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};

use crate::app::Message;
use crate::past::{Activity, PastReply};
use crate::query::{Reply, Response};

/// The minimum time between progress reports. Each one redraws the screen.
pub const REPORT_EVERY: Duration = Duration::from_millis(200);

/// Dropping this cancels all tasks.
#[derive(Default)]
pub struct Tasks {
    all: JoinSet<()>,
    by_query_id: HashMap<u64, AbortHandle>,
}

impl Tasks {
    pub fn spawn(&mut self, query_id: u64, task: impl Future<Output = ()> + Send + 'static) {
        while self.all.try_join_next().is_some() {}
        self.by_query_id.retain(|_, task| !task.is_finished());
        self.by_query_id.insert(query_id, self.all.spawn(task));
    }

    pub fn cancel(&mut self, query_id: u64) {
        if let Some(task) = self.by_query_id.remove(&query_id) {
            task.abort();
        }
    }
}

/// Sends the replies to one query.
#[derive(Clone)]
pub struct Replier {
    pub query_id: u64,
    pub answers: mpsc::Sender<Message>,
}

impl Replier {
    /// Waits for room in the queue. Returns `false` if the session has ended.
    pub async fn send(&self, reply: Response) -> bool {
        self.answers.send(Message::Answer { query_id: self.query_id, reply }).await.is_ok()
    }

    /// Sends a progress report, or drops it if the queue is full. The next report supersedes it anyway.
    pub fn report(&self, reply: Reply) {
        let _ =
            self.answers.try_send(Message::Answer { query_id: self.query_id, reply: Ok(reply) });
    }

    /// Reports what a slow query about the past is doing.
    pub fn phase(&self, text: impl Into<String>) {
        self.report(Reply::Past(PastReply::Busy(Activity::new(text))));
    }

    /// Starts a phase whose progress can be counted.
    pub fn scan(&self, what: &'static str) -> Progress {
        self.phase(what);
        let replier = self.clone();
        throttled(move |unit, done, total| {
            let activity = Activity::counting(what, unit, done, total);
            replier.report(Reply::Past(PastReply::Busy(activity)));
        })
    }
}

/// Wraps `report` so that it is called at most once per [`REPORT_EVERY`].
pub fn throttled(report: impl Fn(Unit, u64, u64) + Send + Sync + 'static) -> Progress {
    let reported = Mutex::new(Instant::now());
    Progress::new(move |unit, done, total| {
        let mut reported = reported.lock().unwrap_or_else(PoisonError::into_inner);
        if reported.elapsed() >= REPORT_EVERY {
            *reported = Instant::now();
            report(unit, done, total);
        }
    })
}
