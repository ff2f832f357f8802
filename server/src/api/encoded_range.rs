//! The answer to a range, put together from rows as they are stored. Reading them is `kv`'s business.

use crate::mvcc::EncodedPair;
use prost::Message;
use quorate_proto::etcdserverpb::{RangeResponse, ResponseHeader};
use quorate_proto::mvccpb::KeyValue;
use tonic::{Response, Status};

/// On the wire a [`RangeResponse`]: protobuf writes a message in a field as it writes bytes.
#[derive(Message)]
pub(super) struct EncodedRange {
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub kvs: Vec<EncodedPair>,
    #[prost(bool, tag = "3")]
    pub more: bool,
    #[prost(int64, tag = "4")]
    pub count: i64,
}

/// The same answer for `tonic`'s services. Its share of the budget goes with it.
pub(super) fn decoded(response: Response<EncodedRange>) -> Result<Response<RangeResponse>, Status> {
    let (metadata, EncodedRange { header, kvs, more, count }, extensions) = response.into_parts();
    let kvs = kvs.into_iter().map(KeyValue::decode).collect::<Result<_, _>>();
    let kvs = kvs.map_err(|error| Status::internal(error.to_string()))?;
    Ok(Response::from_parts(metadata, RangeResponse { header, kvs, more, count }, extensions))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// No client can tell which of the two it was sent.
    #[test]
    fn its_bytes_are_those_of_a_range_response() {
        let pair = KeyValue { key: "k".into(), value: vec![7; 300].into(), ..KeyValue::default() };
        let header = Some(ResponseHeader { revision: 9, ..ResponseHeader::default() });
        let kvs = vec![pair, KeyValue::default()];
        let plain = RangeResponse { header, kvs, more: true, count: 3 };
        let kvs = plain.kvs.iter().map(|pair| pair.encode_to_vec().into()).collect();
        let encoded = EncodedRange { header, kvs, more: true, count: 3 };
        assert_eq!(encoded.encode_to_vec(), plain.encode_to_vec());
        assert_eq!(decoded(Response::new(encoded)).unwrap().into_inner(), plain);
    }
}
