//! The gRPC statuses for exhausted memory budgets and expired deadlines. Handlers create all other statuses.

use quorate_proto::errors::EtcdError;
use tonic::Status;

pub fn too_many_requests() -> Status {
    EtcdError::TooManyRequests.into()
}

/// An RPC whose `grpc-timeout` has expired, with grpc-go's message.
pub fn deadline_exceeded() -> Status {
    Status::deadline_exceeded("context deadline exceeded")
}

/// A request that stalled while memory was scarce.
pub fn stalled_request() -> Status {
    deadline_exceeded()
}

/// A response that the client did not read while memory was scarce.
pub fn stalled_response() -> Status {
    deadline_exceeded()
}

/// A stream that the client did not read while memory was scarce. Clients reopen it, and watchers resume from their last revision.
pub fn stalled_stream() -> Status {
    Status::unavailable("stream closed to free memory because the client stopped reading it")
}
