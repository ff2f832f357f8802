//! A hex dump with an ASCII column.

/// Sixteen bytes per line, like `xxd`.
pub fn lines(value: &[u8]) -> Vec<String> {
    let to_ascii = |byte: &u8| {
        if byte.is_ascii_graphic() || *byte == b' ' { char::from(*byte) } else { '.' }
    };
    let line = |(at, chunk): (usize, &[u8])| {
        let hex: Vec<_> = chunk.iter().map(|byte| format!("{byte:02x}")).collect();
        let text: String = chunk.iter().map(to_ascii).collect();
        format!("{:06x}  {:<47}  {text}", at * 16, hex.join(" "))
    };
    value.chunks(16).enumerate().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line() {
        assert!(lines(b"k8s\0")[0].starts_with("000000  6b 38 73 00"));
        assert!(lines(b"k8s\0")[0].ends_with("  k8s."));
    }
}
