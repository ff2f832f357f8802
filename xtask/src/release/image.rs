//! The container images, as OCI archives. Each also has the `manifest.json` that `docker load` needs before Docker 25.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::contents::{Built, all_programs};
use super::legal::{self, VERSION};
use super::{archive, elf};
use crate::repo;

const USER: u64 = 65532;
/// The working directory of the server, whose data directory is `NAME.etcd` by default.
const DATA_DIR: &str = "var/lib/etcd";
/// A new named volume inherits the owner of its mount point. etcd's documentation mounts one at `/etcd-data`.
const MOUNT_POINTS: [&str; 2] = [DATA_DIR, "etcd-data"];
const SECOND: u64 = 1_000_000_000;

/// Images that share a root file system. All have the same programs.
struct Family {
    /// They stand in for etcd's image.
    is_server: bool,
    /// Each image's name and user.
    images: &'static [(&'static str, u64)],
}

const FAMILIES: [Family; 2] = [
    // kubeadm's manifest names no user, and its data directory and keys belong to root.
    Family { is_server: true, images: &[("quorate", USER), ("quorate-kubeadm", 0)] },
    Family { is_server: false, images: &[("quorate-tools", USER)] },
];

struct Layer {
    compressed: PathBuf,
    /// The digest before compression.
    diff_id: String,
}

pub fn build(built: &Built<'_>, dir: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for family in &FAMILIES {
        let stage = tempfile::tempdir()?;
        let layer = family.layer(built, stage.path())?;
        for &(name, user) in family.images {
            let file = dir.join(format!("{name}-{VERSION}-linux-{}.oci.tar", built.arch.name()));
            write_archive(name, &family.settings(user, built), &layer, built, &file)?;
            files.push(file);
        }
    }
    Ok(files)
}

impl Family {
    fn layer(&self, built: &Built<'_>, stage: &Path) -> Result<Layer> {
        let programs = all_programs();
        for name in &programs {
            ensure!(
                built.is_for_tests || !elf::is_dynamic(&built.programs.join(name))?,
                "{name} is linked dynamically, but the images have no C library"
            );
        }
        let root = stage.join("root");
        let mut assemble = Command::new(repo::root().join("packaging/container/root.sh"));
        repo::output(assemble.arg(built.programs).arg(&root))?;
        let notice = legal::third_party(&programs, built)?;
        fs::write(root.join("usr/share/doc/quorate/third-party"), notice)?;
        if self.is_server {
            MOUNT_POINTS.iter().try_for_each(|dir| fs::create_dir(root.join(dir)))?;
        }
        let (plain, compressed) = (stage.join("layer.tar"), stage.join("layer.tar.gz"));
        let owner =
            |path: &Path| if MOUNT_POINTS.map(Path::new).contains(&path) { USER } else { 0 };
        built.archiver.tar(&root, &plain, owner)?;
        built.archiver.gzip(&plain, &compressed)?;
        Ok(Layer { compressed, diff_id: format!("sha256:{}", archive::sha256(&plain)?) })
    }

    /// The server's commands, variables and directories are those of etcd's image.
    fn settings(&self, user: u64, built: &Built<'_>) -> Value {
        let mut settings = match self.is_server {
            true => json!({
                "Cmd": ["etcd"],
                "WorkingDir": format!("/{DATA_DIR}"),
                "ExposedPorts": {"2379/tcp": {}, "2380/tcp": {}},
                "Healthcheck": {
                    "Test": ["CMD", "quorate", "ctl", "--command-timeout=4s", "probe"],
                    "Interval": 10 * SECOND,
                    "Timeout": 5 * SECOND,
                    "StartPeriod": 30 * SECOND,
                },
            }),
            false => json!({"Cmd": ["quorate", "--help"], "WorkingDir": "/tmp"}),
        };
        settings["User"] = json!(format!("{user}:{user}"));
        settings["Env"] = json!(["PATH=/usr/local/bin"]);
        settings["Labels"] = json!({
            "org.opencontainers.image.version": VERSION,
            "org.opencontainers.image.revision": built.release.commit,
            "org.opencontainers.image.licenses": "Apache-2.0",
        });
        settings
    }
}

fn write_archive(
    name: &str,
    settings: &Value,
    layer: &Layer,
    built: &Built<'_>,
    to: &Path,
) -> Result<()> {
    let layout = tempfile::tempdir()?;
    let layout = layout.path();
    let created = jiff::Timestamp::from_second(built.release.unix_time.into())?.to_string();
    let config = json!({
        "architecture": built.arch.name(),
        "os": "linux",
        "created": created,
        "config": settings,
        "rootfs": {"type": "layers", "diff_ids": [layer.diff_id]},
        "history": [{"created": created, "created_by": "cargo xtask release"}],
    });
    let config = add_json(layout, "config", &config)?;
    let layer = add_blob(layout, "layer.v1.tar+gzip", &layer.compressed)?;
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": media_type("manifest.v1+json"),
        "config": config,
        "layers": [layer],
    });
    let mut manifest = add_json(layout, "manifest", &manifest)?;
    let tag = format!("{name}:{VERSION}");
    manifest["platform"] = json!({"architecture": built.arch.name(), "os": "linux"});
    manifest["annotations"] = json!({
        // The kubelet expands a short name in the same way.
        "io.containerd.image.name": format!("docker.io/library/{tag}"),
        "org.opencontainers.image.ref.name": VERSION,
    });
    let documents = [
        ("oci-layout", json!({"imageLayoutVersion": "1.0.0"})),
        (
            "index.json",
            json!({"schemaVersion": 2, "mediaType": media_type("index.v1+json"), "manifests": [manifest]}),
        ),
        (
            "manifest.json",
            json!([{"Config": blob_path(&config), "RepoTags": [tag], "Layers": [blob_path(&layer)]}]),
        ),
    ];
    for (file, document) in documents {
        fs::write(layout.join(file), document.to_string())?;
    }
    built.archiver.tar(layout, to, |_| 0)
}

fn add_json(layout: &Path, kind: &str, document: &Value) -> Result<Value> {
    let file = tempfile::NamedTempFile::new()?;
    fs::write(&file, document.to_string())?;
    add_blob(layout, &format!("{kind}.v1+json"), file.path())
}

/// Copies a file into the layout, and returns its descriptor.
fn add_blob(layout: &Path, kind: &str, file: &Path) -> Result<Value> {
    let (digest, size) = (format!("sha256:{}", archive::sha256(file)?), fs::metadata(file)?.len());
    let descriptor = json!({"mediaType": media_type(kind), "digest": digest, "size": size});
    archive::copy(file, &layout.join(blob_path(&descriptor)))?;
    Ok(descriptor)
}

fn blob_path(descriptor: &Value) -> String {
    format!("blobs/{}", descriptor["digest"].as_str().unwrap_or_default().replace(':', "/"))
}

fn media_type(kind: &str) -> String {
    format!("application/vnd.oci.image.{kind}")
}
