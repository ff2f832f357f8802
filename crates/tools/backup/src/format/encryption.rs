//! Client-side encryption with `age`. Taking backups needs only public keys.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;

use age::secrecy::ExposeSecret;
use age::stream::StreamWriter;

use crate::error::{BackupError, Result};
use crate::system::file_hash::Sha256;
use crate::system::secret::read_text;

/// The length of a [`key_id`].
pub const KEY_ID_DIGITS: usize = 8;
/// The value of `--encrypt-to` that chooses plaintext.
pub const NO_ENCRYPTION: &str = "none";
pub const PRIVATE_PREFIX: &str = "AGE-SECRET-KEY-";
/// Public keys are truncated to this width, because post-quantum keys are 2,000 characters long.
const KEY_WIDTH: usize = 62;

/// Identifies a set of public keys, in any order. An age file does not reveal its recipients, so a delta's name has this
/// ID. `None` without any key.
pub fn key_id(recipients: &[String]) -> Option<String> {
    let sorted = Vec::from_iter(BTreeSet::from_iter(recipients.iter().map(String::as_str)));
    (!sorted.is_empty())
        .then(|| hex::encode(Sha256::digest(sorted.join(",")))[..KEY_ID_DIGITS].to_owned())
}

/// The public keys that an object is encrypted to.
pub fn describe_recipients(keys: &[String], separator: &str) -> String {
    let short = |key: &String| match key.char_indices().nth(KEY_WIDTH) {
        Some((end, _)) => format!("{}…", &key[..end]),
        None => key.clone(),
    };
    let names: Vec<_> = keys.iter().map(short).collect();
    if names.is_empty() { "unknown recipients".into() } else { names.join(separator) }
}

/// A new pair of keys. It is not `Debug`, because it has a secret.
pub struct KeyPair {
    pub public: String,
    pub private: String,
}

impl KeyPair {
    pub fn generate() -> Self {
        #[expect(
            deprecated,
            reason = "a person must compare the public key, and a post-quantum one fills a screen"
        )]
        let identity = age::x25519::Identity::generate();
        Self {
            public: identity.to_public().to_string(),
            private: identity.to_string().expose_secret().to_owned(),
        }
    }
}

/// A public key: `age1…`, or `age1pq1…`.
#[derive(Clone)]
pub enum Recipient {
    /// From `age-keygen`.
    #[expect(deprecated, reason = "backups encrypted to X25519 keys must stay readable")]
    Classic(age::x25519::Recipient),
    /// From `age-keygen -pq`.
    PostQuantum(Box<age::pq::Recipient>),
    /// A private key that was passed by mistake. [`Keys::new`] rejects it, because clap's error would print it.
    Secret,
    /// [`NO_ENCRYPTION`].
    Nobody,
}

/// A secret key: `AGE-SECRET-KEY-…`.
enum Identity {
    Classic(age::x25519::Identity),
    PostQuantum(Box<age::pq::Identity>),
}

/// The public and private keys that this process was given.
#[derive(Clone, Default)]
pub struct Keys {
    recipients: Vec<Recipient>,
    identities: Arc<Vec<Identity>>,
}

impl std::fmt::Debug for Recipient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Recipient")
    }
}

impl std::fmt::Debug for Keys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Keys")
    }
}

impl FromStr for Recipient {
    type Err = BackupError;

    fn from_str(text: &str) -> Result<Self> {
        let text = text.trim();
        if text.to_ascii_uppercase().contains(PRIVATE_PREFIX) {
            return Ok(Self::Secret);
        }
        if text.eq_ignore_ascii_case(NO_ENCRYPTION) {
            return Ok(Self::Nobody);
        }
        if let Ok(recipient) = text.parse() {
            return Ok(Self::Classic(recipient));
        }
        if let Ok(recipient) = text.parse() {
            return Ok(Self::PostQuantum(Box::new(recipient)));
        }
        Err(BackupError::configuration(
            format!("\"{text}\" is not an age public key, as printed by `age-keygen -y key.txt`"),
            "Use the public key that `age-keygen -o key.txt` prints: age1…",
        ))
    }
}

impl Keys {
    /// Takes the recipients, and the identities in a file as `age-keygen` writes it.
    pub fn new(recipients: Vec<Recipient>, identity_file: Option<&Path>) -> Result<Self> {
        if recipients.iter().any(|recipient| matches!(recipient, Recipient::Secret)) {
            return Err(BackupError::configuration(
                "--encrypt-to: expected a public key, but got a secret key",
                "Use the matching public key: `age-keygen -y FILE` prints it.",
            ));
        }
        if recipients.len() > 1 && recipients.iter().any(|it| matches!(it, Recipient::Nobody)) {
            return Err(BackupError::configuration(
                "--encrypt-to: \"none\" cannot be combined with a key",
                "Give either public keys, or none.",
            ));
        }
        let identities = identity_file.map_or_else(|| Ok(Vec::new()), read_identities)?;
        Ok(Self { recipients, identities: Arc::new(identities) })
    }

