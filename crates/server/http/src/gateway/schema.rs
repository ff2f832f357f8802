//! Lookup tables for the API's messages and methods, built once from `quorate-proto`'s descriptors.

use prost::Message as _;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorSet};
use std::collections::HashMap;

/// The descriptors are unusable. This is a bug in the build, never a client's error.
#[derive(Debug, thiserror::Error)]
pub enum SchemaError {
    #[error("cannot decode the message descriptors: {0}")]
    Encoding(#[from] prost::DecodeError),
    #[error("field {0} has a type that the gateway does not support")]
    Kind(String),
    #[error("{0} is not among the descriptors")]
    Unknown(String),
}

/// A field's type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Bool,
    Int32,
    Int64,
    Uint32,
    Uint64,
    String,
    Bytes,
    /// An index into the schema's enums.
    Enum(usize),
    /// An index into the schema's messages.
    Message(usize),
}

impl Kind {
    /// The name in error texts, as Go prints it.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Bool => "bool",
            Kind::Int32 => "int32",
            Kind::Int64 => "int64",
            Kind::Uint32 => "uint32",
            Kind::Uint64 => "uint64",
            Kind::String => "string",
            Kind::Bytes => "bytes",
            Kind::Enum(_) => "enum",
            Kind::Message(_) => "message",
        }
    }
}

#[derive(Debug)]
pub struct Field {
    pub number: u32,
    /// Name in the `.proto` file, which responses use.
    pub name: String,
    /// Name in camel case, which requests may use.
    pub json_name: String,
    pub kind: Kind,
    pub is_list: bool,
    /// The index and full name of its oneof.
    pub oneof: Option<(usize, String)>,
}

/// A message's fields, sorted by number.
#[derive(Debug, Default)]
pub struct MessageShape {
    pub fields: Vec<Field>,
    by_name: HashMap<String, usize>,
}

impl MessageShape {
    /// The index of the field with this proto or JSON name.
    pub fn find(&self, name: &str) -> Option<usize> {
        self.by_name.get(name).copied()
    }
}

/// An enum's names and numbers, in declaration order.
#[derive(Debug, Default)]
pub struct EnumShape {
    pub values: Vec<(String, i32)>,
}

#[derive(Clone, Copy, Debug)]
pub struct MethodShape {
    /// The index of the request message.
    pub input: usize,
    /// The index of the response message.
    pub output: usize,
    pub is_client_stream: bool,
    pub is_server_stream: bool,
}

#[derive(Debug, Default)]
pub struct Schema {
    messages: Vec<MessageShape>,
    enums: Vec<EnumShape>,
    methods: HashMap<String, MethodShape>,
}

/// Maps full names to indexes while the schema is built.
#[derive(Default)]
struct Names<'a> {
    messages: Vec<(String, &'a DescriptorProto)>,
    enums: Vec<(String, &'a EnumDescriptorProto)>,
}

impl<'a> Names<'a> {
    fn add(&mut self, scope: &str, message: &'a DescriptorProto) {
        let name = format!("{scope}.{}", message.name());
        self.enums.extend(message.enum_type.iter().map(|e| (format!("{name}.{}", e.name()), e)));
        for nested in &message.nested_type {
            self.add(&name, nested);
        }
        self.messages.push((name, message));
    }

    fn message(&self, name: &str) -> Result<usize, SchemaError> {
        let found = self.messages.iter().position(|(known, _)| known == name);
        found.ok_or_else(|| SchemaError::Unknown(name.to_owned()))
    }

    fn kind(&self, field: &FieldDescriptorProto) -> Result<Kind, SchemaError> {
        Ok(match field.r#type() {
            Type::Bool => Kind::Bool,
            Type::Int32 => Kind::Int32,
            Type::Int64 => Kind::Int64,
            Type::Uint32 => Kind::Uint32,
            Type::Uint64 => Kind::Uint64,
            Type::String => Kind::String,
            Type::Bytes => Kind::Bytes,
            Type::Message => Kind::Message(self.message(field.type_name())?),
            Type::Enum => {
                let found = self.enums.iter().position(|(known, _)| known == field.type_name());
                let unknown = || SchemaError::Unknown(field.type_name().to_owned());
                Kind::Enum(found.ok_or_else(unknown)?)
            }
            _ => return Err(SchemaError::Kind(field.name().to_owned())),
        })
    }

    fn shape(&self, name: &str, message: &DescriptorProto) -> Result<MessageShape, SchemaError> {
        let mut shape = MessageShape::default();
        for field in &message.field {
            let oneof = field.oneof_index.and_then(|index| {
                let index = usize::try_from(index).ok()?;
                let oneof = message.oneof_decl.get(index)?.name();
                Some((index, format!("{}.{oneof}", name.trim_start_matches('.'))))
            });
            shape.fields.push(Field {
                number: field.number().unsigned_abs(),
                name: field.name().to_owned(),
                json_name: field.json_name().to_owned(),
                kind: self.kind(field)?,
                is_list: field.label() == Label::Repeated,
                oneof,
            });
        }
        shape.fields.sort_by_key(|field| field.number);
        for (at, field) in shape.fields.iter().enumerate() {
            shape.by_name.insert(field.name.clone(), at);
            shape.by_name.insert(field.json_name.clone(), at);
        }
        Ok(shape)
    }
}

impl Schema {
    /// Builds the schema of the client-facing packages.
    pub fn from_descriptors(encoded: &[u8]) -> Result<Schema, SchemaError> {
        // The gateway does not expose peer and storage messages.
        const INTERNAL: [&str; 6] =
            ["raftpb", "walpb", "snappb", "leasepb", "quoratepb", "membershippb"];
        let set = FileDescriptorSet::decode(encoded)?;
        let mut names = Names::default();
        for file in &set.file {
            let scope = format!(".{}", file.package());
            names.enums.extend(file.enum_type.iter().map(|e| (format!("{scope}.{}", e.name()), e)));
            for message in &file.message_type {
                names.add(&scope, message);
            }
        }
        let is_internal = |name: &str| INTERNAL.contains(&name.split('.').nth(1).unwrap_or(""));
        let mut schema = Schema::default();
        for (name, message) in &names.messages {
            let shape = if is_internal(name) {
                MessageShape::default()
            } else {
                names.shape(name, message)?
            };
            schema.messages.push(shape);
        }
        for (_, shape) in &names.enums {
            let value =
                |v: &prost_types::EnumValueDescriptorProto| (v.name().to_owned(), v.number());
            schema.enums.push(EnumShape { values: shape.value.iter().map(value).collect() });
        }
        for file in &set.file {
            for service in &file.service {
                for method in &service.method {
                    let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                    let shape = MethodShape {
                        input: names.message(method.input_type())?,
                        output: names.message(method.output_type())?,
                        is_client_stream: method.client_streaming(),
                        is_server_stream: method.server_streaming(),
                    };
                    schema.methods.insert(path, shape);
                }
            }
        }
        Ok(schema)
    }

    /// A method by its gRPC path.
    pub fn method(&self, path: &str) -> Option<MethodShape> {
        self.methods.get(path).copied()
    }

    pub fn message(&self, at: usize) -> &MessageShape {
        &self.messages[at]
    }

    pub fn enumeration(&self, at: usize) -> &EnumShape {
        &self.enums[at]
    }
}
