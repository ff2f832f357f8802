//! Parses the comparisons and requests of `txn` (`etcd:etcdctl/ctlv3/command/txn_command.go`).
//! `watch -i` shares the word splitting.

use crate::cli::{CliError, Command, parse_line};
use crate::failure::{Failure, Outcome, exit};
use crate::go::{parse_int, quote, unquote_prefix};
use quorate_client::proto::etcdserverpb as pb;
use quorate_client::proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use quorate_context::Ui;
use std::ffi::OsString;

/// The parts of a comparison that could be parsed.
#[derive(Default)]
struct ScannedCompare {
    key: Vec<u8>,
    operator: String,
    value: Vec<u8>,
    is_complete: bool,
}

/// Parses a comparison such as `mod("key") > "0"`.
pub fn parse_compare(line: &str) -> Outcome<pb::Compare> {
    let malformed = |detail: String| {
        Failure::new(exit::INVALID_INPUT, format!("malformed comparison: {detail}"))
    };
    let Some((target, rest)) = line.split_once('(') else {
        return Err(malformed(line.to_owned()));
    };
    let scanned = scan_compare(rest);
    if !scanned.is_complete {
        let (key, value) = (quote(&scanned.key), quote(&scanned.value));
        let got = format!("{target}({key}) {} {value}", scanned.operator);
        return Err(malformed(format!("{line}; got {got}")));
    }
    let value = String::from_utf8_lossy(&scanned.value).into_owned();
    let number = |radix| parse_int(&value, radix);
    let parsed = match target {
        "ver" | "version" => number(10).map(|n| (CompareTarget::Version, TargetUnion::Version(n))),
        "c" | "create" => {
            number(10).map(|n| (CompareTarget::Create, TargetUnion::CreateRevision(n)))
        }
        "m" | "mod" => number(10).map(|n| (CompareTarget::Mod, TargetUnion::ModRevision(n))),
        "val" | "value" => {
            Ok((CompareTarget::Value, TargetUnion::Value(scanned.value.clone().into())))
        }
        // As in etcdctl, a lease that is not a number is treated as no lease.
        "lease" => Ok((CompareTarget::Lease, TargetUnion::Lease(number(16).unwrap_or_default()))),
        _ => return Err(malformed(format!("{line} (unknown target {target})"))),
    };
    let (target, union) = parsed.map_err(|_| {
        Failure::new(exit::INVALID_INPUT, format!("invalid txn compare request: {line}"))
    })?;
    let result = match scanned.operator.as_str() {
        "=" => CompareResult::Equal,
        "!=" => CompareResult::NotEqual,
        ">" => CompareResult::Greater,
        "<" => CompareResult::Less,
        // etcdctl panics here. Use its exit code and message.
        operator => {
            let text = format!("malformed comparison: {line} (Unknown result op {operator})");
            return Err(Failure::new(exit::PANIC, text));
        }
    };
    Ok(pb::Compare {
        result: result as i32,
        target: target as i32,
        key: scanned.key.into(),
        range_end: Default::default(),
        target_union: Some(union),
    })
}

/// Scans `"key") operator "value"` like Go's `Sscanf` with `%q) %s %q`. The spaces are required.
fn scan_compare(text: &str) -> ScannedCompare {
    let mut scanned = ScannedCompare::default();
    let Some((key, rest)) = unquote_prefix(text) else { return scanned };
    scanned.key = key;
    let Some(rest) = rest.strip_prefix(')').and_then(after_spaces) else { return scanned };
    let end = rest.find(char::is_whitespace).unwrap_or(rest.len());
    scanned.operator = rest[..end].to_owned();
    let Some(rest) = after_spaces(&rest[end..]) else { return scanned };
    let Some((value, _)) = unquote_prefix(rest) else { return scanned };
    scanned.value = value;
    scanned.is_complete = true;
    scanned
}

fn after_spaces(text: &str) -> Option<&str> {
    let rest = text.trim_start_matches([' ', '\t']);
    (rest.len() < text.len()).then_some(rest)
}

