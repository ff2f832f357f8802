//! Parses `--store`: comma-separated URLs or absolute paths, each with optional query parameters, such as
//! `s3://bucket/prefix?endpoint=https://s3.example.com&keep-daily=30`.

use std::path::PathBuf;
use std::str::FromStr;

use clap::ValueEnum;

use super::location::StoreLocation;
use super::options::{ObjectLock, S3Options};
use crate::error::{BackupError, Result};
use crate::policy::{RetentionPolicy, parse_with_unit};

/// How a store can begin.
const PREFIXES: [&str; 3] = ["file://", "s3://", "/"];
/// Every option that a URL may carry.
const OPTIONS: [&str; 17] = [
    "endpoint",
    "region",
    "path-style",
    "sse",
    "sse-kms-key-id",
    "checksum",
    "cacert",
    "access-key-id-file",
    "secret-access-key-file",
    "object-lock-days",
    "object-lock-mode",
    "keep-last",
    "keep-hourly",
    "keep-daily",
    "keep-weekly",
    "keep-monthly",
    "keep-within",
];
/// The options whose values are paths.
const FILE_OPTIONS: [&str; 3] = ["cacert", "access-key-id-file", "secret-access-key-file"];

/// One store with its own options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreSpec {
    pub location: StoreLocation,
    options: Vec<(String, String)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreList(pub Vec<StoreSpec>);

impl StoreList {
    /// The stores that are directories.
    pub fn directories(&self) -> impl Iterator<Item = &PathBuf> {
        self.0.iter().filter_map(|spec| match &spec.location {
            StoreLocation::Directory(path) => Some(path),
            StoreLocation::S3 { .. } => None,
        })
    }
}

impl FromStr for StoreList {
    type Err = BackupError;

    /// Paths may contain commas, so a comma is a separator only if another store follows.
    fn from_str(text: &str) -> Result<Self> {
        let (mut specs, mut rest) = (Vec::new(), text.trim());
        let starts_store =
            |text: &str| PREFIXES.iter().any(|prefix| text.trim_start().starts_with(prefix));
        while let Some((at, _)) =
            rest.match_indices(',').find(|(at, _)| starts_store(&rest[at + 1..]))
        {
            specs.push(rest[..at].trim_end().parse()?);
            rest = rest[at + 1..].trim_start();
        }
        // Allow a trailing comma.
        let last = rest.strip_suffix(',').map_or(rest, str::trim_end);
        specs.push(last.parse()?);
        Ok(Self(specs))
    }
}

impl FromStr for StoreSpec {
    type Err = BackupError;

    fn from_str(text: &str) -> Result<Self> {
        let plain = || Ok(Self { location: text.parse()?, options: Vec::new() });
        let Some((url, query)) = text.split_once('?') else { return plain() };
        let pair = |part: &str| {
            let (name, value) = part.split_once('=')?;
            Some((name.to_owned(), value.to_owned()))
        };
        // Without options, the question mark is part of the path.
        let Some(options) = query.split('&').map(pair).collect::<Option<Vec<_>>>() else {
            return plain();
        };
        if let Some((name, _)) = options.iter().find(|(name, _)| !OPTIONS.contains(&name.as_str()))
        {
            return Err(invalid(format!("\"{name}\" is not a store option")));
        }
        let spec = Self { location: url.parse()?, options };
        // Reject invalid values now, rather than on first use.
        spec.s3_options(&S3Options::default())?;
        spec.keep()?;
        Ok(spec)
    }
}

fn invalid(what: String) -> BackupError {
    BackupError::configuration(what, format!("Valid options: {}.", OPTIONS.join(", ")))
}

impl StoreSpec {
    /// The common S3 options, overridden by this store's own.
    pub fn s3_options(&self, common: &S3Options) -> Result<S3Options> {
        let mut s3 = S3Options { query: self.query(), ..common.clone() };
        let (mut id_file, mut secret_file) = s3.key_files.take().unzip();
        for (name, value) in &self.options {
            let text = || Some(value.clone());
            match name.as_str() {
                "endpoint" => s3.endpoint = text(),
                "region" => s3.region = text(),
                "path-style" => s3.path_style = Some(parsed(name, value)?),
                "sse" => s3.sse = text(),
                "sse-kms-key-id" => s3.sse_kms_key_id = text(),
                "checksum" => s3.checksum = parsed_enum(name, value)?,
                "cacert" => s3.ca_file = Some(value.into()),
                "access-key-id-file" => id_file = Some(PathBuf::from(value)),
                "secret-access-key-file" => secret_file = Some(PathBuf::from(value)),
                "object-lock-days" => s3.own_lock_days = Some(parsed(name, value)?),
                "object-lock-mode" => s3.own_lock_mode = Some(parsed_enum(name, value)?),
                _ => {}
            }
        }
        // Zero days disables the lock for this store.
        let days = s3.own_lock_days.or(s3.lock.map(|lock| lock.days)).filter(|days| *days > 0);
        let mode = s3.own_lock_mode.or(s3.lock.map(|lock| lock.mode)).unwrap_or_default();
        s3.lock = days.map(|days| ObjectLock { days, mode });
        s3.key_files = id_file.zip(secret_file);
        if self.has_option("access-key-id-file") {
            s3.typed_keys = None;
            s3.key_origin = None;
        }
        Ok(s3)
    }

