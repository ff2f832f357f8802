//! Who wants the program to end, and with which code it does.

/// Who has asked the program to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Asked {
    /// Ctrl-C in the terminal.
    Interrupt,
    /// The system, or the terminal that goes away; the number is the signal's.
    End(i32),
}

impl Asked {
    /// What the program ends with, as shells say it.
    pub fn exit_code(self) -> i32 {
        match self {
            Self::Interrupt => 128 + 2,
            Self::End(signal) => 128 + signal,
        }
    }
}
