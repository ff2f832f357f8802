//! Shutdown signals and their exit codes.

/// A request for the program to exit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShutdownSignal {
    Interrupt,
    /// A termination or hang-up signal, by number.
    End(i32),
}

impl ShutdownSignal {
    /// The exit code by shell convention: 128 plus the signal number.
    pub fn exit_code(self) -> i32 {
        match self {
            Self::Interrupt => 128 + 2,
            Self::End(signal) => 128 + signal,
        }
    }
}
