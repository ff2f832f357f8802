//! Errors of the v2 API: etcd's numeric code and message, and the cause.

use bytes::Bytes;

/// The etcd v2 error codes that a server can return.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "each is described in `message`")]
pub enum Code {
    KeyNotFound = 100,
    CompareFailed = 101,
    NotAFile = 102,
    NotADirectory = 104,
    KeyExists = 105,
    RootIsReadOnly = 107,
    DirectoryNotEmpty = 108,
    Unauthorized = 110,
    PrevValueRequired = 201,
    TtlIsNoNumber = 202,
    IndexIsNoNumber = 203,
    InvalidField = 209,
    InvalidForm = 210,
    RefreshWithValue = 211,
    RefreshWithoutTtl = 212,
    RaftInternal = 300,
    EventIndexCleared = 401,
}

impl Code {
    /// etcd's message for this code.
    pub fn message(self) -> &'static str {
        match self {
            Code::KeyNotFound => "Key not found",
            Code::CompareFailed => "Compare failed",
            Code::NotAFile => "Not a file",
            Code::NotADirectory => "Not a directory",
            Code::KeyExists => "Key already exists",
            Code::RootIsReadOnly => "Root is read only",
            Code::DirectoryNotEmpty => "Directory not empty",
            Code::Unauthorized => "The request requires user authentication",
            Code::PrevValueRequired => "PrevValue is Required in POST form",
            Code::TtlIsNoNumber => "The given TTL in POST form is not a number",
            Code::IndexIsNoNumber => "The given index in POST form is not a number",
            Code::InvalidField => "Invalid field",
            Code::InvalidForm => "Invalid POST form",
            Code::RefreshWithValue => "Value provided on refresh",
            Code::RefreshWithoutTtl => "A TTL must be provided on refresh",
            Code::RaftInternal => "Raft Internal Error",
            Code::EventIndexCleared => "The event in requested index is outdated and cleared",
        }
    }
}

/// An error response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} ({}) [{index}]", code.message(), String::from_utf8_lossy(cause))]
pub struct V2Error {
    pub code: Code,
    /// The key, or what was wrong with the request.
    pub cause: Bytes,
    /// The store's index; 0 if the request never reached the store.
    pub index: u64,
}

impl V2Error {
    /// An error in the request itself, independent of the store's contents.
    pub fn of_request(code: Code, cause: impl Into<Bytes>) -> V2Error {
        V2Error { code, cause: cause.into(), index: 0 }
    }
}
