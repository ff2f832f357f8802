//! Decrypts values that the API server encrypted at rest, with the keys in its `EncryptionConfiguration` file.

use std::borrow::Cow;
use std::fmt;
use std::path::{Path, PathBuf};

use aws_lc_rs::cipher::{DecryptionContext, PaddedBlockDecryptingKey, UnboundCipherKey};
use aws_lc_rs::{aead, cipher, constant_time};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use poly1305::Poly1305;
use poly1305::universal_hash::KeyInit as _;
use salsa20::XSalsa20;
use salsa20::cipher::{KeyIvInit as _, StreamCipher as _};
use serde_yaml_ng::Value;

use crate::{Object, Resource, kind_of};

const PREFIX: &[u8] = b"k8s:enc:";

/// Takes the secret, the etcd key and the data after the header.
type Decrypt = fn(&[u8], &[u8], &[u8]) -> Option<Vec<u8>>;

/// The providers whose keys are in the file.
const PROVIDERS: [(&str, Decrypt); 3] =
    [("aescbc", aes_cbc), ("aesgcm", aes_gcm), ("secretbox", secretbox)];

/// The header of an encrypted value, `k8s:enc:PROVIDER:VERSION:NAME:`. Its parts are escaped for a terminal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Encrypted {
    pub provider: String,
    pub version: String,
    /// The name of the key. For `kms`, the name of the plugin.
    pub key: String,
}

impl Encrypted {
    /// Whether only the API server can decrypt it, through a plugin.
    pub fn is_kms(&self) -> bool {
        self.provider == "kms"
    }

    pub fn of(value: &[u8]) -> Option<Self> {
        let mut parts = value.strip_prefix(PREFIX)?.splitn(3, |byte| *byte == b':');
        Some(Self {
            provider: parts.next()?.escape_ascii().to_string(),
            version: parts.next()?.escape_ascii().to_string(),
            key: key_name(parts.next()?)?.escape_ascii().to_string(),
        })
    }
}

/// The name at the start of `NAME:DATA`. k3s and RKE2 end a rotated key's name with an RFC 3339 time, which has colons too.
fn key_name(rest: &[u8]) -> Option<&[u8]> {
    let colon = rest.iter().position(|byte| *byte == b':')?;
    let follows = |pattern: &str| {
        let shape =
            rest[colon..].iter().map(|byte| if byte.is_ascii_digit() { b'0' } else { *byte });
        shape.take(pattern.len()).eq(pattern.bytes())
    };
    let time = [":00:00Z:", ":00:00+00:00:", ":00:00-00:00:"].into_iter().find(|end| follows(end));
    Some(&rest[..colon + time.map_or(0, |end| end.len() - 1)])
}

impl fmt::Display for Encrypted {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { provider, version, key } = self;
        match provider.as_str() {
            "kms" => write!(formatter, "encrypted with kms {version}, plugin {key}"),
            _ => write!(formatter, "encrypted with {provider}, key {key}"),
        }
    }
}

/// Why a value remains encrypted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{encrypted}: {reason}")]
pub struct Undecrypted {
    pub encrypted: Encrypted,
    pub reason: &'static str,
}

#[derive(Debug, thiserror::Error)]
#[error("cannot read the encryption configuration {}: {reason}", path.display())]
pub struct ConfigError {
    path: PathBuf,
    reason: String,
}

/// The default stands for no file, and decrypts nothing.
#[derive(Clone, Default, PartialEq)]
pub struct EncryptionConfig {
    entries: Option<Vec<Entry>>,
}

/// One item of the file's `resources`.
#[derive(Clone, Default, PartialEq)]
struct Entry {
    /// Such as `secrets`, `deployments.apps`, `*.apps` or `*.*`.
    resources: Vec<String>,
    keys: Vec<Key>,
    kms_headers: Vec<String>,
    /// Without the provider `identity`, the API server rejects unencrypted values.
    has_identity: bool,
}

