//! Static pod manifests, as kubeadm writes them.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_yaml_ng::Value;

use super::command::{Program, follow};
use crate::installation::candidate::{Candidate, server_in_image, server_named};
use crate::installation::host::{Host, ReadError, file_name, inode_time};
use crate::installation::installed::{Control, Kind, Mount, Owner, Server, Setting, SettingSource};
use crate::installation::launch::{Launch, scalar};
use crate::installation::problem::ProblemKind;

const MANIFEST_DIR: &str = "/etc/kubernetes/manifests";
const KUBELET_CONFIG: &str = "/var/lib/kubelet/config.yaml";
/// Where operators move a manifest to stop its pod. The direct subdirectories of the first two are searched too.
const PARKING_DIRS: [&str; 4] = ["/etc/kubernetes", "/root", "/tmp", "/var/tmp"];

pub(crate) fn static_pods(host: &Host) -> Vec<Candidate> {
    let dir = manifest_dir(host);
    let Ok(files) = host.list(&dir).inspect_err(|error| host.report_file(&dir, error)) else {
        return Vec::new();
    };
    let (mut found, mut has_etcd_file) = (Vec::new(), false);
    // The kubelet reads every file whose name does not start with a dot.
    for file in files.iter().filter(|file| !file_name(file).starts_with('.')) {
        let is_etcd_file = file_name(file).starts_with("etcd");
        has_etcd_file |= is_etcd_file;
        match read(host, file, file) {
            Ok(candidate) => found.extend(candidate),
            Err(error) if is_etcd_file => host.report_file(file, &error),
            Err(_) => {}
        }
    }
    let kubernetes_dir = PARKING_DIRS[0];
    if found.is_empty() && !has_etcd_file && host.exists(&host.path(kubernetes_dir)) {
        return parked(host, &dir);
    }
    found
}

pub(crate) fn manifest_dir(host: &Host) -> PathBuf {
    let config = host.read(&host.path(KUBELET_CONFIG), None).unwrap_or_default();
    let config: Value = serde_yaml_ng::from_str(&config).unwrap_or_default();
    let configured = config["staticPodPath"].as_str().filter(|dir| !dir.is_empty());
    host.path(configured.unwrap_or(MANIFEST_DIR))
}

/// Manifests that were moved away to stop the member. Of several copies, the one that was moved last is used.
fn parked(host: &Host, manifest_dir: &Path) -> Vec<Candidate> {
    let list = |dir: &PathBuf| host.list(dir).unwrap_or_default();
    let mut dirs = Vec::from(PARKING_DIRS.map(|dir| host.path(dir)));
    dirs.extend(dirs[..2].iter().flat_map(list).collect::<Vec<_>>());
    let is_manifest = |file: &PathBuf| {
        let name = file_name(file).trim_start_matches('.');
        name.starts_with("etcd.yaml") || name.starts_with("etcd.yml")
    };
    let mut files: Vec<_> = dirs.iter().flat_map(list).filter(is_manifest).collect();
    files.sort_by_cached_key(|file| Reverse(file.symlink_metadata().ok().and_then(inode_time)));
    let mut found: Vec<Candidate> = Vec::new();
    for file in files {
        let ignore = |reason: String| host.report(ProblemKind::Ignored, file.display(), reason);
        match read(host, &file, &manifest_dir.join("etcd.yaml")) {
            Ok(Some(copy)) => {
                match found.iter().find(|known| known.shares_data_with(&copy, host)) {
                    Some(newer) => ignore(format!("{} is more recent", newer.origin())),
                    None => found.push(copy),
                }
            }
            Ok(None) => {}
            Err(error @ ReadError::Denied) => host.report_file(&file, &error),
            // Any user can create these files, and must not be able to block detection.
            Err(error) => ignore(error.to_string()),
        }
    }
    found
}

