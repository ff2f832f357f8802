//! Commands and files as people type and save them: the same result as of clean ones, or the cause. What etcdctl does alike is
//! in the differential suite.

use super::{ctl, says, start};
use std::io::Write as _;
use std::process::{Command, Output, Stdio};

/// A run with variables and standard input.
fn run(words: &[&str], variables: &[(&str, &str)], input: &[u8]) -> Output {
    let mut child = Command::new(env!("CARGO_BIN_EXE_quoratectl"))
        .args(words)
        .envs(variables.iter().copied())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // Who refuses the arguments does not read on.
    let _ = child.stdin.take().unwrap().write_all(input);
    child.wait_with_output().unwrap()
}

fn told(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr[..]].concat()).into_owned()
}

/// Variables from environment files with Windows line ends, quotes and spaces, and URLs with a login, name the same members.
#[test]
fn endpoints_of_all_kinds() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = start(folder.path(), 1);
    let url = cluster.client_urls()[0].clone();
    says(&["--endpoints", &url, "put", "a", "1"]);
    let address = url.trim_start_matches("http://");
    for text in [
        format!("{address}\r"),
        format!("\"{address}\""),
        format!("'{url}'\r\n"),
        format!("{address}, {url}"),
        format!("HTTP://me:secret@{address}/"),
    ] {
        let output = run(&["get", "a"], &[("ETCDCTL_ENDPOINTS", &text)], b"");
        assert_eq!(told(&output), "a\n1\n", "{text:?}");
    }
    let format =
        run(&["--endpoints", &url, "get", "a"], &[("ETCDCTL_WRITE_OUT", "'simple'\r")], b"");
    assert_eq!(told(&format), "a\n1\n");
}

/// A transaction has one meaning, however its file was saved; what is no UTF-8 text is refused and changes nothing.
#[test]
fn transactions_of_all_editors() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = start(folder.path(), 1);
    let url = cluster.client_urls()[0].clone();
    let text = "mod(\"größe\") = \"0\"\n\nput größe \"ä b\"\n\nget größe\n\n";
    let marked = format!("\u{feff}{text}");
    let utf16: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let latin1: Vec<u8> = text.chars().map(|c| u8::try_from(u32::from(c)).unwrap()).collect();
    for (bytes, cause) in [(utf16, "UTF-16"), (latin1, "not UTF-8")] {
        let output = run(&["--endpoints", &url, "txn"], &[], &bytes);
        assert_eq!(output.status.code(), Some(3));
        assert!(told(&output).contains(cause), "{}", told(&output));
    }
    assert_eq!(says(&["--endpoints", &url, "get", "", "--prefix"]), "");
    for bytes in [marked.clone().into_bytes(), marked.replace('\n', "\r\n").into_bytes()] {
        let output = run(&["--endpoints", &url, "txn"], &[], &bytes);
        assert!(told(&output).starts_with("SUCCESS"), "{}", told(&output));
        assert_eq!(says(&["--endpoints", &url, "get", "größe"]), "größe\nä b\n");
        says(&["--endpoints", &url, "del", "größe"]);
    }
    let cut = run(&["--endpoints", &url, "txn"], &[], b"\n\nput a 1\n");
    assert!(told(&cut).contains("ends with an empty line"), "{}", told(&cut));
}

/// Nothing is stored by accident: not the end of a failed pipe, and words that the shell took apart are named.
#[test]
fn values_that_were_not_meant() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = start(folder.path(), 1);
    let url = cluster.client_urls()[0].clone();
    says(&["--endpoints", &url, "put", "cfg", "kept"]);
    let empty = run(&["--endpoints", &url, "put", "cfg"], &[], b"");
    assert_eq!(empty.status.code(), Some(128));
    assert!(told(&empty).contains("nothing is stored"), "{}", told(&empty));
    assert_eq!(says(&["--endpoints", &url, "get", "cfg", "--print-value-only"]), "kept\n");
    let apart = ctl(&["--endpoints", &url, "put", "json", "{a:", "1}"]);
    assert!(told(&apart).contains("not-stored\":\"1}"), "{}", told(&apart));
    let unclosed = run(&["--endpoints", &url, "txn"], &[], b"\nput cfg \"two words\n\n\n");
    assert_eq!(unclosed.status.code(), Some(3));
    assert!(told(&unclosed).contains("a quote is not closed"), "{}", told(&unclosed));
    assert_eq!(says(&["--endpoints", &url, "get", "cfg", "--print-value-only"]), "kept\n");
    let unknown = run(&["--endpoints", &url, "txn"], &[], b"mod(\"a\") ~ \"1\"\n\n\n\n");
    assert_eq!(unknown.status.code(), Some(2));
}

/// A password has no line end where a program writes it, and one where an editor did; an empty pipe locks nobody out.
#[test]
fn piped_passwords() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = start(folder.path(), 1);
    let url = cluster.client_urls()[0].clone();
    let with = |words: &[&'static str], input: &[u8]| {
        run(&[&["--endpoints", &url][..], words].concat(), &[], input)
    };
    assert!(with(&["user", "add", "root", "--interactive=false"], b"first").status.success());
    says(&["--endpoints", &url, "user", "grant-role", "root", "root"]);
    let passwd = ["user", "passwd", "root", "--interactive=false"];
    assert!(with(&passwd, "s\u{fc}cret\r\n".as_bytes()).status.success());
    for (input, cause) in
        [(&b""[..], "empty password"), (b"\n", "empty password"), (b"\xfc\n", "not UTF-8")]
    {
        let refused = with(&passwd, input);
        assert!(!refused.status.success() && told(&refused).contains(cause), "{}", told(&refused));
    }
    says(&["--endpoints", &url, "auth", "enable"]);
    let list = with(&["--user", "root", "user", "list"], "s\u{fc}cret".as_bytes());
    assert!(told(&list).ends_with("root\n"), "{}", told(&list));
}

/// What has no form in a format ends as with etcdctl: the leadership moves, and the answer cannot be shown.
#[test]
fn an_answer_without_a_form() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = start(folder.path(), 3);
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
    assert_eq!(moved.status.code(), Some(4), "{}", told(&moved));
    assert!(told(&moved).contains("fields not supported as output format"), "{}", told(&moved));
}