impl Entry {
    fn parse(item: &Value) -> Result<Self, String> {
        let resources = items(&item["resources"]).filter_map(Value::as_str).map(str::to_owned);
        let mut entry = Self { resources: resources.collect(), ..Self::default() };
        for provider in items(&item["providers"]) {
            for (name, decrypt) in PROVIDERS {
                for key in items(&provider[name]["keys"]) {
                    entry.keys.push(parse_key(name, decrypt, key)?);
                }
            }
            if let Some(name) = provider["kms"]["name"].as_str() {
                let version = provider["kms"]["apiVersion"].as_str().unwrap_or("v1");
                entry.kms_headers.push(format!("k8s:enc:kms:{version}:{name}:"));
            }
            entry.has_identity |= provider.get("identity").is_some();
        }
        Ok(entry)
    }

    /// How closely the entry names the resource. The API server uses only the closest entries.
    fn closeness(&self, resource: Resource<'_>) -> Option<Closeness> {
        let closeness = |pattern: &String| {
            let (plural, group) = pattern.split_once('.').unwrap_or((pattern, ""));
            let is_in_group = resource.group.is_none_or(|own| own == group);
            match (plural, group) {
                ("*", "*") => Some(Closeness::All),
                ("*", _) if is_in_group => Some(Closeness::Group),
                _ if is_in_group && plural == resource.plural => Some(Closeness::Name),
                _ => None,
            }
        };
        self.resources.iter().filter_map(closeness).max()
    }

    fn can_read(&self, key: &[u8], value: &[u8]) -> bool {
        if !value.starts_with(PREFIX) {
            return self.has_identity;
        }
        let decrypts = |candidate: &Key| {
            let data = value.strip_prefix(candidate.header.as_bytes());
            data.and_then(|data| (candidate.decrypt)(&candidate.secret, key, data)).is_some()
        };
        self.keys.iter().any(decrypts)
            || self.kms_headers.iter().any(|header| value.starts_with(header.as_bytes()))
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Closeness {
    All,
    Group,
    Name,
}

#[derive(Clone)]
struct Key {
    header: String,
    secret: Vec<u8>,
    decrypt: Decrypt,
}

/// The header names the provider, so it determines `decrypt`.
impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        (&self.header, &self.secret) == (&other.header, &other.secret)
    }
}

/// Never prints a secret.
impl fmt::Debug for EncryptionConfig {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_list().entries(self.keys().map(|key| &key.header)).finish()
    }
}

impl EncryptionConfig {
    /// Reads the file that kube-apiserver takes as `--encryption-provider-config`, in YAML or JSON.
    pub fn load(path: Option<&Path>) -> Result<Self, ConfigError> {
        let Some(path) = path else { return Ok(Self::default()) };
        let bytes = std::fs::read(path).map_err(|error| error.to_string());
        let config = bytes.and_then(|bytes| Self::parse(&bytes));
        config.map_err(|reason| ConfigError { path: path.to_owned(), reason })
    }

    /// Parses into untyped values, because the errors of a typed parser would quote the file, which holds secrets.
    fn parse(bytes: &[u8]) -> Result<Self, String> {
        let text = quorate_input::decode(bytes).map_err(|error| error.to_string())?;
        let file: Value =
            serde_yaml_ng::from_str(&text).map_err(|error| match error.location() {
                Some(location) => format!("invalid YAML in line {}", location.line()),
                None => "invalid YAML".to_owned(),
            })?;
        if file["kind"] != "EncryptionConfiguration" {
            return Err("its `kind` is not EncryptionConfiguration".into());
        }
        let entries = items(&file["resources"]).map(Entry::parse).collect::<Result<_, _>>()?;
        Ok(Self { entries: Some(entries) })
    }

    fn keys(&self) -> impl Iterator<Item = &Key> {
        self.entries.iter().flatten().flat_map(|entry| &entry.keys)
    }