/// Reads the pod manifest in `file`, and describes its first container that runs the server.
/// `manifest` is where the file must be for the kubelet to run it. The two paths differ for a
/// parked manifest, which was moved away to stop the member.
fn read(host: &Host, file: &Path, manifest: &Path) -> Result<Option<Candidate>, ReadError> {
    let pod: Value = serde_yaml_ng::from_str(&host.read(file, None)?)
        .map_err(|error| ReadError::Invalid(format!("invalid YAML: {error}")))?;
    let spec = &pod["spec"];
    Ok(items(&spec["containers"]).find_map(|container| {
        let environment = environment(container, file);
        let image = container["image"].as_str().and_then(server_in_image);
        let mut words = Vec::from_iter(items(&container["command"]).filter_map(scalar));
        let mut args = items(&container["args"]).filter_map(scalar).peekable();
        // Without `command`, a server image runs the server, unless `args` names another program.
        if words.is_empty() && image.is_some() && args.peek().is_none_or(|arg| arg.starts_with('-'))
        {
            words.push("etcd".to_owned());
        }
        words.extend(args);
        let mut launch = Launch {
            args: words.iter().map(|word| expand(word, &environment)).collect(),
            file: Some(file.to_owned()),
            environment,
            working_dir: container["workingDir"].as_str().unwrap_or("/").into(),
            mounts: mounts(host, spec, container),
            owner: Some(owner(spec, container)),
            has_image: true,
            image: container["image"].as_str().map(str::to_owned),
            ..Launch::default()
        };
        let Program::Server(program) = follow(host, &mut launch) else { return None };
        let control = Control::StaticPod { manifest: manifest.to_owned() };
        let named = server_named(program).filter(|server| *server == Server::Quorate);
        Some(Candidate {
            server: named.or(image).unwrap_or(Server::Unknown),
            is_enabled: file == manifest,
            parked_manifest: (file != manifest).then(|| file.to_owned()),
            pod_name: pod["metadata"]["name"].as_str().map(str::to_owned),
            ..Candidate::new(host, Kind::Kubeadm, control, file.display().to_string(), launch)?
        })
    }))
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_sequence().into_iter().flatten()
}

fn environment(container: &Value, file: &Path) -> BTreeMap<String, Setting> {
    let mut environment = BTreeMap::new();
    for variable in items(&container["env"]) {
        if let (Some(name), Some(value)) = (variable["name"].as_str(), scalar(&variable["value"])) {
            let value = expand(&value, &environment);
            let source = SettingSource::Variable { file: Some(file.to_owned()) };
            environment.insert(name.to_owned(), Setting { value, source });
        }
    }
    environment
}

/// Substitutes `$(NAME)`. Kubernetes leaves a reference to an unknown variable as it is.
fn expand(text: &str, environment: &BTreeMap<String, Setting>) -> String {
    let substitute = |part: &str| {
        environment.iter().fold(part.to_owned(), |text, (name, setting)| {
            text.replace(&format!("$({name})"), &setting.value)
        })
    };
    Vec::from_iter(text.split("$$").map(substitute)).join("$")
}

fn mounts(host: &Host, spec: &Value, container: &Value) -> Vec<Mount> {
    let mount = |mount: &Value| {
        let volume = items(&spec["volumes"]).find(|volume| volume["name"] == mount["name"])?;
        let source = Path::new(volume["hostPath"]["path"].as_str()?);
        Some(Mount {
            host: host.path(source.join(mount["subPath"].as_str().unwrap_or_default())),
            container: mount["mountPath"].as_str()?.into(),
        })
    };
    items(&container["volumeMounts"]).filter_map(mount).collect()
}

/// etcd's image runs as root unless the manifest says otherwise.
fn owner(spec: &Value, container: &Value) -> Owner {
    let id = |key: &str| {
        let given =
            [container, spec].into_iter().find_map(|scope| scope["securityContext"][key].as_u64());
        given.and_then(|id| u32::try_from(id).ok()).unwrap_or(0)
    };
    Owner { uid: id("runAsUser"), gid: id("runAsGroup") }
}
