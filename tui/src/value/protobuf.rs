//! Parses protobuf without a schema, into field numbers and raw contents.

#[derive(Debug, Clone, PartialEq)]
pub struct Field<'a> {
    /// Its number in the schema.
    pub number: u64,
    pub content: Content<'a>,
}

/// A field's content, by wire type.
#[derive(Debug, Clone, PartialEq)]
pub enum Content<'a> {
    Number(u64),
    /// Eight bytes.
    Fixed64([u8; 8]),
    /// Four bytes.
    Fixed32([u8; 4]),
    /// Text, bytes or a message.
    Bytes(&'a [u8]),
}

fn number(bytes: &mut &[u8]) -> Option<u64> {
    let mut value = 0_u64;
    for shift in (0..64).step_by(7) {
        let (first, rest) = bytes.split_first()?;
        *bytes = rest;
        value |= u64::from(first & 0x7f) << shift;
        if first & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}

fn take<'a>(bytes: &mut &'a [u8], length: usize) -> Option<&'a [u8]> {
    let (taken, rest) = bytes.split_at_checked(length)?;
    *bytes = rest;
    Some(taken)
}

/// The fields of a message, or `None` if the bytes are not valid protobuf.
pub fn fields(mut bytes: &[u8]) -> Option<Vec<Field<'_>>> {
    let mut fields = Vec::new();
    while !bytes.is_empty() {
        let key = number(&mut bytes)?;
        let content = match key & 7 {
            0 => Content::Number(number(&mut bytes)?),
            1 => Content::Fixed64(take(&mut bytes, 8)?.try_into().ok()?),
            2 => {
                let length = usize::try_from(number(&mut bytes)?).ok()?;
                Content::Bytes(take(&mut bytes, length)?)
            }
            5 => Content::Fixed32(take(&mut bytes, 4)?.try_into().ok()?),
            _ => return None,
        };
        if key >> 3 == 0 {
            return None;
        }
        fields.push(Field { number: key >> 3, content });
    }
    Some(fields)
}

/// The text of the first field with this number.
pub fn text<'a>(fields: &[Field<'a>], number: u64) -> Option<&'a str> {
    std::str::from_utf8(bytes(fields, number)?).ok()
}

/// The bytes of the first field with this number.
pub fn bytes<'a>(fields: &[Field<'a>], number: u64) -> Option<&'a [u8]> {
    fields.iter().find(|field| field.number == number).and_then(|field| match field.content {
        Content::Bytes(bytes) => Some(bytes),
        Content::Number(_) | Content::Fixed64(_) | Content::Fixed32(_) => None,
    })
}
