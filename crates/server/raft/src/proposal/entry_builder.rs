//! Builds a log entry from a request. For a client request, the entry is built around the client's bytes in the receive
//! buffer, which avoids a copy. Requests are not validated here.

use std::ops::Range;

use bytes::{Buf, Bytes};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, key_len, message};
use quorate_proto::etcdserverpb::compare::TargetUnion;
use quorate_proto::etcdserverpb::request_op::Request as Op;
use quorate_proto::etcdserverpb::{InternalRaftRequest, PutRequest, RequestHeader, TxnRequest};

use crate::state_machine::interface::Command;

/// `InternalRaftRequest.put`.
const PUT_FIELD: u32 = 4;
/// `InternalRaftRequest.txn`.
const TXN_FIELD: u32 = 6;
/// `InternalRaftRequest.header`.
const HEADER_FIELD: u32 = 100;

/// A decoded client message and its original bytes. It is immutable, so the two always agree.
pub struct Received<T> {
    message: T,
    original: Option<ReceiveBuffer>,
}

/// A buffer that ends with a message. The bytes before `start` may be overwritten.
struct ReceiveBuffer {
    buffer: Bytes,
    start: usize,
}

impl<T: Message + Default> Received<T> {
    /// Decodes `buffer[start..]`. The caller must be the buffer's only owner. The entry is built in place if five bytes
    /// (gRPC's message prefix) precede the message, and the spare capacity fits the `RequestHeader`.
    ///
    /// # Errors
    /// The bytes are not a valid `T`.
    pub fn decode(buffer: Bytes, start: usize) -> Result<Received<T>, prost::DecodeError> {
        let message = T::decode(buffer.slice(start..))?;
        // Fields that this release ignores must not reach the log, where a later release would act on them. Such fields
        // are detected by length: they make the input longer than the re-encoded message.
        let is_all_known = message.encoded_len() == buffer.len() - start;
        Ok(Received { message, original: is_all_known.then_some(ReceiveBuffer { buffer, start }) })
    }

    /// Wraps a message whose original bytes are not available.
    pub fn decoded(message: T) -> Received<T> {
        Received { message, original: None }
    }

    pub fn message(&self) -> &T {
        &self.message
    }

    /// Unwraps the message, for requests that do not go through the log.
    pub fn into_message(self) -> T {
        self.message
    }
}

/// A request to be proposed.
pub struct EntryBuilder {
    request: Box<InternalRaftRequest>,
    original: Option<ReceiveBuffer>,
}

impl From<InternalRaftRequest> for EntryBuilder {
    fn from(request: InternalRaftRequest) -> EntryBuilder {
        EntryBuilder { request: Box::new(request), original: None }
    }
}

impl From<Received<PutRequest>> for EntryBuilder {
    fn from(Received { message, original }: Received<PutRequest>) -> EntryBuilder {
        let request = Box::new(InternalRaftRequest { put: Some(message), ..Default::default() });
        EntryBuilder { request, original }
    }
}

impl From<Received<TxnRequest>> for EntryBuilder {
    fn from(Received { message, original }: Received<TxnRequest>) -> EntryBuilder {
        let original = original.filter(|_| !has_negative_enum(&message));
        let request = Box::new(InternalRaftRequest { txn: Some(message), ..Default::default() });
        EntryBuilder { request, original }
    }
}

impl EntryBuilder {
    pub fn request(&self) -> &InternalRaftRequest {
        &self.request
    }

    /// The header, in which the proposer records the caller's identity.
    pub fn header(&mut self) -> &mut RequestHeader {
        self.request.header.get_or_insert_default()
    }

    pub(crate) fn into_command(self) -> Command {
        let EntryBuilder { mut request, original } = self;
        let bytes = original.and_then(|original| original.into_entry(&mut request));
        Command::new(bytes.unwrap_or_else(|| request.encode_to_vec().into()), request)
    }
}

