//! The flags, variables and config file keys that a later release rejects or ignores.
//!
//! Every edit also works on the release that is running, so the operator can make it first and check again.

use crate::examination::settings::{Form, Setting, place};
use crate::installation::{Control, Installation, Server};
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt;

/// The release that an upgrade leads to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Target {
    #[serde(rename = "3.5")]
    V3_5,
    #[serde(rename = "3.6")]
    V3_6,
    #[serde(rename = "3.7")]
    V3_7,
    #[serde(rename = "3.8")]
    V3_8,
    #[serde(rename = "quorate")]
    Quorate,
}

impl fmt::Display for Target {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Quorate => formatter.write_str("Quorate"),
            _ => write!(formatter, "etcd 3.{}", self.minor()),
        }
    }
}

impl Target {
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        match quorate_input::tidy(text).value.to_lowercase().trim_start_matches('v') {
            "3.5" => Ok(Self::V3_5),
            "3.6" => Ok(Self::V3_6),
            "3.7" => Ok(Self::V3_7),
            "3.8" => Ok(Self::V3_8),
            "quorate" => Ok(Self::Quorate),
            _ => Err("expected 3.5, 3.6, 3.7, 3.8 or quorate"),
        }
    }

    /// The Y of the etcd release 3.Y that this target is, or is compatible with.
    pub fn minor(self) -> u32 {
        match self {
            Self::V3_5 => 5,
            Self::V3_6 => 6,
            Self::V3_7 | Self::Quorate => 7,
            Self::V3_8 => 8,
        }
    }

    /// The oldest minor release that can be upgraded directly to this target.
    pub fn oldest_source(self) -> u32 {
        if self == Self::Quorate { 4 } else { self.minor() - 1 }
    }
}

/// The `--experimental-*` switches that became feature gates, as (flag without the prefix, gate).
const GATES: [(&str, &str); 6] = [
    ("compact-hash-check-enabled", "CompactHashCheck"),
    ("enable-lease-checkpoint", "LeaseCheckpoint"),
    ("enable-lease-checkpoint-persist", "LeaseCheckpointPersist"),
    ("initial-corrupt-check", "InitialCorruptCheck"),
    ("stop-grpc-service-on-defrag", "StopGRPCServiceOnDefrag"),
    ("txn-mode-write-with-shared-buffer", "TxnModeWriteWithSharedBuffer"),
];

/// The `--experimental-*` flags that only lost the prefix.
const RENAMED_IN_3_7: [&str; 17] = [
    "bootstrap-defrag-threshold-megabytes",
    "compact-hash-check-time",
    "compaction-batch-limit",
    "compaction-sleep-interval",
    "corrupt-check-time",
    "distributed-tracing-address",
    "distributed-tracing-instance-id",
    "distributed-tracing-sampling-rate",
    "distributed-tracing-service-name",
    "downgrade-check-time",
    "enable-distributed-tracing",
    "memory-mlock",
    "peer-skip-client-san-verification",
    "snapshot-catchup-entries",
    "warning-apply-duration",
    "warning-unary-request-duration",
    "watch-progress-notify-interval",
];

const REMOVED_IN_3_6: [&str; 8] = [
    "enable-v2",
    "experimental-enable-v2v3",
    "proxy",
    "proxy-dial-timeout",
    "proxy-failure-wait",
    "proxy-read-timeout",
    "proxy-refresh-interval",
    "proxy-write-timeout",
];

/// k3s and RKE2 write these settings themselves, in the form that their etcd release takes.
const GENERATED: [&str; 2] =
    ["experimental-initial-corrupt-check", "experimental-watch-progress-notify-interval"];

const JWT_OPTIONS: [&str; 4] = ["sign-method", "pub-key", "priv-key", "ttl"];

