//! A lab is a set of test hosts with a cluster installed. This file starts one, and replaces its hosts.

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::balancer::Balancer;
use super::host::Host;
use super::network::{HOSTS_MAX, Network};
use super::system;
use super::workspace::Workspace;
use crate::{ApiServer, Pki, output};

/// How the members are installed. The [module's documentation](super) has the paths.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    Systemd,
    Podman,
    Kubeadm,
    /// A hand-written unit without TLS, whose `--initial-*` flags are removed after the first start.
    PlainUnit,
    /// A hand-written unit that expands two custom variables, with certificates as cfssl writes
    /// them and no loopback listener.
    CfsslUnit,
    /// A hand-written unit with limits for Kubernetes, one certificate, and plain HTTP on loopback.
    TunedUnit,
    /// A Docker container without TLS, whose command is a shell script. Its client is a k3s unit.
    DockerScript,
    /// Docker, Compose and Podman with the server's image, but no member. The test starts those.
    Engines,
}

impl Layout {
    /// The scheme of the advertised URLs.
    pub(super) fn scheme(self) -> &'static str {
        if matches!(self, Self::PlainUnit | Self::DockerScript | Self::Engines) {
            "http"
        } else {
            "https"
        }
    }
}

/// The cluster to start.
#[derive(Clone, Debug)]
pub struct Plan {
    pub layout: Layout,
    /// A binary named `etcd` or `quorate-server`.
    pub server: PathBuf,
    pub members: usize,
    /// The number of API servers. With kubeadm, they run on the first hosts. Other layouts have at most one. Use 0 if
    /// the test needs none, because an API server costs more CPU time than the rest of the lab.
    pub api_servers: usize,
    /// With kubeadm, whether the hosts with an API server also run the controller manager and the scheduler.
    pub controllers: bool,
}

impl Plan {
    /// Three members and one API server, without controllers.
    pub fn new(layout: Layout, server: PathBuf) -> Self {
        Self { layout, server, members: 3, api_servers: 1, controllers: false }
    }
}

/// Hosts with a running cluster. Methods take a host's index in [`Lab::hosts`].
pub struct Lab {
    // The order of the fields is the order of the teardown.
    /// `None` with kubeadm, whose API servers are pods. This one runs outside the hosts, and knows the address of every possible
    /// replacement. Nothing restarts it unless the test does.
    pub api_server: Option<ApiServer>,
    pub hosts: Vec<Host>,
    pub(super) plan: Plan,
    /// The etcd version that the server reports.
    pub(super) version: String,
    /// The cluster's CA. Unused with kubeadm, which generates its own.
    pub(super) pki: Pki,
    pub(super) balancer: Balancer,
    pub(super) network: Network,
    lower_dirs: String,
    workspace: Workspace,
}

impl Lab {
    /// Boots the hosts, installs the cluster, and waits until all members vote and the API server is ready.
    pub fn start(plan: Plan) -> Result<Self> {
        let network = Network::create()?;
        let workspace = Workspace::create()?;
        let version = etcd_version(&plan.server)?;
        let layer = workspace.dir.join("layer");
        let lower_dirs = system::create_layer(&layer, &network, &plan.server)?;
        if matches!(
            plan.layout,
            Layout::Podman | Layout::Kubeadm | Layout::DockerScript | Layout::Engines
        ) {
            system::add_image(&layer, &plan.server, &version)?;
        }
        if plan.layout == Layout::Engines {
            system::add_compose(&layer)?;
        }
        fs::create_dir(workspace.dir.join("shared"))?;
        let mut lab = Self {
            api_server: None,
            hosts: Vec::new(),
            pki: Pki::new(&workspace.dir.join("pki"))?,
            balancer: Balancer::start(network.gateway())?,
            plan,
            version,
            network,
            lower_dirs,
            workspace,
        };
        if let Err(error) = lab.install() {
            let hosts = lab.hosts.iter().filter(|host| host.is_on());
            let logs = hosts.map(|host| format!("\n== logs of {}\n{}", host.name, host.logs()));
            anyhow::bail!("{error:#}{}", logs.collect::<String>());
        }
        Ok(lab)
    }

