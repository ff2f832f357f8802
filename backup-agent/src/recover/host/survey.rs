//! Reads everything that a plan needs to know of a host. It changes nothing, and works while the member runs.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use quorate_etcd_files::datadir::{DataDir, resolve};
use quorate_installation::{
    Control, Detection, Installation, Problem, ProblemKind, SettingSource, untrusted_listener,
};
use serde::{Deserialize, Serialize};

use super::container::{ContainerSpec, OLD_INFIX};
use super::kubernetes::ControlPlane;
use super::{data, driver, files, state, static_pod, systemd};
use crate::error::{AgentError, Result};
use crate::recover::inventory::SurvivorFacts;
use crate::recover::preflight::{Administrators, Certificates};
use crate::recover::survivor::{Values, is_in_use, read_live};
use crate::system::durable::free_bytes;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Survey {
    /// Equal for two surveys of the same host.
    pub identity: String,
    pub member: Option<MemberSurvey>,
    pub control_plane: Option<ControlPlane>,
    /// The ID of an unfinished recovery that keeps the member stopped.
    pub held_by: Option<String>,
    pub problems: Vec<Problem>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MemberSurvey {
    pub setup: MemberSetup,
    pub data: Data,
    pub is_running: bool,
    pub certificates: Certificates,
    /// On the file system of the data directory.
    pub free_bytes: u64,
    /// On the file system that would hold an export.
    pub scratch_free_bytes: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Data {
    None,
    Unreadable(String),
    Readable(Box<SurvivorFacts>, Administrators),
}

/// A member as it was found. It is journaled, because detection may no longer find it once it is stopped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberSetup {
    pub installation: Box<Installation>,
    /// The data directory, with symbolic links resolved.
    pub real_data_dir: PathBuf,
    pub is_mount_point: bool,
    /// The text of the files that hold its settings.
    pub files: BTreeMap<PathBuf, String>,
    pub container: Option<Box<ContainerSpec>>,
    /// Its supervisor was running it, or trying to.
    pub was_started: bool,
}

impl MemberSurvey {
    pub fn facts(&self) -> Option<&SurvivorFacts> {
        match &self.data {
            Data::Readable(facts, _) => Some(facts),
            Data::None | Data::Unreadable(_) => None,
        }
    }
}

/// The members on this host, including one that a recovery keeps stopped, and excluding containers that a recovery has replaced.
pub fn detect_members() -> Detection {
    let mut detection = quorate_installation::detect();
    let found = &mut detection.installations;
    found.retain(
        |it| !matches!(&it.control, Control::Container { name, .. } if name.contains(OLD_INFIX)),
    );
    let is_missing = |held: &Installation| found.iter().all(|it| it.control != held.control);
    found.extend(state::held_member().filter(is_missing));
    detection
}

pub fn survey(name: Option<&str>) -> Result<Survey> {
    let mut detection = detect_members();
    detection
        .installations
        .retain(|installation| name.is_none_or(|name| installation.name == name));
    if detection.installations.len() > 1 {
        let names = detection.installations.iter().map(ToString::to_string);
        return Err(AgentError::refused(
            format!("this host has several members: {}", names.collect::<Vec<_>>().join(", ")),
            "Run the command on that host, and select one with --member NAME.",
        ));
    }
    if let Some(conflict) = detection.problems.iter().find(|it| it.kind == ProblemKind::Conflict) {
        return Err(AgentError::refused(
            format!("cannot stop and restart this host's member safely: {conflict}"),
            "Correct that, then run this command again.",
        ));
    }
    // A file that detection could not read may describe the real member. The member that was found may then be a
    // leftover.
    if let (None, [only]) = (name, &detection.installations[..])
        && detection.clone().single().is_err()
    {
        let problems: String = detection.problems.iter().map(|it| format!("\n  - {it}")).collect();
        return Err(AgentError::refused(
            format!("cannot be sure that {only} is this host's member:{problems}"),
            "Fix these problems. If that member is the right one, you can also run the command on its host with --member NAME.",
        ));
    }
    let Detection { installations: mut found, problems } = detection;
    found.retain(|installation| installation.control != Control::Unmanaged);
    Ok(Survey {
        identity: identity(),
        control_plane: ControlPlane::find(found.first())?,
        member: found.pop().map(survey_member).transpose()?,
        held_by: state::held_by(),
        problems,
    })
}

/// Identifies the host by boot ID, network namespace and host name. Host names and machine IDs are often cloned with a
/// disk image. The boot ID is not, but all containers on a host share it.
fn identity() -> String {
    let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    let network = std::fs::read_link("/proc/self/ns/net").unwrap_or_default();
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    format!("{} {} {name}", boot.trim(), network.display())
}

/// Conditions under which the member could not be edited or started.
fn reject_obstacles(installation: &Installation) -> Result<()> {
    let (name, own) = (&installation.name, std::slice::from_ref(installation));
    let mut urls = installation
        .endpoints
        .iter()
        .chain(&installation.advertised_client_urls)
        .chain(&installation.peer_urls);
    if let Some(listener) = urls.find_map(|url| untrusted_listener(url, own)) {
        return Err(AgentError::refused(
            format!("{name} cannot use its own address: {listener}"),
            "Stop that process, then run this command again. `ss --listening --tcp --processes` shows it.",
        ));
    }
    // Renaming a mount point fails. Renaming a link would leave the new data on another disk.
    let data_dir = DataDir::new(&resolve(&installation.data_dir), installation.wal_dir.as_deref());
    let is_fixed = |path: &PathBuf| path.is_symlink() || data::is_mount_point(path);
    let is_moved = !matches!(installation.control, Control::Embedded { .. });
    match [data_dir.member(), data_dir.snap(), data_dir.wal()]
        .into_iter()
        .find(|it| is_moved && is_fixed(it))
    {
        None => Ok(()),
        Some(path) => Err(AgentError::refused(
            format!(
                "cannot move the data of {name} aside: {} is a mount point or a symbolic link",
                path.display()
            ),
            "Point the member's --data-dir and --wal-dir at ordinary directories. Or work manually: `recover --from-data-dir`, or \
             `quoratectl member add --learner` in place of `rejoin`.",
        )),
    }
}

fn survey_member(installation: Installation) -> Result<MemberSurvey> {
    reject_obstacles(&installation)?;
    let setup = MemberSetup::read(installation)?;
    let data_dir = setup.data_dir();
    let data = match data_dir.member().exists().then(|| read_live(&data_dir, Values::Verify)) {
        None => Data::None,
        Some(Ok((facts, administrators))) => Data::Readable(Box::new(facts), administrators),
        Some(Err(error)) => Data::Unreadable(error.to_string()),
    };
    Ok(MemberSurvey {
        data,
        is_running: is_in_use(&data_dir),
        certificates: Certificates::read(&setup)?,
        free_bytes: free_bytes(data_dir.root())?,
        scratch_free_bytes: free_bytes(Path::new(state::STATE_DIR))?,
        setup,
    })
}

impl MemberSetup {
    fn read(installation: Installation) -> Result<Self> {
        let real_data_dir = resolve(&installation.data_dir);
        let mut setup = Self {
            is_mount_point: data::is_mount_point(&real_data_dir),
            real_data_dir,
            installation: Box::new(installation),
            files: BTreeMap::new(),
            container: None,
            was_started: true,
        };
        let sources = setup.installation.settings.values().map(|setting| &setting.source);
        let mut paths: Vec<_> = sources.filter_map(source_file).collect();
        match &setup.installation.control {
            Control::StaticPod { manifest } => {
                paths.push(manifest.clone());
                setup.was_started =
                    manifest.exists() && systemd::is_started(static_pod::KUBELET).unwrap_or(true);
            }
            Control::Systemd { unit } | Control::Embedded { unit, .. } => {
                paths.push(systemd::settings_drop_in(unit));
                setup.was_started = systemd::is_started(unit)?;
            }
            Control::Container { runtime, name } => {
                let spec = ContainerSpec::read(runtime, name)?;
                setup.was_started = spec.is_running;
                setup.container = Some(Box::new(spec));
            }
            Control::Unmanaged => {}
        }
        for path in paths {
            let text = files::read(&driver::location(&setup, &path))?;
            setup.files.extend(text.map(|text| (path, text)));
        }
        Ok(setup)
    }

    /// The same member, which `Operation::Release` leaves stopped. A static pod's manifest stays parked.
    pub fn kept_stopped(&self) -> Self {
        let mut member = Self { was_started: false, ..self.clone() };
        if let Control::StaticPod { manifest } = &self.installation.control {
            member.installation.parked_manifest.get_or_insert_with(|| static_pod::parked(manifest));
        }
        member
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
        let inside = mounts.filter_map(|it| Some((it, path.strip_prefix(&it.container).ok()?)));
        Some(match inside.max_by_key(|(mount, _)| mount.container.as_os_str().len()) {
            Some((mount, below)) => mount.host.join(below).components().collect(),
            None => path.to_owned(),
        })
    }

    /// The URL at which other hosts reach the member.
    pub fn client_url(&self) -> Option<&String> {
        self.installation.advertised_client_urls.first().or(self.installation.endpoints.first())
    }
}

fn source_file(source: &SettingSource) -> Option<PathBuf> {
    match source {
        SettingSource::Flag { file } | SettingSource::Variable { file } => file.clone(),
        SettingSource::EnvironmentFile { file } | SettingSource::ConfigFile { file } => {
            Some(file.clone())
        }
    }
}

#[cfg(test)]
impl MemberSetup {
    /// A member with these settings: name, value and source.
    pub fn example(control: Control, settings: &[(&str, &str, SettingSource)]) -> Self {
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
            was_started: true,
        }
    }
}
