//! Renders large values off the thread that handles keys.

use std::sync::Arc;

use tokio::sync::mpsc;

use crate::app::Message;
use crate::query::Reply;
use crate::value::RenderJob;

pub fn render(query_id: u64, job: Box<RenderJob>, answers: mpsc::Sender<Message>) {
    tokio::task::spawn_blocking(move || {
        let reply = Ok(Reply::Rendered(Arc::new(job.run())));
        // The channel only closes when the session ends.
        let _ = answers.blocking_send(Message::Answer { query_id, reply });
    });
}
