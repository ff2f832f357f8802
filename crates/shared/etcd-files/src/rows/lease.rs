//! Keys of bucket `lease`; the values are `leasepb.Lease`.

/// A lease's key: its ID as a big-endian 64-bit integer.
pub fn lease_key(id: i64) -> [u8; 8] {
    id.to_be_bytes()
}

/// The inverse of [`lease_key`].
pub fn decode_lease_key(key: &[u8]) -> Option<i64> {
    key.try_into().ok().map(i64::from_be_bytes)
}
