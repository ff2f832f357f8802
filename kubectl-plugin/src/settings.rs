//! Works out a container's settings from its variables, flags, start script and config file.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use quorate_host::installation::syntax::{flag_name, parse_flags};
use regex::{Captures, Regex};
use serde_json::Value;

use crate::kubectl::{items, text};
use crate::pod::{Pod, command_line};
use crate::volumes::{Object, Objects, Source, source};

/// RKE2 annotates its etcd pod with the `initial-*` settings of its config file.
const RKE2_ANNOTATION: &str = "etcd.k3s.io/initial";
/// The files that RKE2 mounts for the client port, by flag.
const RKE2_FILES: [(&str, &str); 3] = [
    ("cert-file", "/server-client.crt"),
    ("key-file", "/server-client.key"),
    ("trusted-ca-file", "/server-ca.crt"),
];

/// Not `Debug`, because the values include passwords.
#[derive(Default)]
pub struct Settings {
    variables: BTreeMap<String, String>,
    /// etcd's flags, and etcdctl's from variables, scripts and probes. Without dashes.
    flags: BTreeMap<String, String>,
    /// The path of a config file that is in no Secret or ConfigMap, and whose settings are unknown.
    pub unread_config: Option<String>,
}

impl Settings {
    pub fn of(pod: &Pod, objects: &Objects) -> Self {
        let mut settings = Self::default();
        settings.read_environment(pod, objects);
        let read_file = |path: &str| match source(pod, path) {
            Source::Object(object, key) => objects.text(&object, &key),
            Source::Host(_) | Source::Container => None,
        };
        let container = pod.container();
        let probes = ["startupProbe", "livenessProbe", "readinessProbe"];
        for command in probes.map(|probe| &container[probe]["exec"]).into_iter().chain([container])
        {
            let words = Vec::from_iter(command_line(command).map(|word| settings.expand(word)));
            settings.read_flags(&words);
            // A word may be the path of a mounted script, or an inline script (`sh -c`).
            for word in command_line(command).filter(|word| !word.starts_with('-')) {
                settings.read_script(read_file(word).as_deref().unwrap_or(word));
            }
        }
        let Some(path) = settings.get("config-file").map(str::to_owned) else { return settings };
        match (read_file(&path), pod.json["metadata"]["annotations"][RKE2_ANNOTATION].as_str()) {
            (Some(config), _) => settings.read_config_text(&config),
            (None, Some(initial)) => {
                settings.read_config_text(initial);
                let mounts =
                    items(&container["volumeMounts"]).map(|mount| text(&mount["mountPath"]));
                for (flag, name) in RKE2_FILES {
                    let path = mounts.clone().find(|path| path.ends_with(name));
                    settings.flags.extend(path.map(|path| (flag.to_owned(), path.to_owned())));
                }
            }
            (None, None) => settings.unread_config = Some(path),
        }
        settings
    }

    pub fn get(&self, flag: &str) -> Option<&str> {
        self.flags.get(flag).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub fn variable(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Without the empty ones, which count as unset.
    pub fn into_variables(mut self) -> BTreeMap<String, String> {
        self.variables.retain(|_, value| !value.is_empty());
        self.variables
    }

    fn set_variable(&mut self, name: &str, value: String) {
        if let Some(flag) = flag_name(&name.replacen("ETCDCTL_", "ETCD_", 1)) {
            self.flags.insert(flag, value.clone());
        }
        self.variables.insert(name.to_owned(), value);
    }

    fn read_environment(&mut self, pod: &Pod, objects: &Objects) {
        // The second one stands for the command `$(hostname)`.
        for name in ["HOSTNAME", "hostname"] {
            self.set_variable(name, pod.hostname().to_owned());
        }
        for from in items(&pod.container()["envFrom"]) {
            let Some((object, _)) = Object::referenced(from, "Ref") else { continue };
            for (key, value) in objects.entries(&object) {
                self.set_variable(&format!("{}{key}", text(&from["prefix"])), value);
            }
        }
        for variable in items(&pod.container()["env"]) {
            let from = &variable["valueFrom"];
            let value = match (Object::referenced(from, "KeyRef"), &from["fieldRef"]["fieldPath"]) {
                (Some((object, reference)), _) => objects.text(&object, text(&reference["key"])),
                (_, Value::String(path)) => field(&pod.json, path).map(str::to_owned),
                _ => Some(self.expand(text(&variable["value"]))),
            };
            if let Some(value) = value {
                self.set_variable(text(&variable["name"]), value);
            }
        }
    }

    fn read_flags(&mut self, words: &[String]) {
        // A value that could not be expanded must not replace one from another branch of a script.
        let known = parse_flags(words).into_iter().filter(|flag| !flag.value.starts_with('$'));
        self.flags.extend(known.map(|flag| (flag.name, flag.value)));
    }

    /// Ignores control flow: the branches of a start script differ only in how the member joins.
    fn read_script(&mut self, script: &str) {
        for statement in script.replace("\\\n", " ").split(['\n', ';']) {
            let words = shlex::split(&self.expand(statement)).unwrap_or_default();
            let leading = words.iter().skip_while(|word| *word == "export");
            for (name, value) in leading.map_while(|word| word.split_once('=')) {
                self.set_variable(name, value.to_owned());
            }
            self.read_flags(&words);
        }
    }

    fn read_config_text(&mut self, yaml: &str) {
        self.read_config(&serde_yaml_ng::from_str(yaml).unwrap_or_default(), "");
    }

    fn read_config(&mut self, config: &Value, prefix: &str) {
        for (name, value) in config.as_object().into_iter().flatten() {
            match name.as_str() {
                "client-transport-security" => self.read_config(value, ""),
                "peer-transport-security" => self.read_config(value, "peer-"),
                _ if value.is_null() => {}
                _ => {
                    let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                    self.flags.insert(format!("{prefix}{name}"), value);
                }
            }
        }
    }

    /// Substitutes `$(NAME)`, `${NAME}` and `$NAME`, and leaves unknown variables as they are.
    fn expand(&self, text: &str) -> String {
        static REFERENCE: LazyLock<Regex> = LazyLock::new(|| {
            Regex::new(r"\$\((\w+)\)|\$\{(\w+)\}|\$(\w+)").expect("the pattern is valid")
        });
        let value = |found: &Captures<'_>| {
            let (whole, [name]) = found.extract();
            self.variables.get(name).map_or(whole, String::as_str).to_owned()
        };
        REFERENCE.replace_all(text, value).into_owned()
    }
}

/// A field of the downward API, such as `status.podIP` or `metadata.labels['app']`.
fn field<'a>(pod: &'a Value, path: &str) -> Option<&'a str> {
    let keyed = path.strip_suffix("']").and_then(|path| path.split_once("['"));
    let (path, key) = keyed.map_or((path, None), |(path, key)| (path, Some(key)));
    path.split('.').chain(key).fold(pod, |value, name| &value[name]).as_str()
}
