//! Runs the member of one host as a cell of the matrix says.

use anyhow::Result;
use testbed::hosts::{Host, Lab};

use super::cells::{Cell, Network, Owner, Storage};

const COMPOSE_FILE: &str = "/srv/etcd/compose.yaml";
/// Its name does not reveal what it runs.
const UNIT_FILE: &str = "/etc/systemd/system/kv.service";
/// Settings that have nothing to do with etcd, and that a new container must keep.
const EXTRAS: &str = "--health-cmd true --health-interval 1h --group-add 4242";

pub struct Deployment<'a> {
    lab: &'a Lab,
    pub host: &'a Host,
    index: usize,
    cell: Cell,
    /// The value of `--volume`.
    pub volume: Option<String>,
}

impl<'a> Deployment<'a> {
    pub fn new(lab: &'a Lab, index: usize, cell: Cell) -> Self {
        let volume = match cell.storage {
            Storage::Named => Some("data:/data"),
            Storage::Bind => Some("/var/lib/etcd:/data"),
            Storage::Anonymous => Some("/data"),
            Storage::None => None,
        };
        Self { lab, host: &lab.hosts[index], index, cell, volume: volume.map(str::to_owned) }
    }

    fn engine(&self) -> &'static str {
        if self.cell.owner == Owner::PodmanUnit { "podman" } else { "docker" }
    }

    fn variables(&self, initial: &[usize]) -> Vec<String> {
        let address = |index: usize| match self.cell.network {
            Network::Names => format!("etcd{}", index + 1),
            _ => self.lab.hosts[index].address.to_string(),
        };
        let own = address(self.index);
        let for_clients = if self.cell.network == Network::Wildcard { "0.0.0.0" } else { &own };
        let cluster = initial.iter().map(|&n| format!("etcd{}=http://{}:2380", n + 1, address(n)));
        vec![
            format!("ETCD_NAME=etcd{}", self.index + 1),
            "ETCD_DATA_DIR=/data".to_owned(),
            "ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379".to_owned(),
            "ETCD_LISTEN_PEER_URLS=http://0.0.0.0:2380".to_owned(),
            format!("ETCD_ADVERTISE_CLIENT_URLS=http://{for_clients}:2379"),
            format!("ETCD_INITIAL_ADVERTISE_PEER_URLS=http://{own}:2380"),
            format!("ETCD_INITIAL_CLUSTER={}", Vec::from_iter(cluster).join(",")),
            "ETCD_INITIAL_CLUSTER_STATE=new".to_owned(),
        ]
    }

    fn names(&self) -> impl Iterator<Item = String> {
        (1..).zip(&self.lab.hosts).map(|(number, host)| format!("etcd{number}:{}", host.address))
    }

    /// The arguments of `run`, one option on each line.
    fn arguments(&self, initial: &[usize]) -> String {
        let mut lines = vec![format!("--name etcd {EXTRAS}")];
        lines.push(match self.cell.network {
            Network::Host => "--network host".to_owned(),
            _ => "-p 2379:2379 -p 2380:2380".to_owned(),
        });
        lines.extend(self.names().map(|name| format!("--add-host {name}")));
        lines.extend(self.volume.iter().map(|volume| format!("-v {volume}")));
        lines.extend(self.variables(initial).iter().map(|variable| format!("-e {variable}")));
        lines.push(format!("{} etcd", self.lab.image()));
        lines.join(" \\\n    ")
    }

    fn compose_file(&self, initial: &[usize]) -> String {
        let network = match self.cell.network {
            Network::Host => "network_mode: host",
            _ => "ports: ['2379:2379', '2380:2380']",
        };
        let variables = self.variables(initial).into_iter().map(|line| format!("      - {line}\n"));
        format!(
            "services:\n  etcd:\n    image: {}\n    container_name: etcd\n    restart: always\n    {network}\n    \
             healthcheck: {{test: [CMD, etcd, --version], interval: 1h}}\n    group_add: ['4242']\n    \
             extra_hosts: {:?}\n    volumes: {:?}\n    environment:\n{}volumes:\n  data:",
            self.lab.image(),
            Vec::from_iter(self.names()),
            self.volume.as_slice(),
            String::from_iter(variables)
        )
    }

    /// Creates and starts the member, whose `--initial-cluster` lists the hosts `initial`.
    pub fn start(&self, initial: &[usize]) -> Result<()> {
        let arguments = self.arguments(initial);
        let unit = |rm: &str| {
            format!(
                "cat > {UNIT_FILE} <<'END'\n[Service]\nRestart=always\nExecStartPre=-/usr/bin/docker rm -f etcd\n\
                 ExecStart=/usr/bin/docker run {rm} {arguments}\nExecStop=/usr/bin/docker stop -t 2 etcd\n\
                 [Install]\nWantedBy=multi-user.target\nEND"
            )
        };
        let create = match self.cell.owner {
            Owner::Engine => format!("docker run -d --restart unless-stopped {arguments}"),
            Owner::Compose => format!(
                "cat > {COMPOSE_FILE} <<'END'\n{}\nEND\ncd /srv/etcd; docker compose up -d",
                self.compose_file(initial)
            ),
            Owner::UnitWithRm => unit("--rm"),
            Owner::UnitWithoutRm => unit(""),
            // Docker's policy would drop the connections to the ports that Podman publishes.
            Owner::PodmanUnit => format!(
                "iptables --policy FORWARD ACCEPT
                podman create {arguments}
                podman generate systemd --new --name --restart-policy always -t 2 etcd > {UNIT_FILE}; podman rm -v etcd"
            ),
        };
        let start = if self.cell.has_unit() { "systemctl enable --now kv" } else { "" };
        self.host.run(&format!("mkdir -p /srv/etcd /var/lib/etcd\n{create}\n{start}")).map(drop)
    }

    /// Restarts the member as its owner does.
    pub fn restart(&self) -> Result<()> {
        let command = match self.cell.owner {
            Owner::Engine => "docker restart -t 2 etcd",
            Owner::Compose => {
                "cd /srv/etcd; docker compose restart -t 2; docker compose stop -t 2; docker compose start; docker compose up -d"
            }
            _ => "systemctl restart kv",
        };
        self.host.run(command).map(drop)
    }

    /// Removes the member's containers and its unit, but no volume.
    pub fn remove(&self) -> Result<()> {
        let engine = self.engine();
        let script = format!(
            "if [ -e {UNIT_FILE} ]; then systemctl disable --now kv; systemctl reset-failed; rm {UNIT_FILE}; fi
            {engine} ps -aq | xargs -r {engine} rm -f"
        );
        self.host.run(&script).map(drop)
    }

    /// Leaves the host as a new one.
    pub fn erase(&self) -> Result<()> {
        self.remove()?;
        let engine = self.engine();
        let script = format!(
            "{engine} volume ls -q | xargs -r {engine} volume rm
            rm -rf /srv/etcd /var/lib/etcd* /var/lib/quorate-*"
        );
        self.host.run(&script).map(drop)
    }

    /// The fields of the container's `inspect` that `template` names.
    pub fn inspect(&self, template: &str) -> Result<String> {
        self.host.run(&format!("{} container inspect --format '{template}' etcd", self.engine()))
    }

    /// What the owner has made: its file, and the containers unless it creates them at every start.
    pub fn definition(&self) -> Result<String> {
        self.host.run(match self.cell.has_unit() {
            true => "systemctl cat kv",
            false => "shopt -s nullglob; cat /dev/null /srv/etcd/*
                docker inspect --format '{{.Id}} {{.Name}} {{.HostConfig.RestartPolicy}}' $(docker ps -aq)",
        })
    }

    /// Changes if anything stops or restarts the member, or begins a recovery.
    pub fn fingerprint(&self) -> Result<String> {
        self.host.run("test ! -e /var/lib/quorate-recovery/work")?;
        Ok(self.definition()? + &self.inspect("{{.State.Running}} {{.State.StartedAt}}")?)
    }
}
