//! Parses keys, key ranges and hexadecimal IDs from arguments.

use crate::failure::{Failure, Outcome};
use bytes::Bytes;
use quorate_client::{from_key_end, prefix_end};
use std::ffi::OsString;

/// An argument's bytes; keys need not be UTF-8.
pub fn bytes(argument: OsString) -> Bytes {
    argument.into_encoded_bytes().into()
}

/// An argument as text, with invalid UTF-8 replaced.
pub fn text(argument: &OsString) -> String {
    argument.to_string_lossy().into_owned()
}

/// Which keys a key argument selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RangeKind {
    /// The key itself, or the range up to an explicit range end.
    Key,
    /// All keys that start with it.
    Prefix,
    /// All keys greater than or equal to it.
    FromKey,
}

impl RangeKind {
    /// Fails if both flags are set.
    pub fn from_flags(prefix: bool, from_key: bool) -> Outcome<RangeKind> {
        match (prefix, from_key) {
            (true, true) => Err(Failure::bad_args(
                "`--prefix` and `--from-key` cannot be set at the same time, choose one",
            )),
            (true, false) => Ok(RangeKind::Prefix),
            (false, true) => Ok(RangeKind::FromKey),
            (false, false) => Ok(RangeKind::Key),
        }
    }

    /// Returns the request's `key` and `range_end`.
    pub fn interval(self, key: Bytes, range_end: Option<Bytes>) -> Outcome<(Bytes, Bytes)> {
        match (self, range_end) {
            (RangeKind::Key, range_end) => Ok((key, range_end.unwrap_or_default())),
            (RangeKind::Prefix | RangeKind::FromKey, Some(_)) => Err(Failure::bad_args(
                "too many arguments, only accept one argument when `--prefix` or `--from-key` is set",
            )),
            // The empty prefix matches all keys, so start at the smallest key.
            (RangeKind::Prefix | RangeKind::FromKey, None) if key.is_empty() => {
                Ok((Bytes::from_static(b"\0"), from_key_end()))
            }
            (RangeKind::Prefix, None) => {
                let end = prefix_end(&key);
                Ok((key, end))
            }
            (RangeKind::FromKey, None) => Ok((key, from_key_end())),
        }
    }
}

// The arguments of a command that takes none. It ignores them, or rejects them with etcdctl's message.
#[derive(clap::Args, Debug)]
pub struct NoArguments {
    #[arg(hide = true)]
    rest: Vec<OsString>,
}

impl NoArguments {
    pub fn check(&self, message: &str) -> Outcome {
        if self.rest.is_empty() { Ok(()) } else { Err(Failure::bad_args(message)) }
    }
}

/// The single argument of a `user` or `role` subcommand.
pub fn only_name(arguments: &[OsString], noun: &str, verb: &str) -> Outcome<String> {
    let missing = || format!("{noun} {verb} command requires {noun} name as its argument");
    let [name] = arguments else { return Err(Failure::bad_args(missing())) };
    Ok(text(name))
}

/// Parses a hexadecimal lease ID. `what` names the argument in the error.
pub fn lease_id(argument: &str, what: &str) -> Outcome<i64> {
    crate::go::parse_int(argument, 16)
        .map_err(|cause| Failure::bad_args(format!("bad {what} ({cause}), expecting ID in Hex")))
}

/// Parses a hexadecimal member ID.
pub fn member_id(argument: &str) -> Outcome<u64> {
    crate::go::parse_uint(argument, 16).map_err(|cause| {
        Failure::bad_args(format!("bad member ID arg ({cause}), expecting ID in Hex"))
    })
}
