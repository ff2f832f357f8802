//! This pod's member: its identity, its volume, and the config file that lets its server start.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_advice::Via;
use quorate_control::config_file::{remove, rename, with_suffix};
use quorate_etcd_files::datadir::DataDir;
use quorate_etcd_files::disk::{Disk, OsDisk};
use quorate_etcd_files::wal;
use quorate_files::durable::write_atomic;
use quorate_observe::{ClusterId, MemberId};
use quorate_proto::etcdserverpb::Member;
use serde_json::{Map, Value};

use super::release::{Release, variable};
use crate::error::{RecoveryError, Result};

/// Where the chart mounts the member's volume.
pub const VOLUME: &str = "/var/lib/etcd";
/// The kubelet restarts a server without running the init container. This file is on the volume so
/// that such a restart fails if the volume has been wiped.
pub const CONFIG_FILE: &str = "/var/lib/etcd/member.yaml";

#[derive(Clone, Debug)]
pub struct Pod {
    pub release: Release,
    pub ordinal: u32,
    pub uid: String,
    /// The chart's value `server`. The first release of the chart does not pass it.
    pub server: Option<String>,
    /// The server's settings from the chart's values.
    settings: Map<String, Value>,
}

/// What a member's volume holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Volume {
    Empty,
    /// Data on which no member can start, because it has no log or was moved aside.
    Remains,
    Data {
        cluster_id: ClusterId,
        member_id: MemberId,
    },
    Unreadable(String),
}

impl Volume {
    pub fn cluster_id(&self) -> Option<ClusterId> {
        let Self::Data { cluster_id, .. } = self else { return None };
        Some(*cluster_id)
    }
}

impl Pod {
    /// `None` outside a member's pod.
    pub fn from_env() -> Result<Option<Self>> {
        std::env::var_os("QUORATE_POD_NAME").map(|_| Self::current()).transpose()
    }

    pub fn current() -> Result<Self> {
        let invalid = |name: &str| {
            RecoveryError::configuration(format!("{name} is invalid"), "Let the Helm chart set it.")
        };
        let name = variable("QUORATE_POD_NAME")?;
        let ordinal = name.rsplit('-').next().and_then(|ordinal| ordinal.parse().ok());
        Ok(Self {
            release: Release::from_env()?,
            ordinal: ordinal.ok_or_else(|| invalid("QUORATE_POD_NAME"))?,
            uid: variable("QUORATE_POD_UID")?,
            server: variable("QUORATE_POD_SERVER").ok(),
            settings: serde_json::from_str(&variable("QUORATE_POD_SETTINGS")?)
                .map_err(|_| invalid("QUORATE_POD_SETTINGS"))?,
        })
    }

    pub fn name(&self) -> String {
        self.release.pod_name(self.ordinal)
    }

    pub fn client_url(&self) -> String {
        self.release.client_url(self.ordinal)
    }

    pub fn peer_url(&self) -> String {
        self.release.peer_url(self.ordinal)
    }

    /// How the operator runs a command in this pod's sidecar.
    pub fn via_exec(&self) -> Via {
        Via::Exec { namespace: self.release.namespace.clone(), pod: self.name() }
    }

    pub fn data_dir(&self) -> DataDir {
        DataDir::new(&Path::new(VOLUME).join("data"), None)
    }

    pub fn volume(&self) -> Volume {
        read_volume(&self.data_dir()).unwrap_or_else(|error| Volume::Unreadable(error.to_string()))
    }

    pub fn quota_bytes(&self) -> Option<u64> {
        self.settings.get("quota-backend-bytes")?.as_u64().filter(|bytes| *bytes > 0)
    }

    /// Renames the data directory, and returns its new path.
    pub fn set_data_aside(&self) -> Result<PathBuf> {
        let suffix = jiff::Timestamp::now().strftime(".before-%Y%m%dT%H%M%SZ").to_string();
        let kept = with_suffix(self.data_dir().root(), &suffix);
        Ok(rename(self.data_dir().root(), &kept).map(|()| kept)?)
    }

