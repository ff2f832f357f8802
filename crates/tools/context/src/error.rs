//! How a command fails: with one line, a hint and an exit code.

use std::fmt;

use quorate_advice::{Diagnostic, Hint};

pub type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    pub code: u8,
    /// What failed, and why. Empty if the command has already printed it.
    pub message: String,
    pub hint: Option<Hint>,
}

impl Error {
    pub fn new(code: u8, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), hint: None }
    }

    /// With the exit code 1.
    pub fn failed(message: impl Into<String>) -> Self {
        Self::new(1, message)
    }

    /// Only an exit code, for a verdict or a failure that has been printed.
    pub fn silent(code: u8) -> Self {
        Self::new(code, "")
    }

    pub fn hint(self, hint: impl Into<Hint>) -> Self {
        Self { hint: Some(hint.into()), ..self }
    }

    pub fn with_code(self, code: u8) -> Self {
        Self { code, ..self }
    }

    /// Puts what failed before the cause.
    pub fn context(self, failed: impl fmt::Display) -> Self {
        Self { message: format!("{failed}: {}", self.message), ..self }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.message)
    }
}

impl std::error::Error for Error {}

impl<E: Diagnostic> From<E> for Error {
    fn from(error: E) -> Self {
        Self { code: error.exit_code(), message: error.to_string(), hint: error.hint() }
    }
}
