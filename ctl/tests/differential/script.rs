//! Parses and runs the scripts: one invocation per line, `#` for comments.
//!
//! A line is `[&] [~ | @MS] [NAME=VALUE …] WORDS [<<< INPUT]`:
//!
//! - `&`: the line changes nothing and runs concurrently with adjacent `&` lines.
//! - `~`: interrupt once output has started and then gone quiet.
//! - `@3000`: interrupt after 3000 ms, for commands that print nothing. Allow for a stalled process.
//! - `WORDS` may be double-quoted, with `\n` for a newline.
//! - `INPUT` is stdin, with `\n` and `\r` escapes.
//!
//! Variables: `$CA`, `$CERT` and `$KEY` (client TLS files), `$EP` (endpoint), `$PEER` (peer URL),
//! `$DIR` (temporary directory), `$1` (first lease granted), `$ID` (last learner added).

use crate::side::Server;
use std::io::{Read, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Timeout of one invocation.
const LIMIT: Duration = Duration::from_secs(8);

/// One line of a script.
#[derive(Clone)]
pub struct Invocation {
    /// As written.
    pub line: String,
    /// May run concurrently with adjacent lines that also have this set.
    pub is_concurrent: bool,
    /// Uses the v2 API, which has different endpoint flags.
    is_v2: bool,
    interrupt: Option<Interrupt>,
    environment: Vec<(String, String)>,
    words: Vec<String>,
    input: String,
}

/// When to interrupt a long-running command.
#[derive(Clone, Copy)]
enum Interrupt {
    /// Once output has started and then gone quiet.
    Quiet,
    /// After this time.
    After(Duration),
}

/// Output counts as complete after this much silence. A busy host can stall a process for a second.
const QUIET: Duration = Duration::from_secs(2);

/// A program's output and exit code.
#[derive(Clone, PartialEq, Eq)]
pub struct Run {
    pub stdout: Vec<u8>,
    pub stderr: String,
    pub code: Option<i32>,
}

impl Run {
    /// Applies the replacements in order, so pass the longest first.
    pub fn replace(self, texts: &[(&str, &str)]) -> Run {
        let apply = |bytes: &[u8]| {
            texts.iter().fold(bytes.to_vec(), |bytes, (from, to)| replace(&bytes, from, to))
        };
        let (stdout, stderr) = (apply(&self.stdout), apply(self.stderr.as_bytes()));
        let stderr = String::from_utf8_lossy(&stderr).into_owned();
        Run { stdout, stderr, code: self.code }
    }

    /// Whether the run hit its own timeout or the suite's.
    pub fn timed_out(&self) -> bool {
        self.code.is_none() || self.stderr.contains("context deadline exceeded")
    }

    /// For the report of a failed test.
    pub fn show(&self) -> String {
        let stdout: String = self.stdout.utf8_chunks().fold(String::new(), |mut out, chunk| {
            out.push_str(chunk.valid());
            chunk.invalid().iter().for_each(|byte| out.push_str(&format!("<{byte:02x}>")));
            out
        });
        format!("{stdout}[stderr] {}\n[code {:?}]\n", self.stderr, self.code)
    }
}

fn replace(bytes: &[u8], from: &str, to: &str) -> Vec<u8> {
    let mut out = Vec::with_capacity(bytes.len());
    let mut rest = bytes;
    while let Some(first) = rest.first() {
        if let Some(tail) = rest.strip_prefix(from.as_bytes()) {
            out.extend_from_slice(to.as_bytes());
            rest = tail;
        } else {
            out.push(*first);
            rest = &rest[1..];
        }
    }
    out
}

pub fn parse(script: &str) -> Vec<Invocation> {
    let lines = script.lines().map(str::trim);
    lines.filter(|line| !line.is_empty() && !line.starts_with('#')).map(parse_line).collect()
}

fn parse_line(line: &str) -> Invocation {
    let (command, input) = line.split_once("<<<").unwrap_or((line, ""));
    let mut words = split(command);
    let mut invocation = Invocation {
        line: line.to_owned(),
        is_concurrent: false,
        is_v2: false,
        interrupt: None,
        environment: Vec::new(),
        words: Vec::new(),
        input: input.trim_start().replace("\\n", "\n").replace("\\r", "\r"),
    };
    while let Some(word) = words.first() {
        if word == "&" {
            invocation.is_concurrent = true;
        } else if word == "~" {
            invocation.interrupt = Some(Interrupt::Quiet);
        } else if let Some(millis) = word.strip_prefix('@') {
            let after = Duration::from_millis(millis.parse().unwrap());
            invocation.interrupt = Some(Interrupt::After(after));
        } else if let Some((name, value)) = word.split_once('=')
            && name.chars().all(|c| c.is_ascii_uppercase() || c == '_')
        {
            invocation.environment.push((name.to_owned(), value.to_owned()));
        } else {
            break;
        }
        words.remove(0);
    }
    invocation.words = words;
    invocation
}

fn split(text: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quoted = false;
    for c in text.chars() {
        match c {
            '"' => {
                quoted = !quoted;
                word.get_or_insert_default();
            }
            ' ' if !quoted => words.extend(word.take()),
            c => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    words.into_iter().map(|word| word.replace("\\n", "\n")).collect()
}

impl Invocation {
    /// Runs the line, and records in `created` any lease or learner that it creates.
    pub fn run(
        &self,
        program: &Path,
        server: &Server,
        dir: &Path,
        created: &mut Vec<String>,
    ) -> Run {
        let fill = |word: &str| {
            let learner = created.iter().rev().find_map(|id| id.strip_prefix("learner "));
            let mut word = word
                .replace("$EP", &server.endpoint)
                .replace("$PEER", &server.peer_url)
                .replace("$DIR", &dir.display().to_string())
                .replace("$ID", learner.unwrap_or("0"));
            if let Some(security) = &server.security {
                let files = [("$CA", "--cacert"), ("$CERT", "--cert"), ("$KEY", "--key")];
                word = files
                    .iter()
                    .fold(word, |word, (name, flag)| word.replace(name, security.file(flag)));
            }
            let leases = created.iter().filter_map(|id| id.strip_prefix("lease "));
            for (number, id) in leases.enumerate() {
                word = word.replace(&format!("${}", number + 1), id);
            }
            word
        };
        let mut command = interruptible(program);
        // Pass the server's endpoint, unless the line names one itself.
        match (self.names_endpoint(), self.is_v2) {
            (true, _) => {}
            (false, true) => drop(command.args(["--endpoints", &server.url()])),
            (false, false) => drop(command.args(["--endpoints", &server.endpoint])),
        }
        let has_own_flags = self.words.iter().any(|word| word.starts_with("--cacert"));
        let security = server.security.as_ref().filter(|_| !has_own_flags && !self.is_v2);
        command.args(security.iter().flat_map(|security| &security.client_flags));
        command.args(self.words.iter().map(|word| fill(word)));
        command.envs(self.environment.iter().map(|(name, value)| (name, fill(value))));
        let run = execute(command, &fill(&self.input), self.interrupt);
        note(&run.stdout, created);
        run
    }

    /// Runs the line with an offline tool. `$DIR` expands to `dir`.
    pub fn run_on_files(&self, program: &Path, dir: &Path) -> Run {
        let mut command = interruptible(program);
        let dir = dir.display().to_string();
        command.args(self.words.iter().map(|word| word.replace("$DIR", &dir)));
        execute(command, &self.input, self.interrupt)
    }

    /// Switches the line to the v2 API.
    pub fn in_v2(mut self) -> Invocation {
        // A line's own variables come later, and win.
        self.environment.insert(0, ("ETCDCTL_API".to_owned(), "2".to_owned()));
        self.is_v2 = true;
        self
    }

    /// Adds global flags.
    pub fn prepend(&mut self, flags: &[&str]) {
        self.words.splice(..0, flags.iter().map(|flag| (*flag).into()));
    }

    fn names_endpoint(&self) -> bool {
        let is_flag = |word: &str| {
            let is_older = ["--endpoint", "--peers", "-C"].contains(&word);
            word.starts_with("--endpoints") || (self.is_v2 && is_older)
        };
        let is_variable = |name: &str| name.contains("ENDPOINT") || name.contains("PEERS");
        self.words.iter().any(|word| is_flag(word))
            || self.environment.iter().any(|(name, _)| is_variable(name))
    }

    /// Whether the line has this word.
    pub fn has(&self, word: &str) -> bool {
        self.words.iter().any(|own| own == word)
    }
}

/// A shell's background jobs ignore SIGINT, and their children inherit that. `env` resets it.
fn interruptible(program: &Path) -> Command {
    let mut command = Command::new("env");
    command.arg("--default-signal=INT").arg(program);
    command.env_clear().env("PATH", std::env::var_os("PATH").unwrap());
    command
}

fn execute(mut command: Command, input: &str, interrupt: Option<Interrupt>) -> Run {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    let _ = stdin.write_all(input.as_bytes());
    // An interactive program must not see the end of its input before it is interrupted.
    let held_open = interrupt.is_some().then_some(stdin);
    let stdout = Collector::start(child.stdout.take().unwrap());
    let stderr = Collector::start(child.stderr.take().unwrap());
    let start = Instant::now();
    let mut interrupted = false;
    let code = loop {
        if let Some(status) = child.try_wait().unwrap() {
            break status.code();
        }
        let is_due = match interrupt {
            Some(Interrupt::Quiet) => stdout.is_quiet(),
            Some(Interrupt::After(after)) => start.elapsed() >= after,
            None => false,
        };
        if is_due && !interrupted {
            interrupted = true;
            let pid = child.id().to_string();
            let _ = Command::new("kill").args(["-INT", &pid]).stderr(Stdio::null()).status();
        }
        // Kill a hung command so that it shows up as a difference.
        if start.elapsed() >= LIMIT {
            let _ = child.kill();
        }
        std::thread::sleep(Duration::from_millis(5));
    };
    drop(held_open);
    let stderr = String::from_utf8_lossy(&stderr.finish()).into_owned();
    Run { stdout: stdout.finish(), stderr, code }
}

/// Drains a pipe on a separate thread.
struct Collector {
    seen: Arc<Mutex<(Vec<u8>, Instant)>>,
    reader: JoinHandle<()>,
}

impl Collector {
    fn start(mut pipe: impl Read + Send + 'static) -> Collector {
        let seen = Arc::new(Mutex::new((Vec::new(), Instant::now())));
        let shared = seen.clone();
        let reader = std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(count @ 1..) = pipe.read(&mut buffer) {
                let mut seen = shared.lock().unwrap();
                seen.0.extend_from_slice(&buffer[..count]);
                seen.1 = Instant::now();
            }
        });
        Collector { seen, reader }
    }

    fn is_quiet(&self) -> bool {
        let seen = self.seen.lock().unwrap();
        !seen.0.is_empty() && seen.1.elapsed() >= QUIET
    }

    fn finish(self) -> Vec<u8> {
        let _ = self.reader.join();
        std::mem::take(&mut self.seen.lock().unwrap().0)
    }
}

/// Remembers ids that later lines refer to.
fn note(stdout: &[u8], created: &mut Vec<String>) {
    let text = String::from_utf8_lossy(stdout);
    let words: Vec<&str> = text.split_whitespace().collect();
    match words.as_slice() {
        ["lease", id, "granted", "with", ..] if !text.contains("remaining") => {
            created.push(format!("lease {id}"));
        }
        ["Member", id, "added", ..] => created.push(format!("learner {id}")),
        _ => {}
    }
}
