//! Parses and validates request headers. Repeated header blocks are cached.

use super::hpack::{Decoder, Field, HpackError, Name};
use crate::grpc_headers::{Deadline, is_grpc, validate_rpc};
use http::header::{CONNECTION, CONTENT_LENGTH, TE, TRANSFER_ENCODING, UPGRADE};
use http::uri::{Authority, PathAndQuery, Scheme};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Uri, Version};
use std::sync::Arc;
use std::time::Duration;

/// The limit on a request's decoded headers. The auth token is the longest header.
pub(super) const HEADERS_BYTES_MAX: usize = 64 * 1024;
/// Cached header blocks per connection.
const CACHED_BLOCKS_MAX: usize = 8;

/// A request's headers and pseudo-headers.
#[derive(Clone, Debug)]
pub struct RequestHead {
    method: Method,
    scheme: Option<Scheme>,
    authority: Option<HeaderValue>,
    path: PathAndQuery,
    headers: HeaderMap,
    /// The `content-length`, if any.
    pub(super) body_bytes: Option<u64>,
    is_valid_rpc: bool,
    /// The `grpc-timeout` of a valid RPC.
    pub(super) timeout: Option<Duration>,
}

/// Why decodable headers are rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InvalidHeaders {
    /// See RFC 9113, section 8.1.1.
    Malformed,
    TooLarge,
}

impl RequestHead {
    /// The path, without a query.
    pub fn path(&self) -> &str {
        self.path.path()
    }

    pub fn headers(&self) -> &HeaderMap {
        &self.headers
    }

    /// Whether this is a gRPC request that [`validate_rpc`] accepts.
    pub fn is_valid_rpc(&self) -> bool {
        self.is_valid_rpc
    }

    /// Method, scheme, path and authority, as the client wrote them.
    pub(crate) fn pseudo_headers(&self) -> [(&'static str, &str); 4] {
        let authority = self.authority.as_ref().map_or("", |value| value.to_str().unwrap_or(""));
        [
            (":method", self.method.as_str()),
            (":scheme", self.scheme.as_ref().map_or("", Scheme::as_str)),
            (":path", self.path.as_str()),
            (":authority", authority),
        ]
    }

    pub(super) fn request(&self, deadline: Option<Deadline>) -> Request<()> {
        let mut request = Request::new(());
        *request.method_mut() = self.method.clone();
        *request.version_mut() = Version::HTTP_2;
        *request.uri_mut() = self.uri();
        *request.headers_mut() = self.headers.clone();
        if let Some(deadline) = deadline {
            request.extensions_mut().insert(deadline);
        }
        request
    }

    fn uri(&self) -> Uri {
        let mut parts = http::uri::Parts::default();
        parts.path_and_query = Some(self.path.clone());
        parts.authority = self.authority.as_ref().and_then(authority);
        // A URI needs both a scheme and an authority, or neither.
        parts.scheme = self.scheme.clone().filter(|_| parts.authority.is_some());
        let path = || Uri::from(self.path.clone());
        if parts.scheme.is_none() {
            return path();
        }
        Uri::from_parts(parts).unwrap_or_else(|_| path())
    }
}

/// Parses `:authority`, replacing invalid characters with `-` if necessary. Old Go clients send their endpoint's URL
/// (`http://127.0.0.1:2379`, clientv3 3.4) or endpoint list (`#initially=[http://127.0.0.1:2379;…]`, 3.5.0). etcd never reads
/// the header, so these clients must be accepted.
fn authority(value: &HeaderValue) -> Option<Authority> {
    let whole = Authority::try_from(value.as_bytes());
    let sanitize = |byte: &u8| match byte {
        byte if byte.is_ascii_alphanumeric() || *byte == b'.' => *byte,
        _ => b'-',
    };
    whole.ok().or_else(|| {
        let name: Vec<u8> = value.as_bytes().iter().map(sanitize).collect();
        Authority::try_from(name.as_slice()).ok()
    })
}

/// A [`RequestHead`] under construction.
#[derive(Debug, Default)]
struct Parts {
    method: Option<Method>,
    scheme: Option<Scheme>,
    authority: Option<HeaderValue>,
    path: Option<PathAndQuery>,
    headers: HeaderMap,
    bytes: usize,
    error: Option<InvalidHeaders>,
}

impl Parts {
    fn add(&mut self, field: &Field) {
        self.bytes += field.bytes;
        if self.bytes > HEADERS_BYTES_MAX {
            // Discard the headers but keep decoding, so that the HPACK table stays in sync.
            self.error = Some(InvalidHeaders::TooLarge);
            self.headers.clear();
        }
        if self.error.is_none() && self.store(field).is_none() {
            self.error = Some(InvalidHeaders::Malformed);
        }
    }