    /// Whether an API server with this file can read `value` as an object of `resource`. `None` without a file.
    pub fn can_read(&self, resource: Resource<'_>, key: &[u8], value: &[u8]) -> Option<bool> {
        let entries = self.entries.as_ref()?;
        let kind = self.decrypt(key, value).ok().and_then(|plaintext| kind_of(&plaintext));
        let stored_group =
            kind.as_ref().map(|kind| kind.version.split_once('/').map_or("", |(group, _)| group));
        let resource = Resource { group: resource.group.or(stored_group), ..resource };
        let closest = entries.iter().filter_map(|entry| entry.closeness(resource)).max();
        if closest.is_none() {
            return Some(!value.starts_with(PREFIX));
        }
        let mut used = entries.iter().filter(|entry| entry.closeness(resource) == closest);
        Some(used.any(|entry| entry.can_read(key, value)))
    }

    /// `None` unless the value is an object, and this file can decrypt it if it is encrypted.
    pub fn decode(&self, key: &[u8], value: &[u8]) -> Option<Object> {
        Object::decode(&self.decrypt(key, value).ok()?)
    }

    /// The plaintext of the value that is stored under `key`. A value that is not encrypted is returned as it is.
    pub fn decrypt<'a>(&self, key: &[u8], value: &'a [u8]) -> Result<Cow<'a, [u8]>, Undecrypted> {
        let Some(encrypted) = Encrypted::of(value) else { return Ok(value.into()) };
        let mut reason = match (encrypted.provider.as_str(), &self.entries) {
            ("kms", _) => "only the API server can decrypt it, through that plugin",
            (_, None) => "to decrypt it, pass the API server's file with --encryption-config",
            (_, Some(_)) => "the encryption configuration has no such key",
        };
        // Entries for different resources may use the same name for different secrets.
        for candidate in self.keys() {
            let Some(data) = value.strip_prefix(candidate.header.as_bytes()) else { continue };
            match (candidate.decrypt)(&candidate.secret, key, data) {
                Some(plaintext) => return Ok(plaintext.into()),
                None => reason = "the configured key of that name does not decrypt it",
            }
        }
        Err(Undecrypted { encrypted, reason })
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_sequence().into_iter().flatten()
}

fn parse_key(provider: &str, decrypt: Decrypt, key: &Value) -> Result<Key, String> {
    let name = key["name"].as_str().ok_or_else(|| format!("a key of {provider} has no name"))?;
    let invalid = |what| format!("the secret of {provider} key {name:?} {what}");
    let encoded = key["secret"].as_str().ok_or_else(|| invalid("is missing"))?;
    let encoded: String = encoded.split_whitespace().collect();
    let secret = STANDARD.decode(encoded).map_err(|_| invalid("is not base64"))?;
    match (provider, secret.len()) {
        (_, 32) | ("aescbc" | "aesgcm", 16 | 24) => {
            Ok(Key { header: format!("k8s:enc:{provider}:v1:{name}:"), secret, decrypt })
        }
        _ => Err(invalid("has the wrong length")),
    }
}

fn aes_cbc(secret: &[u8], _: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    let algorithm = match secret.len() {
        16 => &cipher::AES_128,
        24 => &cipher::AES_192,
        _ => &cipher::AES_256,
    };
    let key = UnboundCipherKey::new(algorithm, secret).ok()?;
    let (iv, ciphertext) = data.split_first_chunk::<16>().filter(|(_, rest)| !rest.is_empty())?;
    let (mut buffer, context) = (ciphertext.to_vec(), DecryptionContext::Iv128(iv.into()));
    let plaintext =
        PaddedBlockDecryptingKey::cbc_pkcs7(key).ok()?.decrypt(&mut buffer, context).ok()?;
    // CBC is not authenticated, and about one wrong key in 256 yields valid padding.
    kind_of(plaintext).map(|_| plaintext.to_vec())
}

