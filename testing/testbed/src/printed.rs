//! The exit code and the output of a command, for assertions.

use std::io::Write;
use std::process::{Command, Output, Stdio};

#[derive(Debug, PartialEq, Eq)]
pub struct Printed {
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
}

impl From<Output> for Printed {
    fn from(output: Output) -> Self {
        let text = |bytes| String::from_utf8(bytes).expect("the output is UTF-8");
        Self {
            code: output.status.code(),
            stdout: text(output.stdout),
            stderr: text(output.stderr),
        }
    }
}

impl Printed {
    /// Runs the command to its end.
    pub fn of(command: &mut Command) -> Self {
        command.output().expect("the program starts").into()
    }

    /// Like [`Printed::of`], with this standard input.
    pub fn with_input(command: &mut Command, input: &[u8]) -> Self {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("the program starts");
        // A command that rejects its arguments exits without reading.
        child.stdin.take().expect("a pipe").write_all(input).ok();
        child.wait_with_output().expect("the program exits").into()
    }

    /// The standard output of a command that must succeed.
    #[track_caller]
    pub fn ok(self) -> String {
        assert_eq!(self.code, Some(0), "{self:#?}");
        self.stdout
    }

    /// Asserts this exit code, and a part of standard error.
    #[track_caller]
    pub fn assert_exit(&self, code: i32, part: &str) {
        assert!(
            self.code == Some(code) && self.stderr.contains(part),
            "expected {code} and {part:?}: {self:#?}"
        );
    }

    /// Like [`Printed::assert_exit`], for any exit code but 0.
    #[track_caller]
    pub fn assert_fails(&self, part: &str) {
        assert!(self.code != Some(0) && self.stderr.contains(part), "expected {part:?}: {self:#?}");
    }

    /// Standard output, and then standard error.
    pub fn text(&self) -> String {
        format!("{}{}", self.stdout, self.stderr)
    }
}