    /// The content of [`CONFIG_FILE`]. `initial-cluster-state` is never `new`, so the server cannot bootstrap a
    /// cluster. Without data, it can start only by joining `members`.
    fn server_config(&self, members: &[Member]) -> Map<String, Value> {
        let own = self.peer_url();
        let mut initial_cluster = vec![format!("{}={own}", self.name())];
        for other in members.iter().filter(|member| !member.peer_ur_ls.contains(&own)) {
            // Members are matched by their URLs, and one that has not started has no name yet.
            let urls = other.peer_ur_ls.iter();
            initial_cluster.extend(urls.map(|url| format!("{}={url}", MemberId(other.id))));
        }
        let identity = [
            ("name", self.name()),
            ("data-dir", self.data_dir().root().display().to_string()),
            ("advertise-client-urls", self.client_url()),
            ("initial-advertise-peer-urls", own),
            ("initial-cluster", initial_cluster.join(",")),
            ("initial-cluster-state", "existing".to_owned()),
        ];
        let mut config = self.settings.clone();
        config.extend(identity.map(|(name, value)| (name.to_owned(), value.into())));
        config
    }

    /// Writes the config file, without which the server cannot start. It lists no other member, so data is needed.
    pub fn allow_start(&self) -> Result<()> {
        self.allow_join(&[])
    }

    pub fn allow_join(&self, members: &[Member]) -> Result<()> {
        let text = format!("{:#}\n", Value::from(self.server_config(members)));
        // An unchanged file is not rewritten, so that a member can start on a full volume.
        if std::fs::read_to_string(CONFIG_FILE).is_ok_and(|current| current == text) {
            return Ok(());
        }
        Ok(write_atomic(Path::new(CONFIG_FILE), text.as_bytes())?)
    }

    pub fn prevent_start(&self) -> Result<()> {
        Ok(remove(Path::new(CONFIG_FILE))?)
    }

    pub fn may_start(&self) -> bool {
        Path::new(CONFIG_FILE).exists()
    }
}

/// Reads only the start of the log, so this is cheap and works while the server runs.
fn read_volume(data_dir: &DataDir) -> Result<Volume, Box<dyn std::error::Error>> {
    // Quorate converts restored data by two renames, and finishes them if it was killed in between.
    let converted = data_dir.root().join("member.takeover/wal");
    let wal_dir = if data_dir.member().try_exists()? { data_dir.wal() } else { converted };
    if !wal_dir.try_exists()? {
        let entries = std::fs::read_dir(data_dir.root().with_file_name(""))?;
        let has_remains = entries.flatten().any(|entry| entry.path().join("member").exists());
        return Ok(if has_remains { Volume::Remains } else { Volume::Empty });
    }
    let disk: Arc<dyn Disk> = Arc::new(OsDisk);
    let mut log = wal::Reader::open(&disk, &wal_dir)?;
    while let Some((record, _)) = log.next_record()? {
        if let wal::Record::Metadata(ids) = record {
            let (cluster_id, member_id) = (ClusterId(ids.cluster_id()), MemberId(ids.node_id()));
            return Ok(Volume::Data { cluster_id, member_id });
        }
    }
    Err("the log does not name its member".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_data_is_never_taken_for_an_empty_volume() {
        let volume = tempfile::tempdir().unwrap();
        let data_dir = DataDir::new(&volume.path().join("data"), None);
        assert_eq!(read_volume(&data_dir).unwrap(), Volume::Empty);
        std::fs::create_dir_all(data_dir.snap()).unwrap();
        assert_eq!(read_volume(&data_dir).unwrap(), Volume::Remains);
        std::fs::create_dir(data_dir.wal()).unwrap();
        assert!(read_volume(&data_dir).is_err());
        let segment = data_dir.wal().join("0000000000000000-0000000000000000.wal");
        std::fs::write(segment, [0; 512]).unwrap();
        assert!(read_volume(&data_dir).is_err());
        std::fs::rename(data_dir.root(), volume.path().join("data.before-1")).unwrap();
        assert_eq!(read_volume(&data_dir).unwrap(), Volume::Remains);
    }
}