    fn install(&mut self) -> Result<()> {
        let members = (0..self.plan.members).map(|_| self.boot_new_host());
        let members = members.collect::<Result<Vec<_>>>()?;
        self.create_cluster()?;
        if self.plan.layout != Layout::Engines {
            self.wait_for_voters(&members)?;
        }
        if self.plan.layout == Layout::PlainUnit {
            self.remove_initial_flags(&members)?;
        }
        match (self.plan.api_servers, self.plan.layout) {
            (0, _) => Ok(()),
            (_, Layout::Kubeadm) => self.kubeconfig().wait_ready(),
            _ => self.start_api_server(),
        }
    }

    /// Boots a host with the next name and address, prepares it as an operator would, and returns its index.
    ///
    /// The host has certificates from the cluster's CA, a configuration with its own name and address, and no data. With kubeadm
    /// it gets an API server if fewer than [`Plan::api_servers`] running hosts have one. Its `--initial-cluster` lists:
    /// - only itself with `Systemd`, `Podman` and `Kubeadm`, so starting the member would bootstrap a new cluster;
    /// - nothing with `PlainUnit`;
    /// - the original members with the other layouts.
    ///
    /// The unit `etcd`, the container `etcd` or the unit `kubelet` is enabled but stopped. Only `DockerScript` starts its container,
    /// which keeps restarting because the host is not listed. After [`Lab::wipe`] it is listed, so the member runs without a leader.
    pub fn add_replacement(&mut self) -> Result<usize> {
        let index = self.boot_new_host()?;
        self.prepare_replacement(index)?;
        Ok(index)
    }

    /// Powers a host off and erases its disk. It comes back like a replacement, but with its old name and address.
    pub fn wipe(&mut self, host: usize) -> Result<()> {
        self.hosts[host].erase_disk()?;
        self.hosts[host].power_on()?;
        self.prepare_replacement(host)
    }

    /// Like [`Lab::wipe`], but the host comes back with only the system and the tools.
    pub fn replace_with_blank(&mut self, host: usize) -> Result<()> {
        self.hosts[host].erase_disk()?;
        self.hosts[host].power_on()
    }

    /// The name of the server's container image.
    pub fn image(&self) -> String {
        format!("localhost/etcd:{}", self.version)
    }

    /// The test's address, as the hosts see it.
    pub fn gateway(&self) -> Ipv4Addr {
        self.network.gateway()
    }

    /// A directory for the test's files. Its subdirectory `shared` is `/mnt/shared` on the hosts.
    pub fn dir(&self) -> &Path {
        &self.workspace.dir
    }

    fn boot_new_host(&mut self) -> Result<usize> {
        let index = self.hosts.len();
        ensure!(index < HOSTS_MAX, "a lab has at most {HOSTS_MAX} hosts");
        let (name, port) = (system::host_name(index), self.network.port(index));
        let mut host =
            Host::new(name, self.plan.layout.scheme(), self.dir(), self.lower_dirs.clone(), port);
        let api_servers = self.hosts.iter().filter(|host| host.is_on() && host.has_api_server);
        if self.plan.layout == Layout::Kubeadm && api_servers.count() < self.plan.api_servers {
            host.has_api_server = true;
            self.balancer.add(host.address);
        }
        host.power_on()?;
        self.hosts.push(host);
        Ok(index)
    }
}

fn etcd_version(server: &Path) -> Result<String> {
    let printed = output(Command::new(server).arg("--version"))?;
    let version = printed.lines().find_map(|line| line.strip_prefix("etcd Version: "));
    Ok(version.with_context(|| format!("no etcd version in {printed:?}"))?.to_owned())
}
