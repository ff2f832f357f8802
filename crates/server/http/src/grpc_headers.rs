//! The request headers that gRPC defines: content type, method and timeout. Validation and error messages match grpc-go's
//! (`grpc-go:internal/transport/http2_server.go`). The JSON gateway has its own rules, in `gateway`.

use http::header::CONTENT_TYPE;
use http::{HeaderMap, Method, StatusCode};
use std::time::{Duration, Instant};
use tonic::Status;

/// When the client's `grpc-timeout` expires. A request with that header carries its deadline as an extension.
///
/// The connection enforces the deadline by dropping the handler, so handlers need not check it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deadline(pub Instant);

impl Deadline {
    /// `None` if the timeout is too long for the clock to represent.
    pub(crate) fn after(start: Instant, timeout: Duration) -> Option<Deadline> {
        start.checked_add(timeout).map(Deadline)
    }

    pub(crate) fn has_passed(self) -> bool {
        self.0 <= Instant::now()
    }
}

/// Whether the content type is gRPC's. `application/grpc-web`, for example, is another protocol.
pub fn is_grpc(headers: &HeaderMap) -> bool {
    let content_type = headers.get(CONTENT_TYPE).map(|value| value.as_bytes());
    let suffix = content_type.and_then(|value| value.strip_prefix(b"application/grpc"));
    matches!(suffix, Some([] | [b'+' | b';', ..]))
}

/// Validates the headers of a gRPC request and returns its timeout, if it has one.
///
/// # Errors
/// The HTTP status and the gRPC status with which to reject the request.
pub fn validate_rpc(
    method: &Method,
    headers: &HeaderMap,
) -> Result<Option<Duration>, (StatusCode, Status)> {
    let timeout = headers.get("grpc-timeout").map(|value| parse_timeout(value.as_bytes()));
    let timeout = timeout.transpose().map_err(|reason| {
        (StatusCode::BAD_REQUEST, Status::internal(format!("malformed grpc-timeout: {reason}")))
    })?;
    if method != Method::POST {
        let text =
            format!("Received a HEADERS frame with :method \"{method}\" which should be POST");
        return Err((StatusCode::METHOD_NOT_ALLOWED, Status::internal(text)));
    }
    Ok(timeout)
}

/// Parses one to eight digits followed by a unit.
fn parse_timeout(value: &[u8]) -> Result<Duration, String> {
    let invalid = |what| format!("transport: timeout {what}: {:?}", String::from_utf8_lossy(value));
    let (digits, unit) = match value {
        [] | [_] => return Err(invalid("string is too short")),
        _ if value.len() > 9 => return Err(invalid("string is too long")),
        [digits @ .., unit] => (digits, unit),
    };
    let unit = match unit {
        b'H' => Duration::from_secs(3600),
        b'M' => Duration::from_secs(60),
        b'S' => Duration::from_secs(1),
        b'm' => Duration::from_millis(1),
        b'u' => Duration::from_micros(1),
        b'n' => Duration::from_nanos(1),
        _ => return Err(invalid("unit is not recognized")),
    };
    if !digits.iter().all(u8::is_ascii_digit) {
        let digits = String::from_utf8_lossy(digits);
        return Err(format!("strconv.ParseUint: parsing {digits:?}: invalid syntax"));
    }
    Ok(unit * digits.iter().fold(0, |count, digit| 10 * count + u32::from(digit - b'0')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_are_parsed() {
        let nanos = |text: &str| parse_timeout(text.as_bytes()).ok().map(|time| time.as_nanos());
        assert_eq!(nanos("0n"), Some(0));
        assert_eq!(nanos("12u"), Some(12_000));
        assert_eq!(nanos("500m"), Some(500_000_000));
        assert_eq!(nanos("02S"), Some(2_000_000_000));
        assert_eq!(nanos("1M"), Some(60_000_000_000));
        assert_eq!(nanos("99999999H"), Some(99_999_999 * 3_600_000_000_000));
        for invalid in ["", "S", "5", "55", "5s", "+5S", "-5S", "1.5S", "123456789S", "5é"] {
            assert_eq!(nanos(invalid), None, "{invalid}");
        }
    }
}
