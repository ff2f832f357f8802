//! Requests as text for the log, in etcd's format (`etcd:api/etcdserverpb/raft_internal_stringer.go`).
//!
//! Every field is listed explicitly, so values, passwords and tokens cannot leak. Unlike etcd's, a summary has a bounded length.

use crate::metrics::RequestKind;
use quorate_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use quorate_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use quorate_proto::etcdserverpb::request_op::Request as Op;
use quorate_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, InternalRaftRequest, PutRequest, RangeRequest, RequestOp,
    TxnRequest,
};
use std::fmt::{Display, Write as _};

/// Longer keys are truncated.
const KEY_BYTES_MAX: usize = 256;
/// No further operations of a transaction are listed once the summary has this length.
const SUMMARY_BYTES_MAX: usize = 2048;

/// A request that can be described without its secrets.
pub trait Summarize {
    /// Appends the request's fields.
    fn write(&self, out: &mut Summary);

    /// The request in protobuf text format, with sizes in place of values.
    fn summary(&self) -> String {
        let mut out = Summary(String::with_capacity(128));
        self.write(&mut out);
        out.0
    }
}

/// Text under construction. As in protobuf, fields with their default value are omitted.
pub struct Summary(String);

impl Summary {
    fn separate(&mut self) {
        if !self.0.is_empty() && !self.0.ends_with('<') {
            self.0.push(' ');
        }
    }

    fn name(&mut self, name: &str) {
        self.separate();
        self.0.push_str(name);
        self.0.push(':');
    }

    fn always(&mut self, name: &str, value: impl Display) {
        self.name(name);
        // Writing to a string cannot fail.
        let _ = write!(self.0, "{value}");
    }

    fn field<T: Display + Default + PartialEq>(&mut self, name: &str, value: T) {
        if value != T::default() {
            self.always(name, value);
        }
    }

    fn key(&mut self, name: &str, key: &[u8]) {
        if key.is_empty() {
            return;
        }
        self.name(name);
        let shown = &key[..key.len().min(KEY_BYTES_MAX)];
        let is_plain = |byte: &u8| matches!(byte, b' '..=b'~') && !matches!(byte, b'"' | b'\\');
        self.0.push('"');
        match std::str::from_utf8(shown) {
            // Every KV request is summarized in case it becomes slow, so the common case is a plain copy.
            Ok(text) if shown.iter().all(is_plain) => self.0.push_str(text),
            _ => self.0.extend(shown.escape_ascii().map(char::from)),
        }
        self.0.push_str(if shown.len() < key.len() { "\"..." } else { "\"" });
    }

    fn nested(&mut self, name: &str, write: impl FnOnce(&mut Summary)) {
        self.name(name);
        self.0.push('<');
        write(self);
        self.0.push('>');
    }

    fn list(&mut self, name: &str, items: &[impl Summarize]) {
        self.nested(name, |out| {
            for item in items {
                if out.0.len() >= SUMMARY_BYTES_MAX {
                    out.separate();
                    return out.0.push_str("...");
                }
                item.write(out);
            }
        });
    }
}

impl Summarize for RangeRequest {
    fn write(&self, out: &mut Summary) {
        out.key("key", &self.key);
        out.key("range_end", &self.range_end);
        out.field("limit", self.limit);
        out.field("revision", self.revision);
        if self.sort_order() != SortOrder::None {
            out.always("sort_order", self.sort_order().as_str_name());
        }
        if self.sort_target() != SortTarget::Key {
            out.always("sort_target", self.sort_target().as_str_name());
        }
        out.field("serializable", self.serializable);
        out.field("keys_only", self.keys_only);
        out.field("count_only", self.count_only);
        out.field("min_mod_revision", self.min_mod_revision);
        out.field("max_mod_revision", self.max_mod_revision);
        out.field("min_create_revision", self.min_create_revision);
        out.field("max_create_revision", self.max_create_revision);
    }
}

impl Summarize for PutRequest {
    fn write(&self, out: &mut Summary) {
        out.key("key", &self.key);
        out.field("value_size", self.value.len());
        out.field("lease", self.lease);
        out.field("prev_kv", self.prev_kv);
        out.field("ignore_value", self.ignore_value);
        out.field("ignore_lease", self.ignore_lease);
    }
}

