//! The argument and the flags that select keys.

use std::ffi::OsString;

use bytes::Bytes;
use clap::Args;
use quorate_advice::text::printable;
use quorate_backup::error::{BackupError, Result};
use quorate_keyspace::Selection;

use super::namespace::NamespaceFlags;

#[derive(Args, Debug, Default)]
pub struct KeyArgument {
    /// Select the keys that start with this prefix. With --namespace, it narrows the selection
    #[arg(value_name = "PREFIX")]
    pub prefix: Option<OsString>,
    /// Select only the key that equals the argument
    #[arg(long, requires = "prefix")]
    exact: bool,
    /// The argument is in hexadecimal, for a key that cannot be typed
    #[arg(long, requires = "prefix")]
    hex: bool,
    #[command(flatten)]
    pub namespace: NamespaceFlags,
}

impl KeyArgument {
    pub fn of_prefix(prefix: String) -> Self {
        Self { prefix: Some(prefix.into()), ..Self::default() }
    }

    /// Replaces the argument with a key or a prefix within the selection.
    pub fn narrow(&mut self, key: &[u8], is_exact: bool) {
        self.prefix = Some(hex::encode(key).into());
        self.hex = true;
        self.exact = is_exact;
    }

    /// All keys if there is no argument.
    pub fn selection(&self) -> Result<Selection> {
        let bytes = key_bytes(self.prefix.clone().unwrap_or_default(), self.hex)?;
        let keys =
            if self.exact { exact_key(bytes.clone())? } else { Selection::Prefix(bytes.clone()) };
        match self.namespace.namespace() {
            None => Ok(keys),
            // A prefix of the root, such as the empty one, does not narrow the selection.
            Some(namespace) if namespace.root().starts_with(&bytes) && !self.exact => {
                Ok(Selection::namespace(namespace))
            }
            Some(namespace) if bytes.starts_with(namespace.root()) => {
                Ok(Selection::Namespace(namespace, Box::new(keys)))
            }
            Some(namespace) => Err(BackupError::configuration(
                format!("{} is not under {}", printable(&bytes), printable(namespace.root())),
                "With --namespace, omit the prefix or name one such as /registry/configmaps/. If the API server uses another --etcd-prefix, pass that flag too.",
            )),
        }
    }
}

pub fn exact_key(key: Bytes) -> Result<Selection> {
    match key.is_empty() {
        true => Err(BackupError::configuration("the key is empty", "Name the key to read.")),
        false => Ok(Selection::key(key)),
    }
}

pub fn key_bytes(argument: OsString, is_hex: bool) -> Result<Bytes> {
    if !is_hex {
        return Ok(argument.into_encoded_bytes().into());
    }
    hex::decode(argument.as_encoded_bytes().trim_ascii()).map(Bytes::from).map_err(|_| {
        BackupError::configuration(
            format!("{argument:?} is not hexadecimal"),
            "With --hex, write two digits per byte, such as 2f61ff00.",
        )
    })
}
