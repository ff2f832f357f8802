//! The plugin's error: what failed and why, and what to do about it.

pub type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Clone, Debug, thiserror::Error)]
#[error("{text}")]
pub struct Error {
    pub text: String,
    pub hint: Option<String>,
    /// Whether Kubernetes denied the request.
    pub is_forbidden: bool,
}

impl Error {
    pub fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), hint: None, is_forbidden: false }
    }

    pub fn hint(self, hint: impl Into<String>) -> Self {
        Self { hint: Some(hint.into()), ..self }
    }

    /// Puts what failed before the cause.
    pub fn context(self, failed: impl std::fmt::Display) -> Self {
        Self { text: format!("{failed}: {}", self.text), ..self }
    }
}
