//! Runs h2spec, the HTTP/2 and HPACK conformance suite, against the client port.

use super::fixture::SingleNode;
use testbed::{Client, programs};

/// Tests that fail by design.
const KNOWN: [&str; 3] = [
    // The port also serves HTTP/1.1, so an invalid preface gets an HTTP/1.1 response.
    "Sends invalid connection preface",
    // HEADERS on a closed stream reset only that stream, not the whole connection.
    "closed: Sends a HEADERS frame",
    "Sends stream identifier that is numerically smaller than previous",
];

/// All but three of h2spec's 145 tests pass.
#[test]
fn http2_passes_h2spec() {
    let dir = tempfile::tempdir().unwrap();
    // h2spec allows two seconds for exceeding the limit, which is too short for the default of 100,000 on a busy host.
    let member =
        SingleNode::plain(programs::server(), dir.path(), "m1", &["--max-concurrent-streams=100"]);
    let mut command = Client::H2spec.command();
    command.arg(format!("--port={}", member.client)).arg("--path=/version");
    let output = command.output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && printed.contains("145 tests, "), "{printed}");
    let (_, failures) = printed.split_once("Failures:").unwrap_or_default();
    let failed =
        failures.lines().filter_map(|line| line.trim().strip_prefix("× ")?.split_once(": "));
    let failed: Vec<&str> = failed.map(|(_, name)| name).collect();
    assert_eq!(failed, KNOWN, "{failures}");
}