    /// Returns `None` if the field makes the request malformed.
    fn store(&mut self, field: &Field) -> Option<()> {
        let value = field.value.as_ref()?;
        let is_pseudo_header = !matches!(field.name, Name::Field(_));
        if is_pseudo_header && !self.headers.is_empty() {
            return None;
        }
        let bytes = value.as_bytes();
        let is_rejected = match &field.name {
            Name::Method => self.method.replace(Method::from_bytes(bytes).ok()?).is_some(),
            Name::Scheme => self.scheme.replace(Scheme::try_from(bytes).ok()?).is_some(),
            Name::Authority => self.authority.replace(value.clone()).is_some(),
            Name::Path => self.path.replace(path(bytes)?).is_some(),
            Name::Invalid => true,
            Name::Field(name) => {
                if is_connection_specific(name) || (*name == TE && bytes != b"trailers") {
                    return None;
                }
                self.headers.append(name.clone(), value.clone());
                false
            }
        };
        (!is_rejected).then_some(())
    }

    fn finish(self) -> Result<RequestHead, InvalidHeaders> {
        if let Some(error) = self.error {
            return Err(error);
        }
        let method = self.method.ok_or(InvalidHeaders::Malformed)?;
        // CONNECT has no path. It gets the same response as any other unsupported request.
        let is_tunnel = method == Method::CONNECT && self.path.is_none();
        let path = match self.path {
            None if is_tunnel => PathAndQuery::from_static("/"),
            path => path.ok_or(InvalidHeaders::Malformed)?,
        };
        if self.scheme.is_none() && !is_tunnel {
            return Err(InvalidHeaders::Malformed);
        }
        let length = |value: &HeaderValue| value.to_str().ok()?.parse().ok();
        let body_bytes = match self.headers.get(CONTENT_LENGTH) {
            Some(value) => Some(length(value).ok_or(InvalidHeaders::Malformed)?),
            None => None,
        };
        let (scheme, authority, headers) = (self.scheme, self.authority, self.headers);
        // `Some` for a valid RPC, whose timeout is optional in turn.
        let rpc = is_grpc(&headers).then(|| validate_rpc(&method, &headers).ok()).flatten();
        let (is_valid_rpc, timeout) = (rpc.is_some(), rpc.flatten());
        Ok(RequestHead {
            method,
            scheme,
            authority,
            path,
            headers,
            body_bytes,
            is_valid_rpc,
            timeout,
        })
    }
}

fn path(bytes: &[u8]) -> Option<PathAndQuery> {
    let is_path = bytes.first() == Some(&b'/') || bytes == b"*";
    is_path.then(|| PathAndQuery::try_from(bytes).ok()).flatten()
}

/// Connection-specific headers, which HTTP/2 forbids (section 8.2.2).
fn is_connection_specific(name: &HeaderName) -> bool {
    [CONNECTION, TRANSFER_ENCODING, UPGRADE].contains(name)
        || matches!(name.as_str(), "keep-alive" | "proxy-connection")
}

type Parsed = Result<Arc<RequestHead>, InvalidHeaders>;

/// A connection's HPACK decoder, with a cache of parsed header blocks.
#[derive(Debug)]
pub(super) struct HeaderDecoder {
    decoder: Decoder,
    /// Cached header blocks and their parsed form. Only blocks that do not modify the HPACK table are cached, and they
    /// are valid only while the table's generation equals `generation`.
    cache: Vec<(Box<[u8]>, Arc<RequestHead>)>,
    generation: u64,
}

impl HeaderDecoder {
    pub(super) fn new() -> HeaderDecoder {
        HeaderDecoder { decoder: Decoder::new(), cache: Vec::new(), generation: 0 }
    }

    /// The outer error is an HPACK failure, which is fatal for the connection. The inner one affects only the request.
    pub(super) fn read(&mut self, block: &[u8]) -> Result<Parsed, HpackError> {
        if let Some((_, head)) = self.cache.iter().find(|(known, _)| **known == *block) {
            return Ok(Ok(head.clone()));
        }
        let mut parts = Parts::default();
        let before = self.decoder.generation();
        self.decoder.decode(block, |field| parts.add(field))?;
        self.invalidate_cache();
        let head = match parts.finish() {
            Ok(head) => Arc::new(head),
            Err(error) => return Ok(Err(error)),
        };
        if self.decoder.generation() == before {
            self.remember(block, &head);
        }
        Ok(Ok(head))
    }

    /// Decodes and discards trailers, to keep the table in sync.
    pub(super) fn skip(&mut self, block: &[u8]) -> Result<(), HpackError> {
        self.decoder.decode(block, |_| {})?;
        self.invalidate_cache();
        Ok(())
    }

    fn remember(&mut self, block: &[u8], head: &Arc<RequestHead>) {
        if self.cache.len() == CACHED_BLOCKS_MAX {
            self.cache.remove(0);
        }
        self.cache.push((block.into(), head.clone()));
    }

    fn invalidate_cache(&mut self) {
        if self.decoder.generation() != self.generation {
            self.generation = self.decoder.generation();
            self.cache.clear();
        }
    }
}
