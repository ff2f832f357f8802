//! Errors in JSON request bodies, with the same texts as the Go libraries behind etcd's gateway.

/// Why a request body was rejected. The error message is sent to the client.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum JsonError {
    /// The body ends inside a value (Go's `io.ErrUnexpectedEOF`).
    #[error("unexpected EOF")]
    Truncated,
    /// Not JSON (Go's `encoding/json`).
    #[error("invalid character {character} {context}")]
    Syntax {
        /// The offending byte, quoted as in Go.
        character: String,
        context: &'static str,
    },
    /// Valid JSON that does not match the message (Go's `protojson`).
    #[error("proto: {0}")]
    Message(String),
    /// The body is too large. The message is the one that grpc-go returns for an oversized gRPC message.
    #[error("grpc: received message larger than max ({found} vs. {limit})")]
    TooLarge { found: usize, limit: usize },
    /// The connection broke while the body was read.
    #[error("{0}")]
    Body(String),
    /// The request budget rejected the body, because the budget is full or the body stalled.
    #[error("{text}")]
    Refused { code: tonic::Code, text: String },
}

impl JsonError {
    /// Converts an error from reading the body.
    pub fn from_body(error: Box<dyn std::error::Error + Send + Sync>) -> JsonError {
        match error.downcast_ref::<tonic::Status>() {
            Some(status) => {
                JsonError::Refused { code: status.code(), text: status.message().to_owned() }
            }
            None => JsonError::Body(error.to_string()),
        }
    }

    pub fn code(&self) -> tonic::Code {
        match self {
            JsonError::TooLarge { .. } => tonic::Code::ResourceExhausted,
            JsonError::Refused { code, .. } => *code,
            _ => tonic::Code::InvalidArgument,
        }
    }
}
