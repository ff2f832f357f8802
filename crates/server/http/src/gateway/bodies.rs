//! Reads JSON requests from an HTTP body: one for a unary RPC, or any number for a stream.

use super::decode::decode;
use super::frames::framed;
use super::json_error::JsonError;
use super::json_values::JsonValues;
use super::schema::{MethodShape, Schema};
use crate::body::RequestBody;
use crate::request_budget::CALL_BYTES;
use bytes::Bytes;
use futures::Stream;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use std::sync::Arc;
use tonic::Status;

pub struct Requests {
    schema: Arc<Schema>,
    message_index: usize,
    body: RequestBody,
    values: JsonValues,
    is_over: bool,
    /// The fixed charge to the request budget while the body is incomplete.
    call_bytes: usize,
}

impl Requests {
    /// `bytes_max` limits the JSON size of each request.
    pub fn new(
        schema: Arc<Schema>,
        shape: &MethodShape,
        body: RequestBody,
        bytes_max: usize,
    ) -> Requests {
        let (values, is_over) = (JsonValues::new(bytes_max), false);
        let call_bytes = if shape.is_client_stream { 0 } else { CALL_BYTES };
        Requests { schema, message_index: shape.input, body, values, is_over, call_bytes }
    }

    /// The next request as protobuf, or `None` at the end of the body.
    pub async fn next(&mut self) -> Result<Option<Vec<u8>>, JsonError> {
        match self.next_value().await? {
            Some(value) => decode(&self.schema, self.message_index, &value).map(Some),
            None => Ok(None),
        }
    }

    async fn next_value(&mut self) -> Result<Option<Bytes>, JsonError> {
        loop {
            if let Some(value) = self.values.next_value()? {
                return Ok(Some(value));
            }
            if self.is_over {
                return self.values.finish();
            }
            self.body.keep(self.call_bytes + self.values.buffered_bytes());
            match self.body.frame().await {
                None => self.is_over = true,
                Some(Err(error)) => return Err(JsonError::from_body(error)),
                Some(Ok(frame)) => {
                    if let Some(data) = frame.data_ref() {
                        self.values.push(data);
                    }
                }
            }
        }
    }

    /// Converts the requests into a streaming gRPC body. As in grpc-gateway, an invalid request ends the client's side of the
    /// stream, and earlier requests are still served.
    pub fn into_call_body(self) -> RequestBody {
        RequestBody::from_body(StreamBody::new(self.into_frames()))
    }

    fn into_frames(self) -> impl Stream<Item = Result<Frame<Bytes>, Status>> + Send {
        futures::stream::unfold(self, |mut requests| async move {
            match requests.next().await {
                Ok(Some(message)) => Some((Ok(Frame::data(framed(&message))), requests)),
                Ok(None) => None,
                Err(error) => {
                    tracing::debug!(%error, "failed to decode a request of a stream");
                    None
                }
            }
        })
    }
}
