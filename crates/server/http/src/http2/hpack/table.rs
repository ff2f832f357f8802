//! HPACK's static and dynamic tables.

use bytes::Bytes;
use http::{HeaderName, HeaderValue};
use std::collections::VecDeque;
use std::sync::LazyLock;

/// The protocol's default size of the dynamic table. Each entry counts `FIELD_BYTES` of overhead.
pub(super) const TABLE_BYTES_MAX: usize = 4096;
const FIELD_BYTES: usize = 32;

/// A header or pseudo-header name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::http2) enum Name {
    Method,
    Scheme,
    Authority,
    Path,
    Field(HeaderName),
    /// Not valid in a request.
    Invalid,
}

#[derive(Clone, Debug)]
pub(in crate::http2) struct Field {
    pub name: Name,
    /// `None` if the value contains forbidden characters.
    pub value: Option<HeaderValue>,
    pub(super) name_bytes: usize,
    /// Its size for the table and header list limits.
    pub bytes: usize,
}

impl Name {
    pub(super) fn read(bytes: &[u8]) -> Name {
        match bytes {
            b":method" => Name::Method,
            b":scheme" => Name::Scheme,
            b":authority" => Name::Authority,
            b":path" => Name::Path,
            // Upper-case names are invalid in HTTP/2.
            _ => HeaderName::from_lowercase(bytes).map_or(Name::Invalid, Name::Field),
        }
    }
}

impl Field {
    pub(super) fn new(name: Name, name_bytes: usize, value: Bytes) -> Field {
        let bytes = name_bytes + value.len() + FIELD_BYTES;
        Field { name, value: HeaderValue::from_maybe_shared(value).ok(), name_bytes, bytes }
    }
}

/// The static table (appendix A), starting at index 1.
#[rustfmt::skip]
const STATIC_TABLE: [(&str, &str); 61] = [
    (":authority", ""), (":method", "GET"), (":method", "POST"), (":path", "/"), (":path", "/index.html"),
    (":scheme", "http"), (":scheme", "https"), (":status", "200"), (":status", "204"), (":status", "206"),
    (":status", "304"), (":status", "400"), (":status", "404"), (":status", "500"), ("accept-charset", ""),
    ("accept-encoding", "gzip, deflate"), ("accept-language", ""), ("accept-ranges", ""), ("accept", ""),
    ("access-control-allow-origin", ""), ("age", ""), ("allow", ""), ("authorization", ""), ("cache-control", ""),
    ("content-disposition", ""), ("content-encoding", ""), ("content-language", ""), ("content-length", ""),
    ("content-location", ""), ("content-range", ""), ("content-type", ""), ("cookie", ""), ("date", ""), ("etag", ""),
    ("expect", ""), ("expires", ""), ("from", ""), ("host", ""), ("if-match", ""), ("if-modified-since", ""),
    ("if-none-match", ""), ("if-range", ""), ("if-unmodified-since", ""), ("last-modified", ""), ("link", ""),
    ("location", ""), ("max-forwards", ""), ("proxy-authenticate", ""), ("proxy-authorization", ""), ("range", ""),
    ("referer", ""), ("refresh", ""), ("retry-after", ""), ("server", ""), ("set-cookie", ""),
    ("strict-transport-security", ""), ("transfer-encoding", ""), ("user-agent", ""), ("vary", ""), ("via", ""),
    ("www-authenticate", ""),
];

static STATIC_FIELDS: LazyLock<Vec<Field>> = LazyLock::new(|| {
    let field = |(name, value): &(&'static str, &'static str)| {
        Field::new(Name::read(name.as_bytes()), name.len(), Bytes::from_static(value.as_bytes()))
    };
    STATIC_TABLE.iter().map(field).collect()
});

/// The table of one direction of a connection.
#[derive(Debug)]
pub(super) struct Table {
    /// The newest first.
    fields: VecDeque<Field>,
    bytes: usize,
    bytes_max: usize,
    /// Incremented on every modification.
    pub(super) generation: u64,
}

impl Table {
    pub(super) fn new() -> Table {
        Table { fields: VecDeque::new(), bytes: 0, bytes_max: TABLE_BYTES_MAX, generation: 0 }
    }

    pub(super) fn get(&self, index: usize) -> Option<&Field> {
        match index.checked_sub(STATIC_TABLE.len() + 1) {
            Some(index) => self.fields.get(index),
            None => STATIC_FIELDS.get(index.checked_sub(1)?),
        }
    }

    pub(super) fn insert(&mut self, field: Field) {
        self.generation += 1;
        self.shrink_to(self.bytes_max.saturating_sub(field.bytes));
        // An entry larger than the table empties it.
        if field.bytes <= self.bytes_max {
            self.bytes += field.bytes;
            self.fields.push_front(field);
        }
    }

    pub(super) fn resize(&mut self, bytes_max: usize) {
        self.generation += 1;
        self.bytes_max = bytes_max;
        self.shrink_to(bytes_max);
    }

    fn shrink_to(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max
            && let Some(oldest) = self.fields.pop_back()
        {
            self.bytes -= oldest.bytes;
        }
    }
}
