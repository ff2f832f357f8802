//! A change of one setting, and those that a member of the recovered cluster needs.

use std::collections::BTreeSet;
use std::fmt;

use quorate_host::installation::SettingSource;
use quorate_host::installation::syntax::variable_name;
use quorate_input::split_list;
use serde::{Deserialize, Serialize};

use crate::member::MemberSetup;

/// The flag that makes a member leave its cluster at every start.
pub(super) const FORCE_NEW_CLUSTER: &str = "force-new-cluster";
pub(super) const QUOTA: &str = "quota-backend-bytes";
/// These conflict with `--initial-cluster`.
const DISCOVERY: [&str; 4] =
    ["discovery", "discovery-srv", "discovery-token", "discovery-endpoints"];

/// A setting by its flag name. `None` removes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    pub name: String,
    pub value: Option<String>,
}

impl Change {
    /// The changes that make a member join an existing cluster, so that it cannot found a new one
    /// if it is ever started without data. `cluster` is the value for `--initial-cluster`.
    pub fn for_member(member: &MemberSetup, cluster: String, quota: Option<u64>) -> Vec<Self> {
        let change = |name: &str, value| Self { name: name.to_owned(), value };
        let peer_urls = member.installation.peer_urls.join(",");
        let mut changes = vec![
            change("initial-cluster", Some(cluster)),
            change("initial-cluster-state", Some("existing".to_owned())),
        ];
        let advertised = change("initial-advertise-peer-urls", Some(peer_urls));
        changes.extend((!advertised.is_in_settings(member)).then_some(advertised));
        let raised = quota.filter(|quota| *quota > member.installation.effective_quota());
        changes.extend(raised.map(|bytes| change(QUOTA, Some(bytes.to_string()))));
        let removed =
            DISCOVERY.into_iter().chain([FORCE_NEW_CLUSTER]).map(|name| change(name, None));
        changes.extend(removed.filter(|change| !change.is_in_settings(member)));
        changes
    }

    /// Whether its value needs no quoting in any of the file formats.
    pub fn is_plain(&self) -> bool {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-+=:,./@[]".contains(c);
        self.value.iter().all(|value| value.chars().all(is_plain))
    }

    /// Whether the member's detected settings already include this change. Lists match in any order.
    pub fn is_in_settings(&self, member: &MemberSetup) -> bool {
        let items = |list| split_list(list).collect::<BTreeSet<_>>();
        match (&self.value, member.setting(&self.name).filter(|value| *value != "false")) {
            (Some(wanted), found) => found.is_some_and(|found| items(found) == items(wanted)),
            // For `--force-new-cluster`, the files must lack it too: a running member reports its startup
            // settings, and the operator may have added the flag since.
            (None, found) => {
                found.is_none() && (self.name != FORCE_NEW_CLUSTER || self.is_in_files(member))
            }
        }
    }

    /// Whether the change appears in the text of the member's files or container. The text is only
    /// searched, not interpreted.
    pub fn is_in_files(&self, member: &MemberSetup) -> bool {
        let specs = member.container.iter();
        let words = specs.flat_map(|spec| spec.arguments.iter().chain(&spec.environment));
        let lines = member.files.values().chain(words).flat_map(|text| text.lines());
        let mut lines = lines.filter(|line| !line.trim_start().starts_with(['#', ';']));
        match &self.value {
            // A list that only starts with the value has more members.
            Some(value) => lines.any(|line| {
                line.split(value.as_str()).skip(1).any(|rest| {
                    !rest
                        .strip_prefix(',')
                        .is_some_and(|next| next.starts_with(char::is_alphanumeric))
                })
            }),
            None => !lines.any(|line| enables(line, &self.name)),
        }
    }

    /// As a variable if that is how the member has this setting, or else its name. etcd does not
    /// start with both a flag and a variable for one setting.
    pub fn written_for(&self, member: &MemberSetup) -> String {
        let settings = &member.installation.settings;
        let model =
            settings.get(&self.name).or(settings.get("name")).map(|setting| &setting.source);
        match (model, &self.value) {
            (Some(SettingSource::Variable { .. }), Some(value)) => {
                format!("{}={value}", self.variable())
            }
            (Some(SettingSource::Variable { .. }), None) => format!("remove {}", self.variable()),
            _ => self.to_string(),
        }
    }

    pub(super) fn variable(&self) -> String {
        variable_name(&self.name)
    }
}

/// Whether a line has this setting, as a flag, variable or YAML key, with any value but `false`.
fn enables(line: &str, name: &str) -> bool {
    let line = line.to_lowercase().replace('_', "-");
    let mut values = line.split(name).skip(1).filter(|rest| !rest.starts_with('-'));
    values.any(|value| !value.trim_start_matches(['=', ':', ' ', '"', '\'']).starts_with("false"))
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.value {
            Some(value) => write!(f, "--{}={value}", self.name),
            None => write!(f, "remove --{}", self.name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_its_own_value_turns_a_setting_off() {
        assert!(enables("etcd --force-new-cluster --enable-v2=false", FORCE_NEW_CLUSTER));
        assert!(!enables("etcd --discovery-insecure-transport=false", "discovery"));
        for line in ["ETCD_FORCE_NEW_CLUSTER='false'", "force-new-cluster: false", "etcd"] {
            assert!(!enables(line, FORCE_NEW_CLUSTER), "{line}");
        }
    }
}
