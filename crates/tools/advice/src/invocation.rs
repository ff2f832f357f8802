//! How a tool was started: through a link, or as a command of `quorate`.

use std::ffi::OsString;

use crate::program::QUORATE;

/// What each tool's entry function takes.
#[derive(Clone, Debug)]
pub struct Invocation {
    /// The words before `arguments` in usage and help, such as `etcdctl` or `quorate ctl`.
    pub name: &'static str,
    pub arguments: Vec<OsString>,
}

impl Invocation {
    /// Whether the tool runs as a command of `quorate`, and not under an alias.
    pub fn is_quorate(&self) -> bool {
        self.name.split(' ').next() == Some(QUORATE)
    }

    /// The name and the arguments, as a parser takes them.
    pub fn command_line(&self) -> Vec<OsString> {
        [&[self.name.into()], self.arguments.as_slice()].concat()
    }
}
