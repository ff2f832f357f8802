//! Hosts in network namespaces, and the router between them, which is also their firewall and their name server.
//!
//! The firewall filters only what the router forwards, so the router itself always reaches every host.

use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::{Dns, NetworkNamespace};

pub(super) const DOMAIN: &str = "quorate.test";
pub(super) const PEER_PORT: u16 = 2380;
/// The host without a member. The members start on the hosts before it.
pub(super) const SPARE_HOST: usize = 3;
/// The firewall forgets a connection after this long without a packet. etcd's first keep-alive probe comes after 30 s.
const IDLE_MAX: Duration = Duration::from_secs(38);
/// How much longer a quiet time lasts, and how long a forgotten connection gets to prove otherwise.
const MARGIN: Duration = Duration::from_secs(2);

pub(super) struct Network {
    router: NetworkNamespace,
    pub hosts: Vec<NetworkNamespace>,
    pub dns: Dns,
}

pub(super) fn address(host: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 9, host as u8, 2)
}

fn gateway(host: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 9, host as u8, 1)
}

impl Network {
    /// Moves this thread onto the router.
    pub fn enter(dir: &Path) -> Result<Self> {
        let router = NetworkNamespace::create()?;
        router.enter()?;
        router.run(
            "echo 1 >/proc/sys/net/ipv4/ip_forward
             nft 'add table ip firewall
                  add chain ip firewall forward { type filter hook forward priority 0; }
                  add chain ip firewall input { type filter hook input priority 0; }'",
        )?;
        let mut hosts = Vec::new();
        for n in 0..=SPARE_HOST {
            let host = NetworkNamespace::create()?;
            router.run(&format!(
                "ip link add host{n} up type veth peer name eth0 netns {}; ip address add {}/24 dev host{n}",
                host.path(),
                gateway(n)
            ))?;
            host.run(&format!(
                "ip link set eth0 up; ip address add {}/24 dev eth0; ip route add default via {}",
                address(n),
                gateway(n)
            ))?;
            hosts.push(host);
        }
        Ok(Self { router, hosts, dns: Dns::start_at(gateway(0), dir, DOMAIN)? })
    }

    fn drop_packets(&self, chain: &str, condition: &str) -> Result<()> {
        self.router.run(&format!("nft add rule ip firewall {chain} {condition} drop"))
    }

    /// Drops all packets between the hosts for this long.
    pub fn lose_everything_for(&self, duration: Duration) -> Result<()> {
        self.drop_packets("forward", "")?;
        std::thread::sleep(duration);
        self.router.run("nft flush chain ip firewall forward")
    }

    /// Drops all packets between `host` and the other hosts.
    pub fn cut_off(&self, host: usize) -> Result<()> {
        self.drop_packets("forward", &format!("ip saddr {}", address(host)))?;
        self.drop_packets("forward", &format!("ip daddr {}", address(host)))
    }

    pub fn close_peer_port(&self, host: usize) -> Result<()> {
        self.drop_packets("forward", &format!("ip daddr {} tcp dport {PEER_PORT}", address(host)))
    }

    pub fn ignore_lookups_from(&self, host: usize) -> Result<()> {
        self.drop_packets("input", &format!("ip saddr {} udp dport 53", address(host)))
    }

    /// Tracks connections, and drops the packets of those that were idle for too long. It knows none that were opened earlier.
    pub fn forget_idle_connections(&self) -> Result<()> {
        self.drop_packets("forward", "ct state invalid")?;
        self.router.run(&format!(
            "cd /proc/sys/net/netfilter
             echo 0 >nf_conntrack_tcp_loose; echo {} >nf_conntrack_tcp_timeout_established",
            IDLE_MAX.as_secs()
        ))
    }

    /// Waits until idle connections are forgotten, and fails if one without keep-alives has survived.
    pub fn outwait_the_firewall(&self) -> Result<()> {
        let listener = self.hosts[0].within(|| Ok(TcpListener::bind((address(0), 0))?))?;
        let target = listener.local_addr()?;
        let mut sender = self.hosts[SPARE_HOST].within(|| Ok(TcpStream::connect(target)?))?;
        let (mut receiver, _) = listener.accept()?;
        std::thread::sleep(IDLE_MAX + MARGIN);
        sender.write_all(b"?")?;
        receiver.set_read_timeout(Some(MARGIN))?;
        let is_lost =
            receiver.read(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
        ensure!(is_lost, "the firewall has not forgotten an idle connection");
        Ok(())
    }
}
