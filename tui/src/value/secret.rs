//! Recognises a Kubernetes Secret by its content, whatever prefix the API server stores it under.

use super::kind_of;

/// The start of the protobuf envelope of a `v1` Secret.
const PROTOBUF_START: &[u8] = b"k8s\0\x0a\x0c\x0a\x02v1\x12\x06Secret";

/// CBOR's self-describe tag, which starts every object that the API server stores as CBOR.
const CBOR_START: &[u8] = b"\xd9\xd9\xf7";

/// The map entry `kind: Secret` in CBOR, with byte strings and with text strings.
const CBOR_KINDS: [&[u8]; 2] = [b"\x44kind\x46Secret", b"\x64kind\x66Secret"];

/// Whether the value is a Secret. Protobuf and CBOR are matched without decoding, so a damaged Secret counts too.
pub fn is_secret(value: &[u8]) -> bool {
    let contains = |entry: &[u8]| value.windows(entry.len()).any(|window| window == entry);
    value.starts_with(PROTOBUF_START)
        || (value.starts_with(CBOR_START) && CBOR_KINDS.into_iter().any(contains))
        || kind_of(value).is_some_and(|kind| kind.kind == "Secret")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_recognised_in_every_encoding() {
        assert!(is_secret(b"k8s\0\x0a\x0c\x0a\x02v1\x12\x06Secret\x12\x7ftruncated"));
        assert!(is_secret(br#"{"data":{"a":"Yg=="}, "kind": "Secret", "apiVersion": "v1"}"#));
        assert!(is_secret(b"\xd9\xd9\xf7\xa2\x44kind\x46Secret\x4aapiVersion\x42v1"));
        assert!(!is_secret(b"k8s\0\x0a\x0f\x0a\x02v1\x12\x09ConfigMap\x12\x06Secret"));
        assert!(!is_secret(br#"{"kind":"Event","apiVersion":"v1","regarding":{"kind":"Secret"}}"#));
        assert!(!is_secret(b"Secret"));
    }
}
