//! gRPC message framing for the gateway's in-process RPCs.

use crate::body::ResponseBody;
use crate::response_budget::Share;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use http::{HeaderMap, Response};
use http_body_util::BodyExt;
use tonic::Status;

/// Length of the prefix of a message: a flag and four bytes of length.
const PREFIX: usize = 5;

/// A message with its prefix.
pub fn framed(message: &[u8]) -> Bytes {
    let mut frame = BytesMut::with_capacity(PREFIX + message.len());
    frame.put_u8(0);
    frame.put_u32(u32::try_from(message.len()).unwrap_or(u32::MAX));
    frame.put_slice(message);
    frame.freeze()
}

/// Reads the messages and the final status of a gRPC response.
pub struct GrpcResponse {
    body: ResponseBody,
    buffer: BytesMut,
    /// Set for a trailers-only response, or once the trailers have arrived.
    status: Option<Status>,
    is_over: bool,
    /// The response headers. Empty for a trailers-only response.
    pub metadata: HeaderMap,
    /// The latest message's share of the response budget.
    pub share: Option<Share>,
}

impl GrpcResponse {
    pub fn new(response: Response<ResponseBody>) -> GrpcResponse {
        let (parts, body) = response.into_parts();
        let status = Status::from_header_map(&parts.headers);
        let metadata = if status.is_some() { HeaderMap::new() } else { parts.headers };
        let (buffer, is_over) = (BytesMut::new(), status.is_some());
        GrpcResponse { body, buffer, is_over, status, metadata, share: None }
    }

    /// The next message, `None` if the RPC succeeded, or its status if it failed.
    pub async fn message(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            if let Some(message) = self.pop_message()? {
                return Ok(Some(message));
            }
            if self.is_over {
                return match self.status.take() {
                    Some(status) if status.code() != tonic::Code::Ok => Err(status),
                    _ => Ok(None),
                };
            }
            match self.body.frame().await {
                None => self.is_over = true,
                Some(Err(status)) => return Err(status),
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => {
                        self.share = self.body.share();
                        self.buffer.extend_from_slice(&data);
                    }
                    Err(frame) => {
                        self.status = frame.trailers_ref().and_then(Status::from_header_map);
                        self.is_over = true;
                    }
                },
            }
        }
    }

    /// Removes the first message from the buffer, if it is complete.
    fn pop_message(&mut self) -> Result<Option<Bytes>, Status> {
        let Some(prefix) = self.buffer.get(..PREFIX) else { return Ok(None) };
        if prefix[0] != 0 {
            return Err(Status::internal("the gateway does not support compressed responses"));
        }
        let len = u32::from_be_bytes([prefix[1], prefix[2], prefix[3], prefix[4]]) as usize;
        if self.buffer.len() < PREFIX + len {
            self.buffer.reserve(PREFIX + len - self.buffer.len());
            return Ok(None);
        }
        self.buffer.advance(PREFIX);
        Ok(Some(self.buffer.split_to(len).freeze()))
    }
}
