//! Parses URL-encoded forms in queries and bodies like Go's `ParseForm`, so that odd requests from old clients behave as in etcd.

use quorate_http::{RequestBody, RequestBudget};
use quorate_v2::{Code, V2Error};
use std::sync::Arc;

const BODY_MAX: usize = 10 << 20;
/// Bytes charged to the request budget in addition to the body.
const REQUEST_BYTES: usize = 1024;
/// The only content type whose body is read.
const FORM: &str = "application/x-www-form-urlencoded";

/// Name-value pairs in order. The first of duplicate names wins.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Form(Vec<(Vec<u8>, Vec<u8>)>);

fn refused(reason: impl Into<bytes::Bytes>) -> V2Error {
    V2Error::of_request(Code::InvalidForm, reason)
}

impl Form {
    pub fn get(&self, name: &str) -> Option<&[u8]> {
        let found = self.0.iter().find(|(known, _)| known == name.as_bytes());
        found.map(|(_, value)| value.as_slice())
    }

    /// Parses `text` and appends its pairs.
    pub fn read(&mut self, text: &[u8]) -> Result<(), V2Error> {
        let parts = text.split(|byte| *byte == b'&').filter(|part| !part.is_empty());
        for part in parts {
            if part.contains(&b';') {
                return Err(refused("invalid semicolon separator in query"));
            }
            let equals_at = part.iter().position(|byte| *byte == b'=').unwrap_or(part.len());
            let value = part.get(equals_at + 1..).unwrap_or_default();
            self.0.push((unescape(&part[..equals_at], true)?, unescape(value, true)?));
        }
        Ok(())
    }
}

/// Decodes `%XX`, and in forms also `+` as a space.
///
/// # Errors
/// A percent sign is not followed by two hex digits.
pub fn unescape(text: &[u8], is_form: bool) -> Result<Vec<u8>, V2Error> {
    let digit = |byte: u8| char::from(byte).to_digit(16).and_then(|digit| u8::try_from(digit).ok());
    let mut out = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some((&byte, tail)) = rest.split_first() {
        rest = tail;
        match (byte, tail) {
            (b'%', [high, low, tail @ ..]) if digit(*high).is_some() && digit(*low).is_some() => {
                out.push(digit(*high).unwrap_or(0) << 4 | digit(*low).unwrap_or(0));
                rest = tail;
            }
            (b'%', _) => {
                let wrong = [b"%", &tail[..tail.len().min(2)]].concat();
                let wrong = String::from_utf8_lossy(&wrong).into_owned();
                return Err(refused(format!("invalid URL escape {wrong:?}")));
            }
            (b'+', _) if is_form => out.push(b' '),
            _ => out.push(byte),
        }
    }
    Ok(out)
}

/// Whether a body of this type is a form.
///
/// # Errors
/// The content type has malformed parameters.
pub fn is_form(content_type: &[u8]) -> Result<bool, V2Error> {
    let text = String::from_utf8_lossy(content_type);
    let mut parts = text.split(';').map(str::trim);
    let kind = parts.next().unwrap_or_default();
    let is_well_formed = |part: &str| {
        part.split_once('=').is_some_and(|(name, value)| !name.is_empty() && !value.is_empty())
    };
    if !parts.filter(|part| !part.is_empty()).all(is_well_formed) {
        return Err(refused("mime: invalid media parameter"));
    }
    Ok(kind.eq_ignore_ascii_case(FORM))
}

/// Reads a body to its end.
///
/// # Errors
/// The body is too large or incomplete, or the request budget is exhausted.
pub async fn read_body(
    body: RequestBody,
    budget: &Arc<RequestBudget>,
    bytes_max: usize,
) -> Result<Vec<u8>, V2Error> {
    use http_body_util::BodyExt as _;
    let mut body = body.with_budget(budget.clone());
    let mut bytes = Vec::new();
    loop {
        body.keep(REQUEST_BYTES + bytes.len());
        let Some(frame) = body.frame().await else { return Ok(bytes) };
        let frame = frame.map_err(|error| refused(error.to_string()))?;
        let data = frame.into_data().unwrap_or_default();
        if bytes.len() + data.len() > bytes_max {
            return Err(refused("http: POST too large"));
        }
        bytes.extend_from_slice(&data);
    }
}

/// Reads a body that is a form.
///
/// # Errors
/// As [`read_body`].
pub async fn read_form(body: RequestBody, budget: &Arc<RequestBudget>) -> Result<Vec<u8>, V2Error> {
    read_body(body, budget, BODY_MAX).await
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Covers plus signs, escapes, missing values and duplicate names.
    #[test]
    fn forms_are_read() {
        let mut form = Form::default();
        form.read(b"value=a+b%2Bc&&dir&value=x&%61=%ff").unwrap();
        assert_eq!(form.get("value"), Some(&b"a b+c"[..]));
        assert_eq!((form.get("dir"), form.get("a")), (Some(&b""[..]), Some(&b"\xff"[..])));
        assert_eq!(form.get("nothing"), None);
    }

    /// The messages are Go's.
    #[test]
    fn malformed_forms_are_rejected() {
        for (text, reason) in [
            ("a=%zz1", "invalid URL escape \"%zz\""),
            ("a=%f", "invalid URL escape \"%f\""),
            ("a=1;b=2", "invalid semicolon separator in query"),
        ] {
            assert_eq!(Form::default().read(text.as_bytes()).unwrap_err().cause, reason);
        }
        assert_eq!(unescape(b"a+%2f", false).unwrap(), b"a+/");
    }

    /// The content type is case-insensitive and may have parameters.
    #[test]
    fn types_of_bodies() {
        assert!(is_form(b"Application/X-www-form-urlencoded; charset=utf-8").unwrap());
        assert!(!is_form(b"application/json").unwrap() && !is_form(b"").unwrap());
        assert!(is_form(b"application/x-www-form-urlencoded; charset").is_err());
    }
}
