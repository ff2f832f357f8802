//! Parses the parameters of a `/v2/keys` request, validating them in the same order as etcd.

use super::form::Form;
use bytes::Bytes;
use http::Method;
use quorate_v2::{Code, Path, Request, V2Error, WatchOptions};

/// Limits on a path's depth and length. Each implicitly created directory stores a row with its full path.
const PATH_DEPTH_MAX: usize = 256;
const PATH_BYTES_MAX: usize = 8 * 1024;
/// One second in nanoseconds.
const SECOND: i64 = 1_000_000_000;

#[derive(Clone, Debug)]
pub enum KeyRequest {
    Read {
        path: Path,
        is_recursive: bool,
        /// Whether the read is linearizable.
        is_quorum: bool,
    },
    Wait(WatchOptions),
    Write {
        request: Box<Request>,
        /// `noValueOnSuccess`: the response may omit the node.
        omits_values: bool,
    },
}

fn refused(code: Code, cause: impl Into<Bytes>) -> V2Error {
    V2Error::of_request(code, cause)
}

/// The parameters, by etcd's names.
struct Parameters<'a>(&'a Form);

impl Parameters<'_> {
    fn text(&self, name: &str) -> Bytes {
        Bytes::copy_from_slice(self.0.get(name).unwrap_or_default())
    }

    fn number(&self, name: &str, code: Code) -> Result<Option<u64>, V2Error> {
        let Some(value) = self.0.get(name) else { return Ok(None) };
        let is_digits = value.iter().all(u8::is_ascii_digit);
        let number = std::str::from_utf8(value).ok().and_then(|value| value.parse().ok());
        let number = number.filter(|_| is_digits);
        number.map(Some).ok_or_else(|| refused(code, format!("invalid value for {name:?}")))
    }

    /// `quote` surrounds the name in the error message.
    fn optional_bool(&self, name: &str, quote: &str) -> Result<Option<bool>, V2Error> {
        match self.0.get(name) {
            None => Ok(None),
            Some(b"1" | b"t" | b"T" | b"TRUE" | b"true" | b"True") => Ok(Some(true)),
            Some(b"0" | b"f" | b"F" | b"FALSE" | b"false" | b"False") => Ok(Some(false)),
            Some(_) => {
                let cause = format!("invalid value for {quote}{name}{quote}");
                Err(refused(Code::InvalidField, cause))
            }
        }
    }

    fn boolean(&self, name: &str) -> Result<bool, V2Error> {
        Ok(self.optional_bool(name, "\"")?.unwrap_or(false))
    }
}

/// Parses a request that arrived at `now` (Unix nanoseconds).
///
/// # Errors
/// The first invalid parameter.
pub fn parse(method: &Method, path: &[u8], form: &Form, now: i64) -> Result<KeyRequest, V2Error> {
    let params = Parameters(form);
    let prev_index = params.number("prevIndex", Code::IndexIsNoNumber)?.unwrap_or(0);
    let since = params.number("waitIndex", Code::IndexIsNoNumber)?.unwrap_or(0);
    let recursive = params.boolean("recursive")?;
    params.boolean("sorted")?;
    let [is_wait, is_directory, is_quorum, is_stream] = [
        params.boolean("wait")?,
        params.boolean("dir")?,
        params.boolean("quorum")?,
        params.boolean("stream")?,
    ];
    if is_wait && method != Method::GET {
        return Err(refused(Code::InvalidField, "\"wait\" can only be used with GET requests"));
    }
    if form.get("prevValue").is_some_and(<[u8]>::is_empty) {
        return Err(refused(Code::PrevValueRequired, "\"prevValue\" cannot be empty"));
    }
    let omits_values = params.boolean("noValueOnSuccess")?;
    let has_ttl = form.get("ttl").is_some_and(|ttl| !ttl.is_empty());
    let ttl = if has_ttl { params.number("ttl", Code::TtlIsNoNumber)? } else { None };
    let prev_exist = params.optional_bool("prevExist", "")?;
    let refresh = params.optional_bool("refresh", "")?;
    if refresh == Some(true) {
        if form.get("value").is_some_and(|value| !value.is_empty()) {
            let cause = "A value was provided on a refresh";
            return Err(refused(Code::RefreshWithValue, cause));
        }
        if ttl.is_none() {
            return Err(refused(Code::RefreshWithoutTtl, "No TTL value set"));
        }
    }
    let path = Path::new(path);
    // `quorum` takes precedence over `wait`.
    match *method {
        Method::GET if is_wait && !is_quorum => {
            return Ok(KeyRequest::Wait(WatchOptions {
                path,
                is_recursive: recursive,
                is_stream,
                since,
            }));
        }
        Method::GET | Method::HEAD => {
            return Ok(KeyRequest::Read { path, is_recursive: recursive, is_quorum });
        }
        _ => check_size(&path)?,
    }
    let request = Request {
        method: method.as_str().to_owned(),
        path: path.to_entry(),
        value: params.text("value"),
        is_directory,
        prev_value: params.text("prevValue"),
        prev_index,
        prev_exist,
        expires_at: ttl.map_or(0, |ttl| expiry_time(now, ttl)),
        recursive,
        time: now,
        refresh,
        ..Request::default()
    };
    Ok(KeyRequest::Write { request: Box::new(request), omits_values })
}

