//! A member as it was found: who it is, where its data is, and what starts it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use quorate_backup::format::manifest::MemberFacts;
use quorate_etcd_files::datadir::DataDir;
use quorate_host::installation::{Compose, Control, Installation};
use quorate_net::{is_local, is_loopback};
use serde::{Deserialize, Serialize};

use super::ContainerSpec;
use crate::inventory::SurvivorFacts;

/// Journaled, because detection may not find the member once it is stopped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberSetup {
    pub installation: Box<Installation>,
    /// The data directory, with symbolic links resolved.
    pub real_data_dir: PathBuf,
    pub is_mount_point: bool,
    /// The text of the files that hold its settings.
    pub files: BTreeMap<PathBuf, String>,
    pub container: Option<Box<ContainerSpec>>,
    /// For a member without a supervisor, the shell command that precedes its flags.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub launcher: Option<String>,
    /// Its supervisor was running it, or trying to.
    pub was_started: bool,
    /// If it would not start at boot, the command that changes that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enable_command: Option<String>,
    /// A client URL that works on other hosts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external_url: Option<String>,
    /// It has no such URL.
    #[serde(default)]
    pub is_unexposed: bool,
}

impl MemberSetup {
    /// Takes the member's identity from its data. Once a member has data, the server ignores the
    /// settings that name its peer URLs, so they may be stale or missing.
    pub fn identify(&mut self, facts: &mut SurvivorFacts) {
        let has_peer_url_setting = self.setting("initial-advertise-peer-urls").is_some();
        let config = &mut *self.installation;
        // The member's ID is recorded only in its log, which may be lost.
        let is_own = |member: &&MemberFacts| {
            member.name == config.name
                || member.peer_urls.iter().any(|url| config.peer_urls.contains(url))
        };
        let Some(stored) = facts.own().or(facts.members.iter().find(is_own)).cloned() else {
            return;
        };
        facts.member_id = stored.id.parse().ok();
        if config.name.is_empty() {
            config.name.clone_from(&stored.name);
        }
        if config.advertised_client_urls.is_empty() {
            config.advertised_client_urls = stored.client_urls;
        }
        let any = |urls: &[String], test: fn(&str) -> bool| urls.iter().any(|url| test(url));
        let is_reachable = |urls| any(urls, |url| !is_loopback(url));
        // A package starts its member on loopback before the operator has configured it.
        let is_package_default =
            !is_reachable(&stored.peer_urls) && is_reachable(&config.peer_urls);
        // The data was moved here from another host: the configured peer URLs are local, and the
        // recorded ones are not.
        let has_changed_hosts = stored.peer_urls != config.peer_urls
            && (has_peer_url_setting || stored.name != config.name)
            && any(&config.peer_urls, is_local)
            && !any(&stored.peer_urls, is_local);
        if !is_package_default && !has_changed_hosts {
            config.peer_urls = stored.peer_urls;
        }
    }

    /// Whether k3s or RKE2 manages it.
    pub fn is_embedded(&self) -> bool {
        matches!(self.installation.control, Control::Embedded { .. })
    }

    /// Whether a recovery can stop and start it without the operator.
    pub fn is_managed(&self) -> bool {
        self.installation.control != Control::Unmanaged
    }

    /// Whether `rejoin` on another host could join it.
    pub fn accepts_other_hosts(&self) -> bool {
        let has_peer_address = self.installation.peer_urls.iter().any(|url| !is_loopback(url));
        self.is_managed() && !self.is_embedded() && !self.is_unexposed && has_peer_address
    }

    pub fn data_dir(&self) -> DataDir {
        DataDir::new(&self.real_data_dir, self.installation.wal_dir.as_deref())
    }

    pub fn name(&self) -> &str {
        &self.installation.name
    }

    pub fn setting(&self, name: &str) -> Option<&str> {
        let setting = self.installation.settings.get(name)?;
        Some(setting.value.as_str()).filter(|value| !value.is_empty())
    }

