//! Shell-style word splitting and quoting, so that text can be copied between the palette and a shell.

use std::iter::Peekable;
use std::str::Chars;

use quorate_cluster::plan::shell_word;

/// Splits a line into words. Quotes preserve spaces and newlines. A backslash escapes the next character, but inside
/// double quotes only if that character is special. `$'…'` interprets escape sequences, so a word may hold any bytes.
pub fn split(line: &str) -> Result<Vec<Vec<u8>>, String> {
    let mut words = Vec::new();
    let mut word: Option<Vec<u8>> = None;
    let mut quote = None;
    let mut letters = line.chars().peekable();
    while let Some(letter) = letters.next() {
        match (letter, quote) {
            (_, Some(open)) if letter == open => quote = None,
            ('\\', None | Some('"')) => {
                let next = letters.next().ok_or("the line ends with a backslash")?;
                let word = word.get_or_insert_default();
                if quote.is_some() && !matches!(next, '"' | '\\' | '$' | '`') {
                    word.push(b'\\');
                }
                push(word, next);
            }
            (_, Some(_)) => push(word.get_or_insert_default(), letter),
            ('$', None) if letters.next_if_eq(&'\'').is_some() => {
                word.get_or_insert_default().extend(escaped(&mut letters)?);
            }
            ('"' | '\'', None) => {
                quote = Some(letter);
                word.get_or_insert_default();
            }
            (' ' | '\n' | '\t', None) => words.extend(word.take()),
            (_, None) => push(word.get_or_insert_default(), letter),
        }
    }
    if let Some(open) = quote {
        return Err(format!("a quote is not closed: {open}"));
    }
    words.extend(word);
    Ok(words)
}

fn push(word: &mut Vec<u8>, letter: char) {
    word.extend(letter.encode_utf8(&mut [0; 4]).bytes());
}

/// Decodes the text between `$'` and the closing quote.
fn escaped(letters: &mut Peekable<Chars<'_>>) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    loop {
        let letter = letters.next().ok_or("a quote is not closed: $'")?;
        match letter {
            '\'' => break,
            '\\' => {}
            _ => {
                push(&mut bytes, letter);
                continue;
            }
        }
        bytes.push(match letters.next().ok_or("the line ends with a backslash")? {
            'n' => b'\n',
            't' => b'\t',
            'r' => b'\r',
            'e' => 0x1b,
            'x' => number(0, 16, 2, letters),
            digit @ '0'..='7' => number(digit as u8 - b'0', 8, 2, letters),
            other if other.is_ascii() => other as u8,
            other => return Err(format!("unknown escape sequence \\{other}")),
        });
    }
    Ok(bytes)
}

/// Parses up to `n_max` more digits of a numeric escape as one byte. `first` is the value of the digit already read, or
/// 0.
fn number(first: u8, radix: u8, n_max: usize, letters: &mut Peekable<Chars<'_>>) -> u8 {
    let mut value = first;
    for _ in 0..n_max {
        let is_digit = |letter: &char| letter.is_digit(u32::from(radix));
        let Some(digit) = letters.next_if(is_digit).and_then(|letter| letter.to_digit(16)) else {
            break;
        };
        value = value.wrapping_mul(radix).wrapping_add(digit as u8);
    }
    value
}

/// Quotes a word so that [`split`] returns it unchanged.
pub fn quoted(word: &str) -> String {
    quoted_key(word.as_bytes())
}

/// Like [`quoted`], for a key that may not be text. The dashboard expands nothing, so fewer words need quotes than in a shell.
pub fn quoted_key(key: &[u8]) -> String {
    match std::str::from_utf8(key) {
        Ok(word) if !word.is_empty() && !word.contains([' ', '\n', '\t', '"', '\'', '\\']) => {
            word.to_owned()
        }
        _ => shell_word(key),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lines split as in a shell, and quoted words survive a round trip.
    #[test]
    fn lines_are_split() {
        let words = |line: &str| -> Vec<String> {
            split(line).unwrap().into_iter().map(|word| String::from_utf8(word).unwrap()).collect()
        };
        assert_eq!(words("put /a 'b c'  d\\ e \"\""), ["put", "/a", "b c", "d e", ""]);
        assert!(split("keys 'open").unwrap_err().contains("not closed"));
        assert!(split("keys $'open").unwrap_err().contains("not closed"));
        assert_eq!(split(&quoted_key(b"\0a'7\xff")).unwrap(), [b"\0a'7\xff"]);
        assert_eq!(words(r"a$'\x41\n\1017'b"), ["aA\nA7b"]);
        for word in [
            "",
            "a b",
            "it's",
            r"back\slash",
            "\"",
            "plain",
            "a$b",
            "line\nend",
            "\u{1b}[31m7",
            "größe\u{202e}",
        ] {
            assert_eq!(words(&quoted(word)), [word]);
            assert_eq!(words(&shell_word(word.as_bytes())), [word], "as it is copied");
        }
    }
}
