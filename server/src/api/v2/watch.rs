//! v2 watches (`?wait=true`). The headers are sent immediately, followed by one line per event.

use super::json;
use super::response::{HttpResponse, success};
use crate::api::auth_caller::Credentials;
use crate::api::context::SharedContext;
use bytes::Bytes;
use http::StatusCode;
use http_body_util::StreamBody;
use hyper::body::Frame;
use quorate_http::ResponseBody;
use quorate_v2::{V2Error, Watch, WatchOptions};
use tonic::Status;

struct EventLines {
    context: SharedContext,
    credentials: Credentials,
    watch: Watch,
    is_stream: bool,
    is_finished: bool,
}

impl EventLines {
    /// The next line. `None` when the watch has ended, the member stops, or the client has lost its permission.
    async fn next(&mut self) -> Option<Bytes> {
        if self.is_finished {
            return None;
        }
        let event = tokio::select! {
            event = self.watch.next() => event?,
            () = self.context.stopped() => return None,
        };
        self.context.require_root(&self.credentials).await.ok()?;
        self.is_finished = !self.is_stream;
        Some(json::event(&event, false))
    }
}

/// Starts a watch.
///
/// # Errors
/// The requested index is no longer in the event history.
pub fn handle(
    context: &SharedContext,
    watch_options: WatchOptions,
    credentials: Credentials,
) -> Result<HttpResponse, V2Error> {
    let is_stream = watch_options.is_stream;
    let watch = context.state.v2.watch(watch_options)?;
    let index = watch.index;
    let context = context.clone();
    let events =
        EventLines { context: context.clone(), credentials, watch, is_stream, is_finished: false };
    let lines = futures::stream::unfold(events, |mut events| async move {
        let line = events.next().await?;
        Some((Ok::<_, Status>(Frame::data(line)), events))
    });
    let body = ResponseBody::plain(tonic::body::Body::new(StreamBody::new(lines)));
    Ok(success(&context, StatusCode::OK, index, body))
}