impl ReceiveBuffer {
    /// Writes the tag and length before the message, and the header after it. Returns `None` if there is no room before
    /// it.
    fn into_entry(self, request: &mut InternalRaftRequest) -> Option<Bytes> {
        let ReceiveBuffer { buffer, start } = self;
        let field = if request.put.is_some() { PUT_FIELD } else { TXN_FIELD };
        let length = buffer.len() - start;
        let entry_start =
            start.checked_sub(key_len(field) + prost::length_delimiter_len(length))?;

        // Writing requires sole ownership of the buffer, so keys and values are detached from it for now.
        let mut slices = Vec::new();
        let mut detach_slice = |slice| slices.extend(detach(slice, &buffer));
        request.put.iter_mut().flat_map(slices_of_put).for_each(&mut detach_slice);
        request.txn.iter_mut().for_each(|txn| visit_slices(txn, &mut detach_slice));

        debug_assert!(buffer.is_unique(), "a shared buffer would be copied");
        let mut buffer = Vec::from(buffer);
        let mut before = &mut buffer[entry_start..start];
        encode_key(field, WireType::LengthDelimited, &mut before);
        encode_varint(length as u64, &mut before);
        if let Some(header) = &request.header {
            // Reserve exactly, because the log accounts for an entry's memory by its length.
            buffer.reserve_exact(message::encoded_len(HEADER_FIELD, header));
            message::encode(HEADER_FIELD, header, &mut buffer);
        }

        let mut entry = Bytes::from(buffer);
        for (slice, byte_range) in slices {
            *slice = entry.slice(byte_range);
        }
        entry.advance(entry_start);
        Some(entry)
    }
}

/// If `slice` points into `buffer`, empties it and returns the range that it covered. Other slices are left unchanged.
fn detach<'a>(slice: &'a mut Bytes, buffer: &[u8]) -> Option<(&'a mut Bytes, Range<usize>)> {
    // An empty slice can also hold a reference to the buffer.
    let start = slice.first().map_or(Some(0), |first| buffer.element_offset(first))?;
    let length = std::mem::take(slice).len();
    Some((slice, start..start + length))
}

fn slices_of_put(put: &mut PutRequest) -> [&mut Bytes; 2] {
    [&mut put.key, &mut put.value]
}

fn visit_slices<'a>(txn: &'a mut TxnRequest, visit: &mut impl FnMut(&'a mut Bytes)) {
    for compare in &mut txn.compare {
        visit(&mut compare.key);
        visit(&mut compare.range_end);
        if let Some(TargetUnion::Value(value)) = &mut compare.target_union {
            visit(value);
        }
    }
    for op in txn.success.iter_mut().chain(&mut txn.failure).flat_map(|op| &mut op.request) {
        let slices = match op {
            Op::RequestPut(put) => slices_of_put(put),
            Op::RequestRange(range) => [&mut range.key, &mut range.range_end],
            Op::RequestDeleteRange(delete) => [&mut delete.key, &mut delete.range_end],
            Op::RequestTxn(nested) => {
                visit_slices(nested, visit);
                continue;
            }
        };
        slices.into_iter().for_each(&mut *visit);
    }
}

