//! The pseudo-headers of every request on standard error, for who sets `GODEBUG=http2debug=1` (or 2) as with etcd.
//!
//! It is how people find out which `:authority` a client sends through their proxies. The lines read as those of Go's
//! HTTP/2 server; other headers, among them tokens, are never shown.

use crate::http2::RequestHead;
use std::fmt::Write as _;
use std::io::Write as _;
use std::sync::LazyLock;

static IS_ON: LazyLock<bool> =
    LazyLock::new(|| std::env::var("GODEBUG").is_ok_and(|settings| asks(&settings)));

/// Whether Go's debug settings ask for it.
fn asks(settings: &str) -> bool {
    settings.split(',').any(|setting| matches!(setting.trim(), "http2debug=1" | "http2debug=2"))
}

/// Shows a request that has come.
pub(crate) fn show(head: &RequestHead) {
    if *IS_ON {
        // Nobody may be reading it any more.
        let _ = std::io::stderr().write_all(lines(head.pseudo_headers()).as_bytes());
    }
}

fn lines(fields: [(&str, &str); 4]) -> String {
    let mut text = String::new();
    for (name, value) in fields {
        let written =
            writeln!(text, "http2: decoded hpack field header field {name:?} = {value:?}");
        written.expect("a text takes everything");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One setting among others turns it on.
    #[test]
    fn settings() {
        assert!(asks("http2debug=2") && asks("madvdontneed=1,http2debug=1"));
        assert!(!asks("http2debug=0") && !asks("") && !asks("xhttp2debug=2"));
    }

    /// Lines read as those of Go.
    #[test]
    fn lines_are_gos() {
        let text =
            lines([(":method", "POST"), (":scheme", "http"), (":path", "/"), (":authority", "a")]);
        let authority = r#"http2: decoded hpack field header field ":authority" = "a""#;
        assert!(text.ends_with(&format!("{authority}\n")), "{text}");
    }
}