    /// The host's path of a file that a setting names.
    pub fn setting_path(&self, name: &str) -> Option<PathBuf> {
        let path = Path::new(self.setting(name)?);
        let mounts = self.installation.mounts.iter();
        let inside =
            mounts.filter_map(|mount| Some((mount, path.strip_prefix(&mount.container).ok()?)));
        Some(match inside.max_by_key(|(mount, _)| mount.container.as_os_str().len()) {
            Some((mount, below)) => mount.host.join(below).components().collect(),
            None => path.to_owned(),
        })
    }

    /// Whether a later detection has found this member. One unit may own several containers.
    pub fn is_installation(&self, found: &Installation) -> bool {
        let service = |member: &Installation| {
            Some(member.container.as_ref()?.compose.as_ref()?.service.clone())
        };
        found.control == self.installation.control
            && (found.control.unit().is_none() || service(found) == service(&self.installation))
    }

    pub fn compose(&self) -> Option<&Compose> {
        self.installation.container.as_ref()?.compose.as_ref()
    }

    /// The files in which the container's owner has its settings.
    pub fn settings_files(&self) -> &[PathBuf] {
        match (self.compose(), &self.installation.container) {
            (Some(compose), _) => &compose.files,
            (None, Some(container)) => container.unit_file.as_slice(),
            (None, None) => &[],
        }
    }
}

#[cfg(test)]
impl MemberSetup {
    /// A member with these settings: name, value and source.
    pub fn example(
        control: Control,
        settings: &[(&str, &str, quorate_host::installation::SettingSource)],
    ) -> Self {
        let settings = settings.iter().map(|(name, value, source)| {
            ((*name).to_owned(), serde_json::json!({"value": value, "source": source}))
        });
        let installation = serde_json::json!({
            "kind": "systemd", "server": "etcd", "evidence": [], "name": "m1", "endpoints": [], "advertised_client_urls": [],
            "peer_urls": ["https://10.0.0.1:2380"], "metrics_urls": [], "data_dir": "/var/lib/etcd", "control": control,
            "settings": settings.collect::<serde_json::Map<_, _>>(), "mounts": [],
        });
        Self {
            installation: serde_json::from_value(installation).expect("an installation"),
            real_data_dir: "/var/lib/etcd".into(),
            is_mount_point: false,
            files: BTreeMap::new(),
            container: None,
            launcher: None,
            was_started: true,
            enable_command: None,
            external_url: None,
            is_unexposed: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_host::installation::SettingSource;
    use serde_json::json;

    use super::*;

    /// 192.0.2.0/24 is reserved, and 0.0.0.0 can be bound on any host.
    #[test]
    fn the_data_names_the_peer_url_unless_it_cannot_be_this_hosts() {
        let flag = [("initial-advertise-peer-urls", "set", SettingSource::Flag { file: None })];
        let (here, elsewhere) = ("http://0.0.0.0:2380", "http://192.0.2.1:2380");
        for (settings, recorded, expected) in [
            (&[][..], elsewhere, elsewhere),
            (&[][..], "http://localhost:2380", here),
            (&flag[..], "http://0.0.0.0:12380", "http://0.0.0.0:12380"),
            (&flag[..], elsewhere, here),
        ] {
            let mut member = MemberSetup::example(Control::Unmanaged, settings);
            member.installation.peer_urls = vec![here.to_owned()];
            let facts = json!({
                "server": "etcd", "cluster_id": "", "member_id": "", "commit_index": 0, "last_index": 0,
                "tail": [], "size_bytes": 0, "last_term": 0, "n_writes": 0, "corrupt_members": [],
                "has_nospace_alarm": false, "members": [
                    {"id": "a", "name": "m1", "peer_urls": [recorded], "client_urls": [], "is_learner": false},
                ],
            });
            let mut facts: SurvivorFacts = serde_json::from_value(facts).expect("facts");
            assert_eq!(json!(facts)["member_id"], "");
            member.identify(&mut facts);
            assert_eq!(member.installation.peer_urls[0], expected);
            assert_eq!(json!(facts)["member_id"], "a");
        }
    }
}
