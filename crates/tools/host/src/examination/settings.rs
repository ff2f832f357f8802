//! A member's settings as the operator has written them: in which form, and where.

use crate::installation::syntax::{Flag, parse_flags, variable_name};
use crate::installation::{
    Control, Installation, SettingSource, host_root, next_start, null_separated,
};
use quorate_advice::text::printable;
use quorate_net::is_loopback;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

pub const INITIAL_CLUSTER: &str = "initial-cluster";

/// How a setting is written. An unknown flag stops etcd, but an unknown variable or key is ignored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Form {
    #[default]
    Flag,
    Variable,
    ConfigKey,
    /// A key in the config file that k3s or RKE2 generates.
    EtcdArg,
}

pub struct Setting {
    /// The flag's name without dashes.
    pub name: String,
    pub value: String,
    /// False if `value` is empty because it is a secret, or because a config file overrides it.
    pub has_value: bool,
    pub form: Form,
    pub file: Option<PathBuf>,
}

impl Form {
    pub fn name(self, name: &str) -> String {
        match self {
            Self::Flag => format!("--{name}"),
            Self::Variable => variable_name(name),
            Self::ConfigKey | Self::EtcdArg => name.to_owned(),
        }
    }

    pub fn assignment(self, name: &str, value: &str) -> String {
        match self {
            Self::ConfigKey => format!("`{name}: {value}`"),
            Self::EtcdArg => format!("--etcd-arg={name}={value}"),
            Self::Flag | Self::Variable => format!("{}={value}", self.name(name)),
        }
    }
}

impl Setting {
    pub fn is_on(&self) -> bool {
        // etcd reads its config file as YAML 1.1.
        quorate_input::parse_bool(&self.value)
            .unwrap_or_else(|| ["y", "yes", "on"].contains(&self.value.to_lowercase().as_str()))
    }

    /// The setting's name as it is written, such as `--data-dir` or `ETCD_DATA_DIR`.
    pub fn spelling(&self) -> String {
        self.form.name(&self.name)
    }
}

pub fn of(installation: &Installation) -> Vec<Setting> {
    let is_embedded = matches!(installation.control, Control::Embedded { .. });
    // k3s's process has k3s's flags, not etcd's.
    let flags = installation.pid.filter(|_| !is_embedded).and_then(running_flags);
    let is_variable =
        |name: &str| flags.as_ref().is_some_and(|flags| flags.iter().all(|flag| flag.name != name));
    let mut settings = Vec::new();
    for (name, setting) in &installation.settings {
        let (form, file) = match &setting.source {
            _ if is_embedded => (Form::EtcdArg, None),
            // Detection labels a start script's variables as flags. Unlike flags, they are not
            // on the process's command line.
            SettingSource::Flag { file } if is_variable(name) => (Form::Variable, file.clone()),
            // The file with the command may take its flags from a variable, such as Debian's `DAEMON_ARGS`.
            SettingSource::Flag { file: Some(file) } => {
                let found = written_in(installation, Some(file), &format!("-{name}"));
                (Form::Flag, found.or(Some(file.clone())))
            }
            SettingSource::Flag { file: None } => (Form::Flag, None),
            SettingSource::Variable { file } => (Form::Variable, file.clone()),
            SettingSource::EnvironmentFile { file } => (Form::Variable, Some(file.clone())),
            SettingSource::ConfigFile { file } => (Form::ConfigKey, Some(file.clone())),
        };
        let value = quorate_input::tidy(&setting.value).value.to_owned();
        settings.push(Setting { name: name.clone(), value, has_value: true, form, file });
    }
    // Detection omits secrets, and the flags that a config file overrides. etcd still rejects the unknown ones.
    let is_flag = |setting: &&Setting| setting.form == Form::Flag;
    let file = settings.iter().find(is_flag).and_then(|setting| setting.file.clone());
    for Flag { name, .. } in flags.into_iter().flatten() {
        if !settings.iter().filter(is_flag).any(|setting| setting.name == name) {
            let (value, file) = (String::new(), file.clone());
            settings.push(Setting { name, value, has_value: false, form: Form::Flag, file });
        }
    }
    settings
}

pub(crate) fn running_flags(pid: u32) -> Option<Vec<Flag>> {
    let words = null_separated(&host_root().join(format!("proc/{pid}/cmdline")))?;
    Some(parse_flags(words.get(1..).unwrap_or_default()))
}

/// Where the operator changes a setting.
pub fn place(installation: &Installation, setting: &Setting) -> String {
    match (&installation.control, &setting.file) {
        (Control::Embedded { .. }, _) => format!("the etcd-arg settings of {}", installation.kind),
        (_, Some(file)) => file.display().to_string(),
        (_, None) => definition(installation),
    }
}

/// Like [`place`], for a setting that may be unset.
pub(crate) fn place_of(installation: &Installation, name: &str) -> String {
    Places::of(installation).get(name).text.clone()
}

