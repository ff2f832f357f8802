//! Helpers for adding lines to a file in its existing line-ending style, LF or CRLF.

pub(super) fn newline(text: &str) -> &'static str {
    if text.contains("\r\n") { "\r\n" } else { "\n" }
}

pub(super) fn append_line(text: &mut String, line: &str) {
    let newline = newline(text);
    if !text.is_empty() && !text.ends_with('\n') {
        text.push_str(newline);
    }
    text.extend([line, newline]);
}