    /// Whether the URL sets this option, which then overrides its flag.
    pub fn has_option(&self, name: &str) -> bool {
        self.options.iter().any(|(own, _)| own == name)
    }

    /// The same store, with `rewrite` applied to its directory and to the files that its options name.
    #[must_use]
    pub fn map_paths(mut self, rewrite: impl Fn(&str) -> String) -> Self {
        if let StoreLocation::Directory(path) = &mut self.location {
            *path = rewrite(&path.to_string_lossy()).into();
        }
        for (name, value) in &mut self.options {
            if FILE_OPTIONS.contains(&name.as_str()) {
                *value = rewrite(value);
            }
        }
        self
    }

    /// The URL with its options.
    pub fn url(&self) -> String {
        format!("{}{}", self.location, self.query())
    }

    fn query(&self) -> String {
        let options = self.options.iter().map(|(name, value)| format!("{name}={value}"));
        let query = Vec::from_iter(options).join("&");
        let separator = if query.is_empty() { "" } else { "?" };
        format!("{separator}{query}")
    }

    /// The keep rules in the URL, sorted, as a query.
    pub fn keep_options(&self) -> Option<String> {
        let rules = self.options.iter().filter(|(name, _)| name.starts_with("keep-"));
        let mut rules = Vec::from_iter(rules.map(|(name, value)| format!("{name}={value}")));
        rules.sort();
        (!rules.is_empty()).then(|| rules.join("&"))
    }

    /// This store's own retention policy, if any.
    pub fn keep(&self) -> Result<Option<RetentionPolicy>> {
        let mut own = RetentionPolicy::default();
        for (name, value) in &self.options {
            match name.as_str() {
                "keep-last" => own.keep_last = parsed(name, value)?,
                "keep-hourly" => own.keep_hourly = parsed(name, value)?,
                "keep-daily" => own.keep_daily = parsed(name, value)?,
                "keep-weekly" => own.keep_weekly = parsed(name, value)?,
                "keep-monthly" => own.keep_monthly = parsed(name, value)?,
                "keep-within" => {
                    let within = parse_with_unit(value);
                    own.keep_within =
                        Some(within.map_err(|error| invalid(format!("{name}={value}: {error}")))?);
                }
                _ => {}
            }
        }
        Ok((!own.is_empty()).then_some(own))
    }
}

fn parsed<T: FromStr>(name: &str, value: &str) -> Result<T> {
    value.parse().map_err(|_| invalid(format!("invalid option {name}={value}")))
}

fn parsed_enum<T: ValueEnum>(name: &str, value: &str) -> Result<T> {
    T::from_str(value, true).map_err(|_| invalid(format!("invalid option {name}={value}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_store_lists_with_per_store_options() {
        let list = |text: &str| text.parse::<StoreList>().map(|list| list.0);
        let path = StoreLocation::Directory("/a,b?c".into());
        assert_eq!(list("file:///a,b?c").expect("one")[0].location, path);
        let two =
            list("file:///a?keep-last=3, s3://b/p?endpoint=http://h:1&region=x").expect("two");
        assert_eq!(two.len(), 2);
        assert_eq!(two[1].url(), "s3://b/p?endpoint=http://h:1&region=x");
        assert_eq!(two[0].keep().expect("rules").expect("some").keep_last, 3);
        assert_eq!(two[1].keep().expect("rules"), None);
        let options = two[1].s3_options(&S3Options::default()).expect("options");
        assert_eq!(options.endpoint.as_deref(), Some("http://h:1"));
        assert_eq!(list("file:///a, ").expect("one"), list("file:///a").expect("one"));
        let urls = list("file:///a?keep-last=3,s3://b,file:///c").expect("three");
        assert_eq!(list("/a?keep-last=3,s3://b,/c").expect("three"), urls);
        assert_eq!(list("s3://b?colour=red").expect_err("refused").exit_code(), 2);
        assert_eq!(list("s3://b?keep-last=many").expect_err("refused").exit_code(), 2);
    }
}