/// A negative enum is the only value that a client can send in fewer bytes than its canonical encoding. The saved bytes
/// could hide an unknown field from the length check.
fn has_negative_enum(txn: &TxnRequest) -> bool {
    txn.compare.iter().any(|compare| compare.result < 0 || compare.target < 0)
        || txn.success.iter().chain(&txn.failure).any(|op| match &op.request {
            Some(Op::RequestRange(range)) => range.sort_order < 0 || range.sort_target < 0,
            Some(Op::RequestTxn(nested)) => has_negative_enum(nested),
            Some(Op::RequestPut(_) | Op::RequestDeleteRange(_)) | None => false,
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use quorate_proto::etcdserverpb::{Compare, DeleteRangeRequest, RangeRequest, RequestOp};

    /// Returns the entry for a message sent by `user`, and whether it was built in the receive buffer.
    fn entry_of<T: Message + Default>(message: &[u8], user: &str) -> (Bytes, bool)
    where
        EntryBuilder: From<Received<T>>,
    {
        let mut buffer = Vec::with_capacity(5 + message.len() + 64);
        buffer.extend([0; 5].iter().chain(message));
        let byte_range = buffer.as_ptr_range();
        let mut builder = EntryBuilder::from(Received::<T>::decode(buffer.into(), 5).unwrap());
        *builder.header() = header(user);
        let expected_bytes = builder.request().encode_to_vec();
        let command = builder.into_command();
        let on_others = Command::encoded(command.bytes().clone());
        for applied in [&command, &on_others] {
            assert_eq!(applied.take_request().unwrap().encode_to_vec(), expected_bytes);
        }
        (command.bytes().clone(), byte_range.contains(&command.bytes().as_ptr()))
    }

    fn header(user: &str) -> RequestHeader {
        RequestHeader { id: u64::MAX, username: user.to_owned(), auth_revision: 7 }
    }

    fn encoded(put: Option<PutRequest>, txn: Option<TxnRequest>, user: &str) -> Bytes {
        let header = Some(header(user));
        InternalRaftRequest { put, txn, header, ..Default::default() }.encode_to_vec().into()
    }

    fn bytes() -> impl Strategy<Value = Bytes> {
        prop_oneof![Just(Vec::new()), prop::collection::vec(any::<u8>(), 1..200)].prop_map_into()
    }

    fn txn_of(op: BoxedStrategy<Op>) -> impl Strategy<Value = TxnRequest> {
        let compare = (bytes(), bytes(), bytes()).prop_map(|(key, range_end, value)| {
            let target_union = Some(TargetUnion::Value(value));
            Compare { key, range_end, target_union, ..Default::default() }
        });
        let ops = prop::collection::vec(op.prop_map(|op| RequestOp { request: Some(op) }), 0..3);
        (prop::collection::vec(compare, 0..3), ops.clone(), ops)
            .prop_map(|(compare, success, failure)| TxnRequest { compare, success, failure })
    }

    fn txn() -> impl Strategy<Value = TxnRequest> {
        let plain = (0..3, bytes(), bytes()).prop_map(|(kind, key, other)| match kind {
            0 => Op::RequestPut(PutRequest { key, value: other, lease: -1, ..Default::default() }),
            1 => Op::RequestRange(RangeRequest { key, range_end: other, ..Default::default() }),
            _ => {
                Op::RequestDeleteRange(DeleteRangeRequest { key, range_end: other, prev_kv: true })
            }
        });
        txn_of(plain.prop_recursive(2, 12, 4, |op| txn_of(op).prop_map(Op::RequestTxn)).boxed())
    }

    proptest! {
        #[test]
        fn txn_entry_is_built_in_place(txn in txn()) {
            let entry = entry_of::<TxnRequest>(&txn.encode_to_vec(), "root");
            prop_assert_eq!(entry, (encoded(None, Some(txn), "root"), true));
        }
    }

    /// Covers length prefixes of one to four bytes. For a user name that does not fit, the buffer grows by exactly
    /// enough.
    #[test]
    fn put_entry_is_built_in_place() {
        for length in [0, 200, 20_000, 3 << 20] {
            let value = vec![7; length].into();
            let put = PutRequest { key: "k".into(), value, ..Default::default() };
            let entry = |user: &str| entry_of::<PutRequest>(&put.encode_to_vec(), user);
            assert!(entry("") == (encoded(Some(put.clone()), None, ""), true), "{length}");
            let long = "n".repeat(300);
            let named = entry(&long).0.try_into_mut().unwrap();
            assert!(named == encoded(Some(put.clone()), None, &long), "{length}");
            assert_eq!(named.capacity(), named.len());
        }
    }

    /// Fails when a field of another type is added, because `has_negative_enum` may need to check it.
    #[test]
    fn other_fields_use_the_shortest_encoding() {
        use prost_types::field_descriptor_proto::Type;
        let files =
            prost_types::FileDescriptorSet::decode(quorate_proto::DESCRIPTORS).unwrap().file;
        let rpc = files.iter().find(|file| file.name() == "rpc.proto").unwrap();
        let (mut names, mut others) = (vec!["TxnRequest"], Vec::new());
        while let Some(name) = names.pop() {
            let message = rpc.message_type.iter().find(|message| message.name() == name).unwrap();
            for field in &message.field {
                match (field.r#type(), field.type_name().trim_start_matches(".etcdserverpb.")) {
                    (Type::Bytes | Type::Int64 | Type::Bool, _) | (_, "TxnRequest") => {}
                    (Type::Message, inner) => names.push(inner),
                    _ => others.push(field.name()),
                }
            }
        }
        others.sort_unstable();
        others.dedup();
        assert_eq!(others, ["result", "sort_order", "sort_target", "target"]);
    }

    #[test]
    fn unknown_fields_are_not_written_to_the_log() {
        // Unknown field 15 has the value "new".
        let put = PutRequest { key: "k".into(), ..Default::default() };
        let entry = entry_of::<PutRequest>(b"\x0a\x01k\x7a\x03new", "");
        assert_eq!(entry, (encoded(Some(put), None, ""), false));

        // The same field, hidden in the five bytes saved by a short encoding of `result: -1`.
        let message = b"\x0a\x0e\x08\xff\xff\xff\xff\x0f\x1a\x01k\x7a\x03new";
        let compare = vec![Compare { result: -1, key: "k".into(), ..Default::default() }];
        let txn = TxnRequest { compare, ..Default::default() };
        assert_eq!(txn.encoded_len(), message.len());
        assert_eq!(entry_of::<TxnRequest>(message, ""), (encoded(None, Some(txn), ""), false));
    }
}