enum Change<'a> {
    /// The name is gone, and nothing replaces it.
    Removed,
    Renamed(&'a str),
    /// Another setting's name and value replace it.
    Replaced(&'static str, &'static str),
    /// This feature gate replaces the setting.
    Gate(&'static str),
    /// The name stays, but the value is rejected. This value replaces it.
    NewValue(String),
    /// The name stays, but the value is rejected, and only the default suits both releases.
    Invalid,
}

/// How a setting must change for `target`. `None` if this rule needs no edit.
fn required_change(target: Target, setting: &Setting) -> Option<Change<'_>> {
    use Target::{Quorate, V3_5, V3_6, V3_7, V3_8};
    let is_flag_or_var = matches!(setting.form, Form::Flag | Form::Variable);
    let value = |value: &str| Change::NewValue(value.to_owned());
    Some(match (target, setting.name.as_str(), setting.value.as_str()) {
        (V3_5 | Quorate, "log-output", _) => Change::Renamed("log-outputs"),
        (V3_5 | Quorate, "logger", "capnslog") => value("zap"),
        (V3_5, "debug", _) if setting.is_on() => Change::Replaced("log-level", "debug"),
        // `map`, the only reason to set the freelist type, is the default of etcd 3.5.
        (V3_5, "debug" | "log-package-levels" | "experimental-backend-bbolt-freelist-type", _) => {
            Change::Removed
        }
        // Turning the v2 API off takes more than an edit, so the v2 rule reports it.
        (V3_6, "enable-v2", _) if setting.is_on() => return None,
        (V3_6, name, _) if REMOVED_IN_3_6.contains(&name) => Change::Removed,
        (V3_6 | Quorate, "discovery-fallback", "proxy") if is_flag_or_var => value("exit"),
        (V3_6 | Quorate, "v2-deprecation", "not-yet") if is_flag_or_var => Change::Invalid,
        (V3_6 | Quorate, "auto-compaction-mode", "") if setting.has_value => value("periodic"),
        // The config file spells this key differently from its flag.
        (V3_7, "experimental-snapshot-catch-up-entries", _) => {
            Change::Renamed("snapshot-catchup-entries")
        }
        (V3_7 | Quorate, "discovery" | "discovery-proxy", _) => Change::Removed,
        (V3_7, name, _) => {
            let name = name.strip_prefix("experimental-")?;
            match GATES.iter().find(|(switch, _)| *switch == name) {
                Some((_, gate)) => Change::Gate(gate),
                None => Change::Renamed(RENAMED_IN_3_7.into_iter().find(|new| *new == name)?),
            }
        }
        (V3_8, "max-snapshots" | "v2-deprecation", _) => Change::Removed,
        (Quorate, "auth-token", token) if token.starts_with("jwt,") => {
            let is_known = |option: &&str| {
                option.split_once('=').is_none_or(|(name, _)| JWT_OPTIONS.contains(&name))
            };
            let known = Vec::from_iter(token.split(',').filter(is_known)).join(",");
            (known != token).then_some(Change::NewValue(known))?
        }
        _ => return None,
    })
}

/// The settings that a release rejects or ignores.
pub struct Review {
    pub rejected: Vec<String>,
    pub ignored: Vec<String>,
    /// One sentence for each place in which to make edits.
    pub edits: String,
}

pub fn review(target: Target, installation: &Installation, settings: &[Setting]) -> Review {
    let named = |name: &str| settings.iter().find(|setting| setting.name == name);
    let is_embedded = matches!(installation.control, Control::Embedded { .. });
    let (mut rejected, mut ignored, mut gates) = (Vec::new(), Vec::new(), Vec::new());
    let mut edits: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for setting in settings {
        let is_generated = is_embedded && GENERATED.contains(&setting.name.as_str());
        let Some(change) = required_change(target, setting).filter(|_| !is_generated) else {
            continue;
        };
        let (form, name) = (setting.form, setting.spelling());
        // An invalid value or an unknown flag stops the server. An unknown variable or key is only
        // ignored, which matters only if another setting replaces it.
        match &change {
            Change::NewValue(_) | Change::Invalid => rejected.push(name.clone()),
            _ if form == Form::Flag => rejected.push(name.clone()),
            Change::Removed => continue,
            _ => ignored.push(name.clone()),
        }
        edits.entry(place(installation, setting)).or_default().push(match change {
            Change::Removed | Change::Invalid => format!("remove {name}"),
            Change::Renamed(new) => format!("rename {name} to {}", form.name(new)),
            Change::Replaced(new, value) => {
                let form = named(new).map_or(form, |existing| existing.form);
                format!("remove {name}; set {}", form.assignment(new, value))
            }
            Change::NewValue(value) => format!("set {}", form.assignment(&setting.name, &value)),
            Change::Gate(gate) => {
                gates.push((setting, format!("{gate}={}", setting.is_on())));
                format!("remove {name}")
            }
        });
    }
    // All gates go into one `feature-gates` setting, after any that it already has.
    if let Some((first, _)) = gates.first() {
        let existing = named("feature-gates").filter(|gates| !gates.value.is_empty());
        let all = existing.map(|gates| gates.value.as_str()).into_iter();
        let all = Vec::from_iter(all.chain(gates.iter().map(|(_, gate)| gate.as_str()))).join(",");
        let template = existing.unwrap_or(first);
        let edit = format!("set {}", template.form.assignment("feature-gates", &all));
        edits.entry(place(installation, template)).or_default().push(edit);
    }
    let edits = edits.iter().map(|(place, edits)| format!("In {place}: {}. ", edits.join("; ")));
    Review { rejected, ignored, edits: edits.collect() }
}

/// All the edits for the release that has rejected `flag`. `None` if no upgrade explains that.
pub(crate) fn edits_for_rejected(
    installation: &Installation,
    settings: &[Setting],
    flag: &Setting,
) -> Option<String> {
    let releases: &[Target] = match installation.server {
        Server::Quorate => &[Target::Quorate],
        Server::Etcd | Server::Unknown => &[Target::V3_5, Target::V3_6, Target::V3_7, Target::V3_8],
    };
    let mut reviews = releases.iter().map(|target| review(*target, installation, settings));
    let found = reviews.find(|review| review.rejected.contains(&flag.spelling()))?;
    Some(found.edits.trim_end().to_owned())
}
