//! Messy real-world input must either behave like clean input or fail with a clear cause. The
//! differential suite covers the cases that etcdctl handles the same way.

use super::{ctl, ctl_ok, start};
use std::io::Write as _;
use std::process::{Command, Output, Stdio};
use testbed::programs;

/// A run with variables and standard input.
fn run(args: &[&str], variables: &[(&str, &str)], input: &[u8]) -> Output {
    let mut child = Command::new(programs::quorate())
        .arg("ctl")
        .args(args)
        .envs(variables.iter().copied())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // A command that rejects its arguments exits without reading stdin.
    let _ = child.stdin.take().unwrap().write_all(input);
    child.wait_with_output().unwrap()
}

fn output_of(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr[..]].concat()).into_owned()
}

/// Endpoints may have Windows line endings, quotes, spaces or embedded credentials.
#[test]
fn messy_endpoints_are_accepted() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = start(dir.path(), 1);
    let url = cluster.client_urls()[0].clone();
    ctl_ok(&["--endpoints", &url, "put", "a", "1"]);
    let address = url.trim_start_matches("http://");
    for text in [
        format!("{address}\r"),
        format!("\"{address}\""),
        format!("'{url}'\r\n"),
        format!("{address}, {url}"),
        format!("HTTP://me:secret@{address}/"),
    ] {
        let output = run(&["get", "a"], &[("ETCDCTL_ENDPOINTS", &text)], b"");
        assert_eq!(output_of(&output), "a\n1\n", "{text:?}");
    }
    let format =
        run(&["--endpoints", &url, "get", "a"], &[("ETCDCTL_WRITE_OUT", "'simple'\r")], b"");
    assert_eq!(output_of(&format), "a\n1\n");
}

/// A byte order mark, UTF-16 and CRLF are accepted. Malformed text is rejected and changes nothing.
#[test]
fn txn_input_encodings() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = start(dir.path(), 1);
    let url = cluster.client_urls()[0].clone();
    let text = "mod(\"größe\") = \"0\"\n\nput größe \"ä b\"\n\nget größe\n\n";
    let marked = format!("\u{feff}{text}");
    let utf16: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let latin1: Vec<u8> = text.chars().map(|c| u8::try_from(u32::from(c)).unwrap()).collect();
    let units = marked.encode_utf16().map(|unit| if unit == 0xe4 { 0xd800 } else { unit });
    let lone_surrogate: Vec<u8> = units.flat_map(u16::to_le_bytes).collect();
    let marked_latin1 = [&b"\xef\xbb\xbf"[..], &latin1[..]].concat();
    for (bytes, cause) in
        [(lone_surrogate, "malformed"), (marked_latin1, "malformed"), (latin1, "not UTF-8")]
    {
        let output = run(&["--endpoints", &url, "txn"], &[], &bytes);
        assert_eq!(output.status.code(), Some(3));
        assert!(output_of(&output).contains(cause), "{}", output_of(&output));
    }
    assert_eq!(ctl_ok(&["--endpoints", &url, "get", "", "--prefix"]), "");
    for bytes in [marked.clone().into_bytes(), marked.replace('\n', "\r\n").into_bytes(), utf16] {
        let output = run(&["--endpoints", &url, "txn"], &[], &bytes);
        assert!(output_of(&output).starts_with("SUCCESS"), "{}", output_of(&output));
        assert_eq!(ctl_ok(&["--endpoints", &url, "get", "größe"]), "größe\nä b\n");
        ctl_ok(&["--endpoints", &url, "del", "größe"]);
    }
    let cut = run(&["--endpoints", &url, "txn"], &[], b"\n\nput a 1\n");
    assert!(output_of(&cut).contains("ends with an empty line"), "{}", output_of(&cut));
}

/// An empty pipe stores nothing, and neither does a value that the shell has split.
#[test]
fn unintended_values_are_caught() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = start(dir.path(), 1);
    let url = cluster.client_urls()[0].clone();
    ctl_ok(&["--endpoints", &url, "put", "cfg", "kept"]);
    let empty = run(&["--endpoints", &url, "put", "cfg"], &[], b"");
    assert_eq!(empty.status.code(), Some(128));
    assert!(output_of(&empty).contains("nothing was stored"), "{}", output_of(&empty));
    assert_eq!(ctl_ok(&["--endpoints", &url, "get", "cfg", "--print-value-only"]), "kept\n");
    let apart = ctl(&["--endpoints", &url, "put", "cfg", "{a:", "1}"]);
    let in_txn = run(&["--endpoints", &url, "txn"], &[], b"\nput cfg two words\n\n\n");
    for split in [apart, in_txn] {
        assert!(!split.status.success());
        assert!(output_of(&split).contains("put takes one value"), "{}", output_of(&split));
    }
    let unclosed = run(&["--endpoints", &url, "txn"], &[], b"\nput cfg \"two words\n\n\n");
    assert_eq!(unclosed.status.code(), Some(3));
    assert!(output_of(&unclosed).contains("unclosed quote"), "{}", output_of(&unclosed));
    assert_eq!(ctl_ok(&["--endpoints", &url, "get", "cfg", "--print-value-only"]), "kept\n");
    let unknown = run(&["--endpoints", &url, "txn"], &[], b"mod(\"a\") ~ \"1\"\n\n\n\n");
    assert_eq!(unknown.status.code(), Some(2));
}