    /// Replaces the private keys with those in the text of an identity file. `None` if it is no such text.
    pub fn with_identities(&self, text: &str) -> Option<Self> {
        Some(Self { identities: Arc::new(parse_identities(text)?), ..self.clone() })
    }

    /// Encrypts to those of a store's keys whose private key is here. The store's word is not enough for any other.
    /// `known` is empty if the release that wrote the store did not record them.
    pub fn encrypting_to_own_among(&self, known: &[String]) -> Result<Self> {
        let mut names = self.identities();
        names.retain(|name| known.is_empty() || known.contains(name));
        let recipients = names.iter().map(|name| name.parse()).collect::<Result<_>>()?;
        Ok(Self { recipients, ..self.clone() })
    }

    /// True if new backups are encrypted.
    pub fn encrypts(&self) -> bool {
        !self.recipients.is_empty() && !self.chooses_plaintext()
    }

    /// Whether the user has asked for no encryption, as opposed to giving no key.
    pub fn chooses_plaintext(&self) -> bool {
        matches!(self.recipients[..], [Recipient::Nobody])
    }

    /// The public keys that backups are encrypted to.
    pub fn recipients(&self) -> Vec<String> {
        let name = |recipient: &Recipient| match recipient {
            Recipient::Classic(recipient) => Some(recipient.to_string()),
            Recipient::PostQuantum(recipient) => Some(recipient.to_string()),
            Recipient::Secret | Recipient::Nobody => None,
        };
        self.recipients.iter().filter_map(name).collect()
    }

    /// The public keys of the private keys.
    pub fn identities(&self) -> Vec<String> {
        let public = |identity: &Identity| match identity {
            Identity::Classic(identity) => identity.to_public().to_string(),
            Identity::PostQuantum(identity) => identity.to_public().to_string(),
        };
        self.identities.iter().map(public).collect()
    }

    /// True if any private key is available.
    pub fn decrypts(&self) -> bool {
        !self.identities.is_empty()
    }

    /// True if a private key can decrypt what is encrypted to these public keys.
    pub fn decrypts_own(&self) -> bool {
        let identities = self.identities();
        self.recipients().iter().any(|key| identities.contains(key))
    }

    /// Returns an encrypting writer. The caller must call `finish` on it.
    pub fn encrypt<W: Write>(&self, output: W) -> io::Result<StreamWriter<W>> {
        let recipients = self.recipients.iter().filter_map(|recipient| match recipient {
            Recipient::Classic(recipient) => Some(recipient as &dyn age::Recipient),
            Recipient::PostQuantum(recipient) => Some(recipient.as_ref()),
            Recipient::Secret | Recipient::Nobody => None,
        });
        age::Encryptor::with_recipients(recipients).map_err(io::Error::other)?.wrap_output(output)
    }

    /// Returns a decrypting reader. `name` is used in errors.
    ///
    /// # Errors
    /// No private key was given, or none matches.
    pub fn decrypt<'a, R: Read + 'a>(&self, input: R, name: &str) -> Result<Box<dyn Read + 'a>> {
        let hint = "Set --identity-file to the file with the recipient's private key, as written by `age-keygen`.";
        if !self.decrypts() {
            return Err(BackupError::refused(format!("{name} is encrypted"), hint));
        }
        let identities = self.identities.iter().map(|identity| match identity {
            Identity::Classic(identity) => identity as &dyn age::Identity,
            Identity::PostQuantum(identity) => identity.as_ref(),
        });
        let opened = age::Decryptor::new(input).and_then(|decryptor| decryptor.decrypt(identities));
        let refused =
            |error| BackupError::refused(format!("{name} cannot be decrypted: {error}"), hint);
        Ok(Box::new(opened.map_err(refused)?))
    }
}

fn parse_identities(text: &str) -> Option<Vec<Identity>> {
    let lines =
        text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let identities: Option<Vec<_>> = lines
        .map(|line| {
            let classic = line.parse().map(Identity::Classic).ok();
            classic.or_else(|| line.parse().map(|key| Identity::PostQuantum(Box::new(key))).ok())
        })
        .collect();
    identities.filter(|identities| !identities.is_empty())
}

fn read_identities(path: &Path) -> Result<Vec<Identity>> {
    parse_identities(&read_text(path)?).ok_or_else(|| {
        BackupError::configuration(
            format!("{} contains no age identity", path.display()),
            "Use the file written by `age-keygen -o key.txt`.",
        )
    })
}