/// Parses a get, put or del line with its flags.
pub fn parse_request(ui: &Ui, line: &str, program: &'static str) -> Outcome<pb::RequestOp> {
    use pb::request_op::Request;
    let invalid = |text: String| Failure::new(exit::INVALID_INPUT, text);
    let words = split_words(line)?;
    if words.len() < 2 {
        return Err(invalid(format!("invalid txn compare request: {line}")));
    }
    let known = ["get", "put", "del"].iter().any(|verb| words[0] == *verb);
    if !known {
        return Err(invalid(format!("invalid txn request: {line}")));
    }
    let command = parse_line(program, &words).map_err(|error| {
        if let CliError::Error { usage, .. } = error {
            ui.note(usage);
        }
        invalid(format!("invalid txn request: {line}"))
    })?;
    let request = match command {
        Command::Get(args) => Request::RequestRange(super::get::request(args)?),
        Command::Put(args) => {
            Request::RequestPut(super::put::request(ui, args, program, no_value)?)
        }
        Command::Del(args) => Request::RequestDeleteRange(super::del::request(ui, args)?),
        _ => return Err(invalid(format!("invalid txn request: {line}"))),
    };
    Ok(pb::RequestOp { request: Some(request) })
}

/// stdin carries the transaction, so a put in it cannot take its value from there.
fn no_value() -> Outcome<Vec<u8>> {
    Err(Failure::bad_args(super::put::NO_VALUE))
}

/// Splits a line into words: bare, `'…'` (literal) or `"…"` (with Go's escapes).
///
/// # Errors
/// An unclosed quote or an unknown escape. etcdctl drops such a quote and misreads the words after
/// it.
pub fn split_words(line: &str) -> Outcome<Vec<OsString>> {
    let unclosed = |from: &str| {
        let text = format!("unclosed quote or invalid escape sequence: {}", from.trim_end());
        Failure::new(exit::INVALID_INPUT, text)
    };
    let mut words = Vec::new();
    let mut rest = line.trim_start();
    while let Some(first) = rest.chars().next() {
        let (word, after) = match first {
            '\'' => match rest[1..].split_once('\'') {
                Some((inside, after)) => (inside.as_bytes().to_vec(), after),
                None => return Err(unclosed(rest)),
            },
            '"' => match unquote_prefix(rest) {
                Some((inside, after)) => (inside, after),
                None => return Err(unclosed(rest)),
            },
            _ => {
                let end = rest.find(char::is_whitespace).unwrap_or(rest.len());
                (rest.as_bytes()[..end].to_vec(), &rest[end..])
            }
        };
        words.push(to_os_string(word));
        rest = after.trim_start();
    }
    Ok(words)
}

fn to_os_string(bytes: Vec<u8>) -> OsString {
    std::os::unix::ffi::OsStringExt::from_vec(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compares() {
        let compare = parse_compare("mod(\"a\\x00b\") > \"12\"").unwrap();
        assert_eq!(&compare.key[..], b"a\0b");
        assert_eq!(compare.target_union, Some(TargetUnion::ModRevision(12)));
        assert_eq!(compare.result, CompareResult::Greater as i32);
        let lease = parse_compare("lease(\"a\") = \"ff\"").unwrap();
        assert_eq!(lease.target_union, Some(TargetUnion::Lease(255)));
    }

    /// The error messages match etcdctl's.
    #[test]
    fn malformed_compares() {
        let text = |line| parse_compare(line).unwrap_err().text;
        let expected = "malformed comparison: c(\"a\")!=\"0\"; got c(\"a\")  \"\"";
        assert_eq!(text("c(\"a\")!=\"0\""), expected);
        assert_eq!(text("mod(\"a\") = \"x\""), "invalid txn compare request: mod(\"a\") = \"x\"");
        let expected = "malformed comparison: foo(\"a\") = \"x\" (unknown target foo)";
        assert_eq!(text("foo(\"a\") = \"x\""), expected);
    }

    /// Words may be bare, single-quoted or double-quoted. An unclosed quote is an error.
    #[test]
    fn words() {
        let words = split_words("  put a 'q r' \"x\\ty\"  -b=1 ").unwrap();
        assert_eq!(words, ["put", "a", "q r", "x\ty", "-b=1"]);
        for line in ["put a \"two words", "put a 'two words", "put a \"\\q\""] {
            assert_eq!(split_words(line).unwrap_err().code, exit::INVALID_INPUT, "{line}");
        }
    }
}
