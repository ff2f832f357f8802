//! Reads messages from the structs that prost generated for k8s-pb. Anything unexpected fails the build.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use crate::Result;

/// By [`id`].
pub type Messages = BTreeMap<String, Message>;

pub struct Message {
    /// For example `api/core/v1`.
    pub package: String,
    pub name: String,
    pub fields: BTreeMap<u32, Field>,
}

/// `label`, `content` and `rule` name variants of the enums in `src/schema.rs`.
pub struct Field {
    pub name: String,
    pub label: &'static str,
    pub content: &'static str,
    /// The [`id`] of the content, if that is a message.
    pub message: Option<String>,
    pub rule: &'static str,
}

pub fn id(package: &str, name: &str) -> String {
    format!("{package}/{}", name.to_lowercase())
}

/// Reads `package` and all packages below it.
pub fn read(root: &Path, package: &str, messages: &mut Messages) -> Result<()> {
    let directory = root.join(package);
    for entry in fs::read_dir(&directory)? {
        let entry = entry?;
        if entry.path().is_dir() {
            read(root, &format!("{package}/{}", entry.file_name().display()), messages)?;
        }
    }
    let text = fs::read_to_string(directory.join("mod.rs"))?;
    let code: String = text.lines().map(str::trim).filter(|line| !line.starts_with("//")).collect();
    for definition in code.split("pub struct ").skip(1) {
        let (name, body) = definition.split_once(" {").ok_or("a struct has no body")?;
        let body = body.split('}').next().unwrap_or_default();
        let fields = body.split("#[prost(").skip(1).map(|text| {
            field(package, text).ok_or_else(|| format!("cannot parse a field of {name}: {text}"))
        });
        let fields = fields.collect::<std::result::Result<_, _>>()?;
        let message = Message { package: package.to_owned(), name: name.to_owned(), fields };
        messages.insert(id(package, name), message);
    }
    Ok(())
}

/// Parses text such as `message, optional, tag = "2")]pub volume_source: Option<VolumeSource>,`.
fn field(package: &str, text: &str) -> Option<(u32, Field)> {
    let (attribute, declaration) = text.split_once(")]pub ")?;
    let (name, rust_type) = declaration.split_once(':')?;
    let number = attribute.split_once("tag = \"")?.1.strip_suffix('"')?.parse().ok()?;
    let (label, content) = match attribute.strip_prefix("btree_map = \"string, ") {
        Some(content) => ("Map", content),
        None if attribute.contains("repeated") => ("Repeated", attribute),
        None => ("Single", attribute),
    };
    let content = match content.split([',', ' ', '"']).next()? {
        "bool" => "Bool",
        "int32" | "int64" => "Integer",
        "string" => "Text",
        "bytes" => "Bytes",
        "message" => "Message",
        _ => return None,
    };
    let message = match content {
        "Message" => Some(resolve(package, rust_type)?),
        _ => None,
    };
    Some((number, Field { name: camel_case(name), label, content, message, rule: "Keep" }))
}

/// The [`id`] of the innermost type argument.
fn resolve(package: &str, rust_type: &str) -> Option<String> {
    let path = rust_type.rsplit(['<', '>', ',', ' ']).find(|part| !part.is_empty())?;
    let mut segments: Vec<&str> = package.split('/').collect();
    for segment in path.split("::") {
        match segment {
            "super" => segments.truncate(segments.len().checked_sub(1)?),
            _ => segments.push(segment),
        }
    }
    let name = segments.pop()?;
    Some(id(&segments.join("/"), name))
}

fn camel_case(name: &str) -> String {
    let mut words = name.trim_start_matches("r#").split('_');
    let first = words.next().unwrap_or_default().to_owned();
    words.fold(first, |name, word| {
        let (initial, rest) = word.split_at(word.len().min(1));
        name + &initial.to_uppercase() + rest
    })
}
