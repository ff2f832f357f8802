//! The bridge that connects a lab's hosts to each other and to the test.

use std::fs;
use std::net::Ipv4Addr;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::output;

/// How many hosts a lab can have, including those that are powered off.
pub(super) const HOSTS_MAX: usize = 6;
const BRIDGE_PREFIX: &str = "lab";

/// A bridge with the subnet `10.231.N.0/24`. Labs in the same network namespace get different numbers.
pub(super) struct Network {
    number: u8,
}

impl Network {
    pub fn create() -> Result<Self> {
        ensure!(rustix::process::geteuid().is_root(), "test hosts need root, for namespaces");
        let routes = fs::read_to_string("/proc/self/net/route")?;
        ensure!(
            routes.lines().skip(1).all(|route| route.starts_with(BRIDGE_PREFIX)),
            "test hosts need a private network namespace. Run this test with `cargo xtask test NAME`."
        );
        let try_create =
            |number: &u8| ip(&format!("link add {BRIDGE_PREFIX}{number} type bridge")).is_ok();
        let network =
            Self { number: (0..=u8::MAX).find(try_create).context("cannot create a bridge")? };
        let (bridge, gateway) = (network.bridge(), network.gateway());
        ip(&format!("link set {bridge} address {} up", mac(gateway)))?;
        ip(&format!("address add {gateway}/24 dev {bridge}"))?;
        Ok(network)
    }

    fn bridge(&self) -> String {
        format!("{BRIDGE_PREFIX}{}", self.number)
    }

    pub fn gateway(&self) -> Ipv4Addr {
        Ipv4Addr::new(10, 231, self.number, 254)
    }

    pub fn address(&self, host: usize) -> Ipv4Addr {
        Ipv4Addr::new(10, 231, self.number, host as u8 + 1)
    }

    pub fn port(&self, host: usize) -> Port {
        let (bridge, address, gateway) = (self.bridge(), self.address(host), self.gateway());
        Port { name: format!("{bridge}-{host}"), bridge, address, gateway }
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        ip(&format!("link delete {}", self.bridge())).ok();
    }
}

/// One host's connection to the bridge.
pub(super) struct Port {
    name: String,
    bridge: String,
    pub address: Ipv4Addr,
    gateway: Ipv4Addr,
}

impl Port {
    /// Creates `eth0` in the network namespace of a process.
    pub fn connect(&self, pid: i32) -> Result<()> {
        let Self { name, bridge, address, gateway } = self;
        ip(&format!("link add {name} up master {bridge} type veth peer name eth0 netns {pid}"))?;
        let configure = format!(
            "ip link set eth0 address {} up && ip address add {address}/24 dev eth0 && ip route add default via {gateway}",
            mac(*address)
        );
        let mut inside = Command::new("nsenter");
        inside.args(["--net", "--target", &pid.to_string(), "sh", "-c", &configure]);
        output(&mut inside).map(drop)
    }

    pub fn set_link(&self, is_up: bool) -> Result<()> {
        ip(&format!("link set {} {}", self.name, if is_up { "up" } else { "down" }))
    }

    pub fn disconnect(&self) -> Result<()> {
        ip(&format!("link delete {}", self.name))
    }
}

/// Derived from the IP address, so that the neighbours' ARP caches stay valid across a reboot.
fn mac(address: Ipv4Addr) -> String {
    let [_, _, subnet, host] = address.octets();
    format!("02:00:00:00:{subnet:02x}:{host:02x}")
}

pub(super) fn ip(arguments: &str) -> Result<()> {
    output(Command::new("ip").args(arguments.split(' '))).map(drop)
}
