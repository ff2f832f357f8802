//! Looks for the programs that the C dependencies need. Their build scripts would fail only minutes into the build.

use std::process::Command;

/// The modules that OpenSSL's build uses, and that a minimal Perl lacks.
const PERL_MODULES: &str =
    "use File::Compare; use File::Copy; use FindBin; use IPC::Cmd; use Time::Piece;";

const HINT: &str = "\
hint: on Debian or Ubuntu: sudo apt-get install build-essential perl
hint: on Fedora or RHEL:   sudo dnf install gcc make perl-core";

/// The error to print if a tool is missing.
pub fn missing() -> Option<String> {
    let compiler = std::env::var("CC").ok().filter(|command| !command.trim().is_empty());
    let compiler = compiler.as_deref().unwrap_or("cc");
    let mut names = Vec::new();
    // `CC` can have a wrapper or arguments.
    if !succeeds(compiler.split_whitespace().chain(["--version"])) {
        names.push(format!("a C compiler ({compiler})"));
    }
    if !succeeds(["make", "--version"]) {
        names.push("make".to_owned());
    }
    if !succeeds(["perl", "-e", PERL_MODULES]) {
        names.push("perl with its standard modules".to_owned());
    }
    let names = names.join(", ");
    (!names.is_empty()).then(|| format!("error: cannot build Quorate without {names}\n{HINT}"))
}

fn succeeds<'a>(command_line: impl IntoIterator<Item = &'a str>) -> bool {
    let mut words = command_line.into_iter();
    let Some(program) = words.next() else { return false };
    Command::new(program).args(words).output().is_ok_and(|output| output.status.success())
}