/// The expiry time for a TTL in seconds. Returns 0 (never) on overflow.
fn expiry_time(now: i64, ttl: u64) -> i64 {
    let ttl_nanos = i64::try_from(ttl).ok().and_then(|ttl| ttl.checked_mul(SECOND));
    ttl_nanos.and_then(|ttl_nanos| now.checked_add(ttl_nanos)).unwrap_or(0)
}

fn check_size(path: &Path) -> Result<(), V2Error> {
    let cause = if path.depth() > PATH_DEPTH_MAX {
        format!("the key has more than {PATH_DEPTH_MAX} path segments")
    } else if path.bytes().len() > PATH_BYTES_MAX {
        format!("the key is longer than {PATH_BYTES_MAX} bytes")
    } else {
        return Ok(());
    };
    Err(refused(Code::InvalidField, cause))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(method: Method, text: &str) -> Result<KeyRequest, V2Error> {
        let mut form = Form::default();
        form.read(text.as_bytes()).unwrap();
        parse(&method, b"/a", &form, SECOND)
    }

    /// With several invalid parameters, the error is the one that etcd reports.
    #[test]
    fn errors_are_reported_in_etcds_order() {
        let all = [
            ("prevIndex=-1", 203),
            ("recursive", 209),
            ("wait=1", 209),
            ("prevValue=", 201),
            ("noValueOnSuccess=x", 209),
            ("ttl=1s", 202),
            ("prevExist=maybe", 209),
            ("refresh=true&value=x", 211),
            ("refresh=true", 212),
        ];
        for (at, (_, code)) in all.iter().enumerate() {
            let rest: Vec<&str> = all[at..].iter().map(|(text, _)| *text).collect();
            let refusal = parsed(Method::PUT, &rest.join("&")).unwrap_err();
            assert_eq!(refusal.code as u16, *code, "{rest:?}");
        }
    }

    /// A TTL counts from now. An empty or overflowing TTL means no expiry.
    #[test]
    fn ttls_become_expiry_times() {
        let end = |text: &str| match parsed(Method::PUT, text).unwrap() {
            KeyRequest::Write { request, .. } => request.expires_at,
            other => panic!("{other:?}"),
        };
        assert_eq!((end("ttl=5"), end("ttl="), end("ttl=0")), (6 * SECOND, 0, SECOND));
        assert_eq!((end("ttl=99999999999"), end("ttl=18446744073709551615")), (0, 0));
    }

    /// Writing a path that would create too many rows is rejected, but reading it is not.
    #[test]
    fn deep_paths_are_rejected() {
        let deep = "/a".repeat(PATH_DEPTH_MAX + 1);
        let form = Form::default();
        assert!(parse(&Method::PUT, deep.as_bytes(), &form, 0).is_err());
        assert!(parse(&Method::GET, deep.as_bytes(), &form, 0).is_ok());
        assert!(parse(&Method::PUT, &deep.as_bytes()[2..], &form, 0).is_ok());
        assert!(parse(&Method::PUT, &[b'a'; PATH_BYTES_MAX], &form, 0).is_err());
    }
}
