//! The end of `--ssh` that runs on the other hosts.

use std::io::{Read, Write};
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use testbed::programs;

use crate::run::{ENVIRONMENT, run};

/// Keeps standard input open until the reply has arrived, as the caller must.
fn reply_to(request: &Value) -> Value {
    let mut command = Command::new(programs::named("quorate"));
    command
        .arg("host-operation")
        .env_clear()
        .envs(ENVIRONMENT)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let mut child = command.spawn().expect("the program starts");
    let mut stdin = child.stdin.take().expect("a pipe");
    writeln!(stdin, "{request}").expect("the request is sent");
    let mut printed = String::new();
    child.stdout.take().expect("a pipe").read_to_string(&mut printed).expect("text");
    assert!(child.wait().expect("it exits").success(), "{printed}");
    let reply = printed.lines().find_map(|line| line.strip_prefix("quorate-reply "));
    serde_json::from_str(reply.expect("a reply")).expect("JSON")
}

#[test]
fn the_probe_names_the_release_and_the_protocol() {
    let printed = run("quorate host-operation --protocol");
    let expected = format!("quorate {} protocol ", env!("CARGO_PKG_VERSION"));
    assert!(printed.ok().starts_with(&expected));
}

#[test]
fn an_operation_returns_its_value() {
    let command = json!({"arguments": ["--version"], "variables": {}, "files": {}});
    let reply = reply_to(&json!({"kind": "recovery", "operation": {"Run": command}}));
    assert_eq!(reply["done"]["value"]["exit_code"], 0, "{reply}");
    assert_eq!(reply["done"]["output_bytes"], 0, "{reply}");
}

#[test]
fn an_unknown_operation_fails_in_the_reply() {
    for kind in ["control", "recovery", "doctor"] {
        let reply = reply_to(&json!({"kind": kind, "operation": "NoSuchOperation"}));
        let what = reply["failed"]["what"].as_str().unwrap_or_default();
        assert!(what.starts_with("invalid request"), "{reply}");
        assert_eq!(reply["failed"]["exit_code"], 7, "{reply}");
    }
}