impl Summarize for DeleteRangeRequest {
    fn write(&self, out: &mut Summary) {
        out.key("key", &self.key);
        out.key("range_end", &self.range_end);
        out.field("prev_kv", self.prev_kv);
    }
}

impl Summarize for Compare {
    fn write(&self, out: &mut Summary) {
        if self.result() != CompareResult::Equal {
            out.always("result", self.result().as_str_name());
        }
        if self.target() != CompareTarget::Version {
            out.always("target", self.target().as_str_name());
        }
        out.key("key", &self.key);
        match &self.target_union {
            Some(TargetUnion::Version(version)) => out.always("version", version),
            Some(TargetUnion::CreateRevision(revision)) => out.always("create_revision", revision),
            Some(TargetUnion::ModRevision(revision)) => out.always("mod_revision", revision),
            Some(TargetUnion::Value(value)) => out.field("value_size", value.len()),
            Some(TargetUnion::Lease(lease)) => out.always("lease", lease),
            None => {}
        }
        out.key("range_end", &self.range_end);
    }
}

impl Summarize for RequestOp {
    fn write(&self, out: &mut Summary) {
        match &self.request {
            Some(Op::RequestRange(range)) => out.nested("request_range", |out| range.write(out)),
            Some(Op::RequestPut(put)) => out.nested("request_put", |out| put.write(out)),
            Some(Op::RequestDeleteRange(delete)) => {
                out.nested("request_delete_range", |out| delete.write(out));
            }
            Some(Op::RequestTxn(txn)) => out.nested("request_txn", |out| txn.write(out)),
            None => {}
        }
    }
}

impl Summarize for TxnRequest {
    fn write(&self, out: &mut Summary) {
        out.list("compare", &self.compare);
        out.list("success", &self.success);
        out.list("failure", &self.failure);
    }
}

impl Summarize for InternalRaftRequest {
    fn write(&self, out: &mut Summary) {
        if let Some(header) = &self.header {
            out.nested("header", |out| {
                out.field("ID", header.id);
                out.key("username", header.username.as_bytes());
                out.field("auth_revision", header.auth_revision);
            });
        }
        if let Some(put) = &self.put {
            out.nested("put", |out| put.write(out));
        } else if let Some(txn) = &self.txn {
            out.nested("txn", |out| txn.write(out));
        } else if let Some(delete) = &self.delete_range {
            out.nested("delete_range", |out| delete.write(out));
        } else if let Some(compaction) = &self.compaction {
            out.nested("compaction", |out| {
                out.field("revision", compaction.revision);
                out.field("physical", compaction.physical);
            });
        } else if let Some(grant) = &self.lease_grant {
            out.always(
                "lease_grant",
                format_args!("<ttl:{}-second id:{:016x}>", grant.ttl, grant.id),
            );
        } else if let Some(revoke) = &self.lease_revoke {
            out.always("lease_revoke", format_args!("<id:{:016x}>", revoke.id));
        } else {
            let name = snake_case(&RequestKind::of(self).name());
            out.nested(&name, |out| {
                out.key("name", user_name(self).unwrap_or_default().as_bytes())
            });
        }
    }
}

/// The user of a request that carries a password.
fn user_name(request: &InternalRaftRequest) -> Option<&str> {
    let login = request.authenticate.as_ref().map(|login| login.name.as_str());
    let add = request.auth_user_add.as_ref().map(|add| add.name.as_str());
    let change = request.auth_user_change_password.as_ref().map(|change| change.name.as_str());
    login.or(add).or(change)
}

fn snake_case(name: &str) -> String {
    let mut snake = String::new();
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && !snake.is_empty() {
            snake.push('_');
        }
        snake.push(letter.to_ascii_lowercase());
    }
    snake
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summaries_are_escaped_and_bounded() {
        let put = |key: Vec<u8>| PutRequest { key: key.into(), ..PutRequest::default() };
        assert_eq!(put(b"a\"\n\xff".to_vec()).summary(), r#"key:"a\"\n\xff""#);
        let op = RequestOp { request: Some(Op::RequestPut(put(vec![0; 100_000]))) };
        let txn = TxnRequest { success: vec![op; 128], ..TxnRequest::default() };
        let summary = txn.summary();
        assert!(summary.len() < 2 * SUMMARY_BYTES_MAX, "{summary}");
        assert!(summary.ends_with("\"...> ...> failure:<>"), "{summary}");
    }
}
