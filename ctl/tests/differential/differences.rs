//! The intentional differences between Quorate and etcdctl, each with its reason. All other
//! output must match.

use crate::script::{Invocation, Run};

/// Normalizes a run of either side by removing the intentional differences.
pub fn apply(invocation: &Invocation, mut run: Run) -> Run {
    // etcdctl only logs this conflict. Quorate reports it as a normal error, with a hint.
    if run.stderr.contains(CONFLICT) {
        run.stderr = "Error: <conflict>".to_owned();
    }
    run.stderr = without_log_lines(&run.stderr);
    run.stderr = without_usage(&run.stderr);
    if is_help(invocation, &run) {
        run.stdout = b"<help>".to_vec();
    }
    if invocation.has("completion") && run.code == Some(0) {
        run.stdout = b"<script>".to_vec();
    }
    run.stderr = without_dump(&run.stderr);
    run.stderr = run.stderr.replace(STTY, "");
    run
}

const CONFLICT: &str =
    "conflicting environment variable is shadowed by corresponding command-line flag";

/// etcdctl runs `stty` even without a terminal. Quorate checks for one first.
const STTY: &str = "stty: 'standard input': Inappropriate ioctl for device\n";

/// Where etcdctl panics (an unknown comparison operator, any lease comparison), any result is
/// accepted.
pub fn is_crash(theirs: &Run) -> bool {
    theirs.code == Some(2) && theirs.stderr.starts_with("panic: ")
}

/// The rules for etcdutl.
pub fn apply_utl(invocation: &Invocation, run: Run) -> Run {
    let mut run = apply(invocation, run);
    // etcdutl's log lines start with a timestamp, and it repeats argument errors.
    const FRAMES: [&str; 5] = ["\t", "go.etcd.io/", "github.com/", "main.main", "runtime.main"];
    let is_log =
        |line: &str| line.contains("Z\t") || FRAMES.iter().any(|start| line.starts_with(start));
    let lines = run.stderr.lines().filter(|line| !is_log(line));
    run.stderr = lines.map(|line| format!("{line}\n")).collect();
    if let Some(at) = run.stderr.find("\nRun 'etcdutl") {
        run.stderr.truncate(at);
    }
    // The sizes differ. etcdutl writes to every database that it opens, which leaves free pages,
    // while the databases that Quorate writes have none.
    if invocation.line.starts_with("snapshot status") && invocation.line.contains("member/snap") {
        run.stdout = without_size(&String::from_utf8_lossy(&run.stdout)).into_bytes();
    }
    // Our restore records the new cluster's voters in `meta`, while etcdutl keeps the old ones, so
    // the whole-file hash differs. HashKV, which covers the keys, must still match.
    if invocation.line.starts_with("snapshot status $DIR/r") {
        run.stdout = without_hash(&String::from_utf8_lossy(&run.stdout)).into_bytes();
    }
    // For a wrong or missing digest, Quorate appends the offset and a hint to etcd's message.
    for (args, more) in [("expected sha256 [", ", digest at"), ("snapshot missing hash", ", /")] {
        if let (true, Some(at)) = (run.stderr.contains(args), run.stderr.find(more)) {
            run.stderr.truncate(at);
            run.stderr.push('\n');
        }
    }
    // For a damaged file, Quorate reports the offset and a hint.
    for named in ["invalid database", "is damaged at offset", "is no database", ": not a "] {
        if run.stderr.contains(named) {
            run.stderr = "Error: <damaged>".to_owned();
        }
    }
    run
}

/// Removes the hash from a snapshot status in the simple format.
fn without_hash(status: &str) -> String {
    match status.split_once(", ") {
        Some((_, rest)) => format!("<hash>, {rest}"),
        None => status.to_owned(),
    }
}

/// Removes the size from a snapshot status in the simple or JSON format.
fn without_size(status: &str) -> String {
    if let Some((before, after)) = status.split_once("\"totalSize\":") {
        let rest = after.trim_start_matches(|c: char| c.is_ascii_digit());
        return format!("{before}\"totalSize\":<size>{rest}");
    }
    let mut cells: Vec<&str> = status.split(", ").collect();
    if let Some(size) = cells.get_mut(3) {
        *size = "<size>";
    }
    cells.join(", ")
}

/// Drops JSON log lines (`{"level":…`). etcdctl logs every failed attempt, with memory addresses.
/// Quorate uses the same format and stream but logs only what helps an operator.
fn without_log_lines(stderr: &str) -> String {
    let lines = stderr.lines().filter(|line| !line.starts_with("{\""));
    lines.map(|line| format!("{line}\n")).collect()
}

/// Drops the usage shown below an error, because Quorate has its own help text and layout.
fn without_usage(stderr: &str) -> String {
    match stderr.find("Usage:") {
        Some(at) => stderr[..at].trim_end_matches('\n').to_owned() + "\n",
        None => stderr.to_owned(),
    }
}

/// Whether the output is a help page. Quorate has its own help text and layout.
fn is_help(invocation: &Invocation, run: &Run) -> bool {
    let text = String::from_utf8_lossy(&run.stdout);
    run.code == Some(0)
        && (invocation.has("options") || text.contains("Usage:") || text.contains("Unknown help"))
}

/// etcdctl dumps a Go struct, pointers included, when it cannot encode a response.
fn without_dump(stderr: &str) -> String {
    match (stderr.find("marshal unsupported for type"), stderr.find(" (&{")) {
        (Some(_), Some(at)) => format!("{}\n", &stderr[..at]),
        _ => stderr.to_owned(),
    }
}
