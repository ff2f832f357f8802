//! The protobuf schema of the built-in kinds, and how it maps to JSON. The build script generates the tables.

pub struct Message {
    pub shape: Shape,
    pub fields: &'static [Field],
}

/// How a message is written in JSON.
#[derive(Clone, Copy)]
pub enum Shape {
    Object,
    Time,
    MicroTime,
    IntOrString,
    /// Written as the value of its only field.
    Wrapper,
    /// Written as the JSON or CBOR document that its only field holds.
    Json,
}

pub struct Field {
    pub number: u32,
    /// The name in JSON.
    pub name: &'static str,
    pub label: Label,
    pub content: Content,
    pub rule: Rule,
}

#[derive(Clone, Copy)]
pub enum Label {
    Single,
    Repeated,
    /// A map from strings to the field's content.
    Map,
}

#[derive(Clone, Copy)]
pub enum Content {
    Bool,
    Integer,
    Text,
    Bytes,
    /// An index for [`message`].
    Message(usize),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Rule {
    /// The field is in JSON exactly if it is stored. This holds for Go pointers, whose zero value is significant.
    Keep,
    /// Go stores the field even if it was never set, and leaves its zero value out of JSON.
    OmitZero,
    NullIfAbsent,
    /// The field's members belong to the enclosing object.
    Inline,
}

include!(concat!(env!("OUT_DIR"), "/tables.rs"));

pub fn message(index: usize) -> &'static Message {
    &MESSAGES[index]
}

/// The protobuf message of a kind. For an unknown kind, only the metadata is decoded, which is field 1 by convention.
pub fn of_kind(api_version: &str, kind: &str) -> &'static Message {
    let known = KINDS.iter().find(|known| (known.0, known.1) == (api_version, kind));
    message(known.map_or(METADATA_ONLY, |known| known.2))
}