/// Where the operator changes the command that starts the member, and its container's mounts.
pub(crate) fn definition(installation: &Installation) -> String {
    let Some(container) = &installation.container else {
        return match &installation.control {
            Control::StaticPod { manifest } => manifest.display().to_string(),
            _ => format!("the command that starts {}", installation.name),
        };
    };
    let service =
        container.compose.as_ref().and_then(|own| Some((&own.service, own.files.first()?)));
    match (service, &container.unit_file) {
        (Some((service, file)), _) => format!("the service {service} of {}", file.display()),
        (None, Some(file)) => file.display().to_string(),
        (None, None) => format!("the definition of container {}", container.name),
    }
}

/// The heartbeat interval and the election timeout. `None` if they are unknown.
pub(crate) fn raft_timeouts_ms(member: &Installation) -> Option<[u64; 2]> {
    let get = |name: &str, default: u64| match member.value(name) {
        "" => (!member.has_unknown_settings).then_some(default),
        value => quorate_input::parse_int(value).ok()?.try_into().ok().filter(|ms| *ms > 0),
    };
    Some([get("heartbeat-interval", 100)?, get("election-timeout", 1000)?])
}

/// The first of the member's files that has this text outside a comment. `likely` is tried first.
pub(crate) fn written_in(
    installation: &Installation,
    likely: Option<&Path>,
    text: &str,
) -> Option<PathBuf> {
    let evidence = installation.evidence.iter().map(Path::new).filter(|file| file.is_absolute());
    let mut files = likely.into_iter().chain(installation.start_script.as_deref()).chain(evidence);
    let has_text = |file: &&Path| {
        let contents = std::fs::read_to_string(file).unwrap_or_default();
        contents.lines().any(|line| !line.trim_start().starts_with('#') && line.contains(text))
    };
    files.find(has_text).map(Path::to_owned)
}

/// How and where a setting is written, or would be.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    pub form: Form,
    /// Follows the word "in".
    pub text: String,
    /// If not, it is part of a container's definition or of a command.
    pub is_file: bool,
}

/// The places of a member's settings, without their values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Places {
    /// Where most are. A new setting belongs there too.
    usual: Place,
    others: BTreeMap<String, Place>,
}

impl Places {
    pub(crate) fn of(member: &Installation) -> Self {
        let settings = of(member).into_iter().filter(|it| it.has_value && it.name != "config-file");
        let mut others = BTreeMap::from_iter(settings.map(|setting| {
            let (text, is_file) = (place(member, &setting), setting.file.is_some());
            (setting.name, Place { form: setting.form, text, is_file })
        }));
        let count = |place: &&Place| others.values().filter(|other| other == place).count();
        let usual = others.values().max_by_key(count).cloned().unwrap_or_else(|| Place {
            text: "the command that starts it".to_owned(),
            ..Place::default()
        });
        others.retain(|_, place| *place != usual);
        Self { usual, others }
    }

    pub fn get(&self, setting: &str) -> &Place {
        self.others.get(setting).unwrap_or(&self.usual)
    }

    /// A sentence for each place, such as `Set ETCD_NAME=cp1 in /etc/default/etcd.`
    pub fn edits(&self, settings: &[(&str, String)]) -> String {
        let mut by_place: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for (name, value) in settings {
            let place = self.get(name);
            let assignment = place.form.assignment(name, &printable(value.as_bytes()));
            by_place.entry(&place.text).or_default().push(assignment);
        }
        let sentences =
            by_place.iter().map(|(place, all)| format!("Set {} in {place}.", all.join(" and ")));
        Vec::from_iter(sentences).join(" ")
    }
}

/// The names and peer URLs in `--initial-cluster`.
pub fn initial_cluster(member: &Installation) -> Vec<(String, String)> {
    let entries = quorate_input::split_list(member.value(INITIAL_CLUSTER));
    let pairs = entries.filter_map(|entry| entry.split_once('='));
    pairs.map(|(name, url)| (name.trim().to_owned(), url.trim().to_owned())).collect()
}

/// The reverse of [`initial_cluster`].
pub fn join_entries(entries: &[(String, String)]) -> String {
    Vec::from_iter(entries.iter().map(|(name, url)| format!("{name}={url}"))).join(",")
}

/// A package starts its member on loopback when it is installed. If the operator has configured that member since, and not
/// restarted it, returns it with the settings of its next start.
pub fn pending(running: &Installation) -> Option<Installation> {
    running.pid?;
    let next = next_start(running).ok()??.member;
    is_pending(running, &next).then_some(next)
}

pub(crate) fn is_pending(running: &Installation, next: &Installation) -> bool {
    let is_on_loopback =
        |member: &Installation| member.peer_urls.iter().all(|url| is_loopback(url));
    running.container.is_none()
        && running.data_dir == next.data_dir
        && is_on_loopback(running)
        && !is_on_loopback(next)
}
