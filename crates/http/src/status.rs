//! What a client hears for whose request or answer there is no room. Statuses of errors from below the handlers are made by
//! the handlers.

use quorate_proto::errors::EtcdError;
use tonic::Status;

/// More work than is taken at a time.
pub fn too_many_requests() -> Status {
    EtcdError::TooManyRequests.into()
}

/// An RPC whose `grpc-timeout` has expired, with grpc-go's message.
pub fn deadline_exceeded() -> Status {
    Status::deadline_exceeded("context deadline exceeded")
}

/// A request that has not gone on for too long while others need its room. The text is grpc-go's of a call without time.
pub fn stalled_request() -> Status {
    deadline_exceeded()
}

/// An answer that its client has not taken for too long while others need its room.
pub fn stalled_answer() -> Status {
    deadline_exceeded()
}

/// Messages of a stream that its client has not taken for too long while others need their room. Clients open such a
/// stream again, and watchers go on where they were.
pub fn stalled_stream() -> Status {
    Status::unavailable("the messages of this stream were not read, and others needed their room")
}
