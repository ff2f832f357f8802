//! Messy real-world input must either behave like clean input or fail with a clear cause. The
//! differential suite covers the cases that etcdctl handles the same way.

use crate::lab::{Lab, command, ctl, json};
use std::process::Command;
use testbed::{Printed, programs};

/// Runs a command of `ctl` with this standard input.
fn feed(lab: &Lab, args: &[&str], input: &[u8]) -> Printed {
    Printed::with_input(command(&["ctl", &lab.endpoint()]).args(args), input)
}

/// Endpoints may have Windows line endings, quotes, spaces or embedded credentials.
#[test]
fn messy_endpoints_are_accepted() {
    let lab = Lab::quorate(1);
    lab.ok(&["put", "a", "1"]);
    let url = &lab.url;
    let address = url.trim_start_matches("http://");
    for text in [
        format!("{address}\r"),
        format!("\"{address}\""),
        format!("'{url}'\r\n"),
        format!("{address}, {url}"),
        format!("HTTP://me:secret@{address}/"),
    ] {
        let output = Printed::of(command(&["ctl", "get", "a"]).env("ETCDCTL_ENDPOINTS", &text));
        assert_eq!(output.text(), "a\n1\n", "{text:?}");
    }
    let mut get = command(&["ctl", "--endpoints", url, "get", "a"]);
    assert_eq!(Printed::of(get.env("ETCDCTL_WRITE_OUT", "'simple'\r")).text(), "a\n1\n");
}

/// A byte order mark, UTF-16 and CRLF are accepted. Malformed text is rejected and changes nothing.
#[test]
fn txn_input_encodings() {
    let lab = Lab::quorate(1);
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
        feed(&lab, &["txn"], &bytes).assert_exit(3, cause);
    }
    assert_eq!(lab.ok(&["get", "", "--prefix"]), "");
    for bytes in [marked.clone().into_bytes(), marked.replace('\n', "\r\n").into_bytes(), utf16] {
        let output = feed(&lab, &["txn"], &bytes);
        assert!(output.stdout.starts_with("SUCCESS"), "{output:?}");
        assert_eq!(lab.ok(&["get", "größe"]), "größe\nä b\n");
        lab.ok(&["del", "größe"]);
    }
    feed(&lab, &["txn"], b"\n\nput a 1\n").assert_fails("ends with an empty line");
}

/// An empty pipe stores nothing, and neither does a value that the shell has split.
#[test]
fn unintended_values_are_caught() {
    let lab = Lab::quorate(1);
    lab.ok(&["put", "cfg", "kept"]);
    feed(&lab, &["put", "cfg"], b"").assert_exit(128, "nothing was stored");
    assert_eq!(lab.ok(&["get", "cfg", "--print-value-only"]), "kept\n");
    lab.ctl(&["put", "cfg", "{a:", "1}"]).assert_fails("put takes one value");
    feed(&lab, &["txn"], b"\nput cfg two words\n\n\n").assert_fails("put takes one value");
    feed(&lab, &["txn"], b"\nput cfg \"two words\n\n\n").assert_exit(3, "unclosed quote");
    assert_eq!(lab.ok(&["get", "cfg", "--print-value-only"]), "kept\n");
    let unknown = feed(&lab, &["txn"], b"mod(\"a\") ~ \"1\"\n\n\n\n");
    assert_eq!(unknown.code, Some(2));
}

#[test]
fn as_etcdctl_put_stores_the_first_value_and_reports_the_rest() {
    let lab = Lab::quorate(1);
    for (key, line) in [("a", "put a one two"), ("b", "txn")] {
        let mut etcdctl = Command::new(programs::standing_in_for("etcdctl"));
        etcdctl.args(["--endpoints", &lab.url]).args(line.split(' '));
        let put = Printed::with_input(&mut etcdctl, b"\nput b one two\n\n\n");
        put.assert_exit(0, "not-stored\":\"two");
        assert_eq!(lab.ok(&["get", key, "--print-value-only"]), "one\n");
    }
}

/// A piped password may or may not end with a newline, and an empty pipe cannot lock a user out.
#[test]
fn piped_passwords() {
    let lab = Lab::quorate(1);
    feed(&lab, &["user", "add", "root", "--interactive=false"], b"first").ok();
    lab.ok(&["user", "grant-role", "root", "root"]);
    // As with etcdctl, for a user who has a certificate.
    feed(&lab, &["user", "add", "app", "--interactive=false"], b"\n").ok();
    let passwd = ["user", "passwd", "root", "--interactive=false"];
    feed(&lab, &passwd, "s\u{fc}cret\r\n".as_bytes()).ok();
    for (input, cause) in
        [(&b""[..], "empty password"), (b"\n", "empty password"), (b"\xfc\n", "not UTF-8")]
    {
        feed(&lab, &passwd, input).assert_fails(cause);
    }
    lab.ok(&["auth", "enable"]);
    let list = feed(&lab, &["--user", "root", "user", "list"], "s\u{fc}cret".as_bytes());
    assert!(list.text().ends_with("root\n"), "{list:?}");
}

/// As in etcdctl, leadership is transferred and only printing the result fails.
#[test]
fn unsupported_output_format_fails_like_etcdctl() {
    let lab = Lab::quorate(3);
    let endpoints = lab.cluster.client_urls().join(",");
    let statuses = json(&["--endpoints", &endpoints, "endpoint", "status"]);
    let status = |item: &serde_json::Value| {
        let status = &item["Status"];
        (status["header"]["member_id"].as_u64().unwrap(), status["leader"].as_u64().unwrap())
    };
    let follower =
        statuses.as_array().unwrap().iter().map(status).find(|(own, leader)| own != leader);
    let follower = format!("{:x}", follower.unwrap().0);
    let moved = ctl(&["--endpoints", &endpoints, "move-leader", &follower, "-w", "fields"]);
    moved.assert_exit(4, "fields not supported as output format");
}

#[test]
fn doctor_reads_a_piped_password() {
    let lab = Lab::quorate(1);
    lab.run_all(&["user add root:secret", "user grant-role root root", "auth enable"]);
    let mut doctor = command(&["doctor", "--endpoints", &lab.url, "--user", "root"]);
    let report = Printed::with_input(&mut doctor, b"secret\n").text();
    assert!(report.contains("1 of 1"), "{report}");
}
