//! Prepares a value for output: decrypted, decoded and masked. Every value that `get` and `diff` print passes through here.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use clap::Args;
use quorate_advice::text::{is_printable, printable};
use quorate_kubernetes::{
    Encrypted, EncryptionConfig, Object, SECRETS_PREFIX, Undecrypted, is_secret,
};
use serde_json::{Value, json};

/// Bytes per line of a binary value.
const BINARY_LINE_BYTES: usize = 48;

#[derive(Args, Clone, Copy, Debug)]
pub struct ValueFlags {
    /// Show the data of Kubernetes Secrets
    #[arg(long)]
    pub reveal: bool,
    /// Show the managedFields of Kubernetes objects
    #[arg(long)]
    show_managed_fields: bool,
}

/// A value that is ready to print: the stored bytes, and their decrypted and decoded content.
pub struct Shown {
    pub stored: Bytes,
    pub content: Content,
    /// Whether this is a Secret that must not be printed.
    pub is_masked: bool,
    flags: ValueFlags,
}

pub enum Content {
    Object(Object),
    /// Any other plaintext.
    Bytes(Vec<u8>),
    Undecrypted(Undecrypted),
}

impl Shown {
    pub fn new(
        key: &[u8],
        stored: Bytes,
        flags: ValueFlags,
        encryption: &EncryptionConfig,
    ) -> Self {
        let (content, is_secret) = match encryption.decrypt(key, &stored) {
            Ok(plain) => (
                Object::decode(&plain)
                    .map_or_else(|| Content::Bytes(plain.to_vec()), Content::Object),
                is_secret(&plain) || key.starts_with(SECRETS_PREFIX.as_bytes()),
            ),
            Err(error) => (Content::Undecrypted(error), false),
        };
        Self { stored, content, is_masked: is_secret && !flags.reveal, flags }
    }

    /// The object with its Secret data masked. In a diff, `versus` holds the value on the other side and the label for this side.
    fn object(&self, versus: Option<(&Self, &str)>) -> Option<Object> {
        let Content::Object(object) = &self.content else { return None };
        let mut object = object.clone();
        match versus {
            _ if !self.is_masked => {}
            Some((Self { content: Content::Object(other), .. }, label)) => {
                object.mask_changes(other, label)
            }
            _ => object.mask(),
        }
        Some(object)
    }

    /// The value as lines that are safe for a terminal. In a diff, `versus` is the other side's value and this side's label.
    pub fn lines(&self, versus: Option<(&Self, &str)>) -> Vec<String> {
        match (self.object(versus), &self.content) {
            (Some(object), _) if self.flags.show_managed_fields => object.full_yaml(),
            (Some(object), _) => object.yaml(),
            (_, Content::Undecrypted(error)) => vec![format!("({error})")],
            (_, Content::Bytes(bytes)) if !self.is_masked => escaped_lines(bytes),
            _ => vec!["***".into()],
        }
    }

    /// Adds the value's fields to a JSON object.
    pub fn add_json(&self, versus: Option<(&Self, &str)>, fields: &mut Value) {
        fields["value_base64"] = (!self.is_masked).then(|| STANDARD.encode(&self.stored)).into();
        fields["masked"] = self.is_masked.into();
        if let Some(Encrypted { provider, key, .. }) = Encrypted::of(&self.stored) {
            let error = match &self.content {
                Content::Undecrypted(error) => Some(error.reason),
                _ => None,
            };
            fields["encryption"] = json!({"provider": provider, "key": key, "error": error});
        }
        if let Some(object) = self.object(versus) {
            fields["unknown_fields"] = object.unknown_fields().into();
            fields["object"] = object.json().clone();
            if let Some(metadata) = fields["object"]["metadata"].as_object_mut()
                && !self.flags.show_managed_fields
            {
                metadata.remove("managedFields");
            }
        }
    }
}

/// Splits a value into lines. Text is left unchanged, and binary data is escaped.
fn escaped_lines(value: &[u8]) -> Vec<String> {
    // A value counts as text if it has only printable characters, newlines and tabs.
    let is_safe = |letter| is_printable(letter) || matches!(letter, '\n' | '\t');
    match std::str::from_utf8(value) {
        Ok(text) if text.chars().all(is_safe) => text.split('\n').map(str::to_owned).collect(),
        _ => value.chunks(BINARY_LINE_BYTES).map(printable).collect(),
    }
}
