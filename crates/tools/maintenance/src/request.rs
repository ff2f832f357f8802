//! What the operator has asked for, and how settings are typed and shown.

use std::path::PathBuf;

use quorate_advice::text::{bytes, printable};
use quorate_control::edit::Change;
use quorate_host::installation::QUOTA_DEFAULT;
use quorate_host::installation::syntax::flag_name;
use quorate_input::tidy;
use serde::{Deserialize, Serialize};

use crate::{Error, Result};

pub(crate) const QUOTA: &str = "quota-backend-bytes";

/// These name a member, or place its data.
const OWN_TO_MEMBER: [&str; 12] = [
    "advertise-client-urls",
    "config-file",
    "data-dir",
    "initial-advertise-peer-urls",
    "initial-cluster",
    "initial-cluster-state",
    "initial-cluster-token",
    "listen-client-http-urls",
    "listen-client-urls",
    "listen-peer-urls",
    "name",
    "wal-dir",
];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    /// The members by name or ID. Empty for all.
    Restart(Vec<String>),
    Set(Vec<Change>),
    /// The new server binary, on this host.
    Upgrade(PathBuf),
}

impl Request {
    /// `assignments` are `NAME=VALUE`.
    pub fn set(assignments: &[String], removed: &[String]) -> Result<Self> {
        let mut changes = Vec::new();
        for text in assignments {
            let (name, value) = text.split_once('=').ok_or_else(|| {
                let what = format!("{text:?} has no value");
                Error::configuration(what, "Write NAME=VALUE, such as quota-backend-bytes=8GiB.")
            })?;
            let name = setting_name(name)?;
            changes.push(Change { value: Some(setting_value(&name, value)?), name });
        }
        for name in removed {
            changes.push(Change { name: setting_name(name)?, value: None });
        }
        changes.sort_by(|left, right| left.name.cmp(&right.name));
        changes.dedup();
        if let Some(pair) = changes.windows(2).find(|pair| pair[0].name == pair[1].name) {
            let what = format!("{} is given twice", pair[0].name);
            return Err(Error::configuration(what, "Keep one of them."));
        }
        changes.iter().try_for_each(check_allowed)?;
        Ok(Self::Set(changes))
    }

    /// The command's name.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Restart(_) => "restart",
            Self::Set(_) => "set",
            Self::Upgrade(_) => "upgrade",
        }
    }

    /// The words after `quorate`.
    pub fn words(&self) -> Vec<String> {
        let word = |change: &Change| match &change.value {
            Some(value) => format!("{}={value}", change.name),
            None => format!("--remove={}", change.name),
        };
        let mut words = vec![self.name().to_owned()];
        match self {
            Self::Restart(members) => words.extend_from_slice(members),
            Self::Set(changes) => words.extend(changes.iter().map(word)),
            Self::Upgrade(program) => words.push(program.display().to_string()),
        }
        words
    }
}

/// Also takes the names of variables, and leading dashes.
fn setting_name(text: &str) -> Result<String> {
    let text = tidy(text).value.trim_start_matches('-');
    let name = flag_name(text).unwrap_or_else(|| text.to_lowercase().replace('_', "-"));
    if name.is_empty() || !name.chars().all(|it| it.is_ascii_alphanumeric() || it == '-') {
        let what = format!("{text:?} is not the name of a setting");
        return Err(Error::configuration(what, "Use the name of the server's flag."));
    }
    Ok(name)
}

fn setting_value(name: &str, text: &str) -> Result<String> {
    let text = tidy(text).value;
    if text.is_empty() {
        let hint = format!("To return to its default, use --remove {name}.");
        return Err(Error::configuration(format!("{name} has no value"), hint));
    }
    // A negative quota turns the limit off.
    if !name.ends_with("-bytes") || text.parse::<i64>().is_ok() {
        return Ok(text.to_owned());
    }
    let size = parse_size::parse_size(text).map_err(|_| {
        let what = format!("{text:?} is not a size");
        Error::configuration(what, "Write a number of bytes, or a size such as 8GiB.")
    })?;
    Ok(size.to_string())
}

fn check_allowed(change: &Change) -> Result<()> {
    let name = change.name.as_str();
    if !change.is_plain() {
        return Err(Error::refused(
            format!("the value of {name} has characters that would need quoting"),
            "Edit it on each host yourself. Then use `restart`.",
        ));
    }
    if is_own_to_member(name) || name.starts_with("discovery") {
        return Err(Error::refused(
            format!("{name} names a member or places its data, so it cannot be set on all members"),
            "Edit a listener or a client URL on each host, and use `restart`. To move a member or its data, use `rejoin`.",
        ));
    }
    if ["force-new-cluster", "help", "version"].contains(&name) && change.value.is_some() {
        let what = format!("{name} is not a setting for a running cluster");
        return Err(Error::refused(what, "If the cluster is lost, use `recover`."));
    }
    Ok(())
}

/// Whether a setting is expected to differ between members.
pub fn is_own_to_member(name: &str) -> bool {
    OWN_TO_MEMBER.contains(&name)
}

/// A value for people. `None` is an unset one.
pub fn shown_value(name: &str, value: Option<&str>) -> String {
    match value {
        None if name == QUOTA => format!("{} (default)", size(QUOTA_DEFAULT.unsigned_abs())),
        None => "default".to_owned(),
        Some(text) => match text.parse() {
            Ok(n_bytes) if name.ends_with("-bytes") => size(n_bytes),
            _ => printable(text.as_bytes()),
        },
    }
}

/// Two different sizes never look the same.
fn size(n_bytes: u64) -> String {
    let units = [(30, "GiB"), (20, "MiB")];
    match units.iter().find(|(bits, _)| n_bytes > 0 && n_bytes.is_multiple_of(1 << bits)) {
        Some((bits, unit)) => format!("{} {unit}", n_bytes >> bits),
        None => format!("{n_bytes} ({})", bytes(n_bytes)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(text: &str) -> Result<Request> {
        Request::set(&[text.to_owned()], &[])
    }

    #[test]
    fn a_setting_may_be_typed_as_it_is_written_anywhere() {
        let expected = set("quota-backend-bytes=8589934592").unwrap();
        for text in [
            "quota-backend-bytes=8GiB",
            "--quota-backend-bytes=8 Gi",
            "ETCD_QUOTA_BACKEND_BYTES=8192MiB",
            " quota_backend_bytes = 8gib\r",
        ] {
            assert_eq!(set(text).unwrap(), expected, "{text}");
        }
        assert_eq!(shown_value(QUOTA, Some("8589934592")), "8 GiB");
        assert_eq!(shown_value(QUOTA, Some("8000000000")), "8000000000 (7.5 GiB)");
    }

    #[test]
    fn harmful_settings_are_refused() {
        for text in [
            "name=a",
            "data-dir=/d",
            "ETCD_INITIAL_CLUSTER_STATE=new",
            "force-new-cluster=true",
            "cors=a\nUser=root",
            "cors=$(id)",
            "a b=1",
            "max-wals=",
            "max-wals",
            "quota-backend-bytes=big",
        ] {
            assert!(set(text).is_err(), "{text}");
        }
        assert!(Request::set(&["max-wals=1".into()], &["max-wals".into()]).is_err());
        assert!(Request::set(&[], &["force-new-cluster".into()]).is_ok());
    }
}