fn aes_gcm(secret: &[u8], etcd_key: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    let algorithm = match secret.len() {
        16 => &aead::AES_128_GCM,
        24 => &aead::AES_192_GCM,
        _ => &aead::AES_256_GCM,
    };
    let key = aead::LessSafeKey::new(aead::UnboundKey::new(algorithm, secret).ok()?);
    let (nonce, ciphertext) = data.split_first_chunk()?;
    let (nonce, mut buffer) = (aead::Nonce::assume_unique_for_key(*nonce), ciphertext.to_vec());
    Some(key.open_in_place(nonce, aead::Aad::from(etcd_key), &mut buffer).ok()?.to_vec())
}

/// NaCl's secretbox. The start of the key stream is the key of the authenticator.
fn secretbox(secret: &[u8], _: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    let (nonce, rest) = data.split_at_checked(24)?;
    let (tag, ciphertext) = rest.split_at_checked(poly1305::BLOCK_SIZE)?;
    let mut stream = XSalsa20::new_from_slices(secret, nonce).ok()?;
    let mut tag_key = [0; poly1305::KEY_SIZE];
    stream.apply_keystream(&mut tag_key);
    let expected = Poly1305::new(&tag_key.into()).compute_unpadded(ciphertext);
    constant_time::verify_slices_are_equal(&expected, tag).ok()?;
    let mut plaintext = ciphertext.to_vec();
    stream.apply_keystream(&mut plaintext);
    Some(plaintext)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(provider: &str, secret: &str) -> Result<EncryptionConfig, String> {
        let text = format!(
            "\u{feff}kind: EncryptionConfiguration\r\nresources:\r\n- providers:\r\n  - identity: {{}}\r\n  - {provider}: {{keys: [{{name: k1, secret: {secret}}}]}}\r\n"
        );
        EncryptionConfig::parse(text.as_bytes())
    }

    #[test]
    fn errors_name_the_cause_but_no_secret() {
        let error = |provider, secret| config(provider, secret).unwrap_err();
        assert_eq!(error("aescbc", "hunter2"), "the secret of aescbc key \"k1\" is not base64");
        assert_eq!(
            error("secretbox", "aHVudGVyMg=="),
            "the secret of secretbox key \"k1\" has the wrong length"
        );
        assert_eq!(error("aesgcm", "@hunter2"), "invalid YAML in line 5");
        assert!(EncryptionConfig::parse(b"hunter2").unwrap_err().contains("`kind`"));
    }

    #[test]
    fn damaged_values_and_wrong_keys_are_rejected() {
        for (provider, _) in PROVIDERS {
            let config = config(provider, &STANDARD.encode([7; 32])).unwrap();
            for length in 0..2000_usize {
                let data = Vec::from_iter((0..length % 81).map(|at| (at * length / 7) as u8));
                let value = [format!("k8s:enc:{provider}:v1:k1:").as_bytes(), &data].concat();
                assert!(
                    config.decrypt(b"/a", &value).unwrap_err().reason.contains("does not decrypt")
                );
            }
        }
    }

    #[test]
    fn the_time_in_a_key_name_is_kept_whole() {
        let times =
            ["2026-12-18T03:04:11Z", "2026-12-18T03:04:11+05:30", "2026-12-18T03:04:11-08:00"];
        for name in times.into_iter().chain(["1"]).map(|end| format!("aescbckey-{end}")) {
            for data in ["", "12:34:data"] {
                let value = format!("k8s:enc:aescbc:v1:{name}:{data}");
                assert_eq!(Encrypted::of(value.as_bytes()).unwrap().key, name);
            }
        }
        assert_eq!(Encrypted::of(b"k8s:enc:aescbc:v1:unfinished"), None);
    }

    #[test]
    fn kms_is_named_and_not_decrypted() {
        let config = config("aescbc", &STANDARD.encode([7; 16])).unwrap();
        assert_eq!(
            config.decrypt(b"/a", b"k8s:enc:kms:v2:vault:data").unwrap_err().to_string(),
            "encrypted with kms v2, plugin vault: only the API server can decrypt it, through that plugin"
        );
    }
}
