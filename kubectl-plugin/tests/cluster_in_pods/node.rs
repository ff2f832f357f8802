//! A Kubernetes node with the chart's images and an S3 server.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Result, ensure};
use quorate_client::{Config, http_get};
use serde_json::Value;
use testbed::hosts::{Host, Lab, script};
use testbed::{
    Process, Version, free_ports, kubernetes, output, programs, provide_artifacts, reference,
    repository, wait_for,
};

use crate::Namespace;
use crate::parallel::block_on;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Server {
    Quorate,
    Etcd36,
    Etcd37,
}

impl Server {
    pub const ALL: [Self; 3] = [Self::Quorate, Self::Etcd36, Self::Etcd37];

    /// Quorate's image is the tools image, which also has the tag `next`.
    pub fn image(self) -> &'static str {
        match self {
            Self::Quorate => "localhost/quorate-tools:test",
            Self::Etcd36 => "localhost/etcd:3.6",
            Self::Etcd37 => "localhost/etcd:3.7",
        }
    }
}

pub struct Node {
    /// Polling through `kubectl proxy` costs far less CPU time than starting kubectl each time.
    _proxy: Process,
    proxy_url: String,
    s3: OnceLock<Process>,
    /// The directory with the plugin and the other tools.
    pub programs: PathBuf,
    pub lab: Lab,
}

impl Node {
    /// Starts a node with the tools image and the images of `servers`.
    pub fn start(servers: &[Server]) -> Result<Self> {
        let node = Self::boot()?;
        node.import_tools()?;
        for &server in servers {
            match server {
                Server::Quorate => {}
                Server::Etcd36 => node.import_etcd(server, Version::V3_6_18)?,
                Server::Etcd37 => node.import_etcd(server, Version::V3_7_4)?,
            }
        }
        Ok(node)
    }

    /// Starts a node with a release's tools image, and uses the programs of its tarball.
    pub fn start_with_artifacts() -> Result<Self> {
        let mut node = Self::boot()?;
        provide_artifacts("tarball,images,chart", &node.artifact(""))?;
        node.host().run(
            "cd /mnt/shared/artifacts; arch=$(dpkg --print-architecture)
             ctr --namespace k8s.io images import quorate-tools-*-$arch.oci.tar
             tar --extract --strip-components=1 --file quorate-*-$arch.tar.gz",
        )?;
        node.programs = node.artifact("bin");
        Ok(node)
    }

    fn boot() -> Result<Self> {
        let lab = Lab::start_with_pods()?;
        let (port, kubeconfig) = (free_ports(1)?[0], lab.kubeconfig().path);
        let arguments = [
            "proxy".to_owned(),
            format!("--port={port}"),
            format!("--kubeconfig={}", kubeconfig.display()),
        ];
        let mut proxy = Process::new("proxy", lab.dir(), &kubernetes("kubectl"), &arguments);
        proxy.start()?;
        let proxy_url = format!("http://127.0.0.1:{port}");
        let node = Self {
            _proxy: proxy,
            proxy_url,
            s3: OnceLock::new(),
            programs: programs::dir().to_owned(),
            lab,
        };
        wait_for("kubectl proxy", || node.get("/version"))?;
        Ok(node)
    }

    pub fn host(&self) -> &Host {
        &self.lab.hosts[0]
    }

    pub fn artifact(&self, name: &str) -> PathBuf {
        self.lab.dir().join("shared/artifacts").join(name)
    }

    /// The first call starts the server.
    pub fn s3_endpoint(&self) -> String {
        self.s3.get_or_init(|| self.lab.start_s3().expect("the S3 server starts"));
        self.lab.s3_endpoint()
    }

    pub fn namespace(&self, name: &str) -> Result<Namespace<'_>> {
        Namespace::create(self, name)
    }

    /// Reads a path of the Kubernetes API.
    pub fn get(&self, path: &str) -> Result<Value> {
        let timeout = Duration::from_secs(30);
        let response = block_on(http_get(&Config::default(), &self.proxy_url, path, timeout))?;
        ensure!(response.status == 200, "{path}: {}", response.text());
        Ok(serde_json::from_slice(&response.body)?)
    }

    /// Assembles the image as `cargo xtask release` does.
    fn import_tools(&self) -> Result<()> {
        let mut assemble = Command::new(repository().join("packaging/container/root.sh"));
        assemble.current_dir(repository()).arg(programs::dir()).arg(self.image_root());
        output(&mut assemble)?;
        let image = Server::Quorate.image();
        let settings = [("IMAGE_USER", "65532:65532"), ("IMAGE_WORKDIR", "/tmp")];
        self.import(image, programs::quorate(), &settings)?;
        let tag = format!("ctr --namespace k8s.io images tag {image} localhost/quorate-tools:next");
        self.host().run(&tag).map(drop)
    }

    /// Like the official image, this one has etcdctl and no shell.
    fn import_etcd(&self, server: Server, version: Version) -> Result<()> {
        let bin = self.image_root().join("usr/local/bin");
        fs::create_dir_all(&bin)?;
        fs::copy(reference(version, "etcdctl"), bin.join("etcdctl"))?;
        self.import(server.image(), &reference(version, "etcd"), &[])
    }

    fn import(&self, image: &str, program: &Path, settings: &[(&str, &str)]) -> Result<()> {
        let archive = self.lab.dir().join("shared/image.tar");
        let mut pack = Command::new("bash");
        pack.arg(script("image.sh")).arg(image.trim_start_matches("localhost/"));
        pack.env("IMAGE_ROOT", self.image_root()).envs(settings.iter().copied());
        output(pack.arg(&archive).arg(program))?;
        self.host().run("ctr --namespace k8s.io images import /mnt/shared/image.tar")?;
        Ok(fs::remove_file(archive)?)
    }

    fn image_root(&self) -> PathBuf {
        self.lab.dir().join("image")
    }
}
