//! Prints each request's pseudo-headers to stderr if `GODEBUG=http2debug=1` (or 2) is set, as etcd does.
//!
//! Operators use this to see which `:authority` a client sends through a proxy. The format is that of Go's HTTP/2 server. Other
//! headers, which may contain tokens, are never printed.

use crate::http2::RequestHead;
use std::fmt::Write as _;
use std::io::Write as _;
use std::sync::LazyLock;

static IS_ON: LazyLock<bool> =
    LazyLock::new(|| std::env::var("GODEBUG").is_ok_and(|settings| enables_debug(&settings)));

fn enables_debug(settings: &str) -> bool {
    settings.split(',').any(|setting| matches!(setting.trim(), "http2debug=1" | "http2debug=2"))
}

pub(crate) fn show(head: &RequestHead) {
    if *IS_ON {
        // stderr may be closed.
        let _ = std::io::stderr().write_all(lines(head.pseudo_headers()).as_bytes());
    }
}

fn lines(fields: [(&str, &str); 4]) -> String {
    let mut text = String::new();
    for (name, value) in fields {
        let written =
            writeln!(text, "http2: decoded hpack field header field {name:?} = {value:?}");
        written.expect("writing to a String cannot fail");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn godebug_is_parsed() {
        assert!(enables_debug("http2debug=2") && enables_debug("madvdontneed=1,http2debug=1"));
        assert!(
            !enables_debug("http2debug=0") && !enables_debug("") && !enables_debug("xhttp2debug=2")
        );
    }

    #[test]
    fn output_matches_go() {
        let text =
            lines([(":method", "POST"), (":scheme", "http"), (":path", "/"), (":authority", "a")]);
        let authority = r#"http2: decoded hpack field header field ":authority" = "a""#;
        assert!(text.ends_with(&format!("{authority}\n")), "{text}");
    }
}