#[test]
fn as_etcdctl_put_stores_the_first_value_and_reports_the_rest() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = start(&dir.path().join("cluster"), 1);
    let url = cluster.client_urls()[0].clone();
    let link = dir.path().join("etcdctl");
    std::os::unix::fs::symlink(programs::quorate(), &link).unwrap();
    let txn = dir.path().join("txn");
    std::fs::write(&txn, "\nput b one two\n\n\n").unwrap();
    for (key, line) in [("a", "put a one two"), ("b", "txn")] {
        let mut etcdctl = Command::new(&link);
        etcdctl.args(["--endpoints", &url]).args(line.split(' '));
        let put = etcdctl.stdin(std::fs::File::open(&txn).unwrap()).output().unwrap();
        assert!(put.status.success(), "{}", output_of(&put));
        assert!(output_of(&put).contains("not-stored\":\"two"), "{}", output_of(&put));
        assert_eq!(ctl_ok(&["--endpoints", &url, "get", key, "--print-value-only"]), "one\n");
    }
}

/// A piped password may or may not end with a newline, and an empty pipe cannot lock a user out.
#[test]
fn piped_passwords() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = start(dir.path(), 1);
    let url = cluster.client_urls()[0].clone();
    let with = |args: &[&'static str], input: &[u8]| {
        run(&[&["--endpoints", &url][..], args].concat(), &[], input)
    };
    assert!(with(&["user", "add", "root", "--interactive=false"], b"first").status.success());
    ctl_ok(&["--endpoints", &url, "user", "grant-role", "root", "root"]);
    // As with etcdctl, for a user who has a certificate.
    assert!(with(&["user", "add", "app", "--interactive=false"], b"\n").status.success());
    let passwd = ["user", "passwd", "root", "--interactive=false"];
    assert!(with(&passwd, "s\u{fc}cret\r\n".as_bytes()).status.success());
    for (input, cause) in
        [(&b""[..], "empty password"), (b"\n", "empty password"), (b"\xfc\n", "not UTF-8")]
    {
        let refused = with(&passwd, input);
        assert!(
            !refused.status.success() && output_of(&refused).contains(cause),
            "{}",
            output_of(&refused)
        );
    }
    ctl_ok(&["--endpoints", &url, "auth", "enable"]);
    let list = with(&["--user", "root", "user", "list"], "s\u{fc}cret".as_bytes());
    assert!(output_of(&list).ends_with("root\n"), "{}", output_of(&list));
}

/// As in etcdctl, leadership is transferred and only printing the result fails.
#[test]
fn unsupported_output_format_fails_like_etcdctl() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = start(dir.path(), 3);
    let endpoints = cluster.client_urls().join(",");
    let statuses = super::json(&["--endpoints", &endpoints, "endpoint", "status"]);
    let status = |item: &serde_json::Value| {
        let status = &item["Status"];
        (status["header"]["member_id"].as_u64().unwrap(), status["leader"].as_u64().unwrap())
    };
    let follower =
        statuses.as_array().unwrap().iter().map(status).find(|(own, leader)| own != leader);
    let follower = format!("{:x}", follower.unwrap().0);
    let moved = ctl(&["--endpoints", &endpoints, "move-leader", &follower, "-w", "fields"]);
    assert_eq!(moved.status.code(), Some(4), "{}", output_of(&moved));
    assert!(
        output_of(&moved).contains("fields not supported as output format"),
        "{}",
        output_of(&moved)
    );
}

#[test]
fn doctor_reads_a_piped_password() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = start(dir.path(), 1);
    let url = cluster.client_urls()[0].clone();
    for line in ["user add root:secret", "user grant-role root root", "auth enable"] {
        ctl_ok(&[vec!["--endpoints", &url], line.split(' ').collect()].concat());
    }
    let mut child = Command::new(programs::quorate())
        .args(["doctor", "--endpoints", &url, "--user", "root"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    child.stdin.take().unwrap().write_all(b"secret\n").unwrap();
    let report = output_of(&child.wait_with_output().unwrap());
    assert!(report.contains("1 of 1"), "{report}");
}
