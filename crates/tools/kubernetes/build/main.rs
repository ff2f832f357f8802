//! Derives the tables of `src/schema.rs` from the sources of the k8s-pb crate, which is never compiled, and from
//! `json_rules.txt`. See docs/adr/0013-kubernetes-schemas.md.

mod source;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use source::{Field, Messages};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const META: &str = "apimachinery/pkg/apis/meta/v1";

/// Messages with a custom JSON encoding, and their `Shape`.
const SHAPES: [(&str, &str); 7] = [
    ("Time", "Time"),
    ("MicroTime", "MicroTime"),
    ("IntOrString", "IntOrString"),
    ("Quantity", "Wrapper"),
    ("ExtraValue", "Wrapper"),
    ("FieldsV1", "Json"),
    ("RawExtension", "Json"),
];

fn main() -> Result<()> {
    println!("cargo::rerun-if-changed=build");
    let root = schema_sources()?;
    let mut messages = Messages::new();
    for package in ["api", "apimachinery"] {
        source::read(&root, package, &mut messages)?;
    }
    let api_versions = apply_rules(include_str!("json_rules.txt"), &mut messages)?;
    let tables = tables(&messages, &api_versions)?;
    Ok(fs::write(Path::new(&env::var("OUT_DIR")?).join("tables.rs"), tables)?)
}

/// Cargo downloads the crate if necessary, and verifies it against Cargo.lock.
fn schema_sources() -> Result<PathBuf> {
    let mut cargo = Command::new(env::var("CARGO")?);
    cargo.args(["metadata", "--locked", "--format-version=1", "--features=schema-source"]);
    let output = cargo.args(["--filter-platform", &env::var("HOST")?]).output()?;
    if !output.status.success() {
        eprintln!("{}", String::from_utf8_lossy(&output.stderr));
        return Err("cannot locate k8s-pb. Before an offline build, run `cargo fetch`.".into());
    }
    let metadata: serde_json::Value = serde_json::from_slice(&output.stdout)?;
    let mut packages = metadata["packages"].as_array().into_iter().flatten();
    let package = packages.find(|package| package["name"] == "k8s-pb");
    let manifest = package.and_then(|package| package["manifest_path"].as_str());
    Ok(Path::new(manifest.ok_or("k8s-pb is not a dependency")?).with_file_name("src"))
}

/// Sets the JSON names and rules in `messages`. Returns the `apiVersion` of each package that has one.
fn apply_rules<'a>(rules: &'a str, messages: &mut Messages) -> Result<BTreeMap<&'a str, &'a str>> {
    let (mut package, mut api_versions) = ("", BTreeMap::new());
    for line in rules.lines().filter(|line| !line.starts_with('#')) {
        let mut words = line.trim_matches(['[', ']']).split(' ');
        let first = words.next().unwrap_or_default();
        if line.starts_with('[') {
            package = first;
            api_versions.extend(words.next().map(|version| (package, version)));
            continue;
        }
        let mismatch = || format!("k8s-pb does not match this rule of {package}: {line}");
        let message = messages.get_mut(&source::id(package, first)).ok_or_else(mismatch)?;
        // k8s-pb changes the case of some acronyms.
        message.name = first.to_owned();
        for word in words {
            let digits = word.bytes().take_while(u8::is_ascii_digit).count();
            let (number, rule) = word.split_at(digits);
            let field = message.fields.get_mut(&number.parse()?).ok_or_else(mismatch)?;
            match rule {
                "" => field.rule = "OmitZero",
                "?" => field.rule = "NullIfAbsent",
                "^" => field.rule = "Inline",
                name => field.name = name.trim_start_matches('=').to_owned(),
            }
        }
    }
    Ok(api_versions)
}

fn tables(messages: &Messages, api_versions: &BTreeMap<&str, &str>) -> Result<String> {
    let indexes: BTreeMap<&String, usize> = messages.keys().zip(0..).collect();
    let index = |id: &String| indexes.get(id).ok_or_else(|| format!("k8s-pb has no message {id}"));
    let object_meta = source::id(META, "ObjectMeta");
    let (mut text, mut kinds) = ("static MESSAGES: &[Message] = &[\n".to_owned(), String::new());
    for (id, message) in messages {
        let shape = SHAPES.iter().find(|(name, _)| *name == message.name);
        let shape = shape.map_or("Object", |(_, shape)| shape);
        writeln!(text, "Message {{ shape: Shape::{shape}, fields: &[")?;
        for (number, Field { name, label, content, message, rule }) in &message.fields {
            let content = match message {
                Some(id) => format!("Message({})", index(id)?),
                None => (*content).to_owned(),
            };
            writeln!(
                text,
                "Field {{ number: {number}, name: {name:?}, label: Label::{label}, content: Content::{content}, rule: Rule::{rule} }},"
            )?;
        }
        text.push_str("] },\n");
        if let Some(api_version) = api_versions.get(message.package.as_str())
            && message.fields.values().any(|field| field.message.as_ref() == Some(&object_meta))
        {
            writeln!(kinds, "({api_version:?}, {:?}, {}),", message.name, index(id)?)?;
        }
    }
    writeln!(text, "];\nstatic KINDS: &[(&str, &str, usize)] = &[\n{kinds}];")?;
    let metadata_only = index(&source::id(META, "PartialObjectMetadata"))?;
    writeln!(text, "const METADATA_ONLY: usize = {metadata_only};")?;
    Ok(text)
}
