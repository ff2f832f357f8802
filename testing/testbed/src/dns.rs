//! A scripted DNS server on loopback that resolves every test host to 127.0.0.1. A program uses it as the system resolver
//! through a mount namespace, which needs root.

use std::collections::HashMap;
use std::io;
use std::net::{Ipv4Addr, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use hickory_proto::op::{Message, MessageType, OpCode, ResponseCode};
use hickory_proto::rr::rdata::{A, PTR, SRV};
use hickory_proto::rr::{Name, RData, Record, RecordType};

/// How many addresses in 127.54.0.0/16 are tried to find a free port 53.
const ADDRESSES: u16 = 2000;

/// The SRV records of one name.
#[derive(Clone, Debug)]
pub struct Service {
    /// For example `_etcd-client._tcp.quorate.test`.
    pub name: String,
    /// Hosts and ports. The hosts must be in the test's domain.
    pub targets: Vec<(String, u16)>,
}

/// A DNS server that runs until the process exits.
#[derive(Debug)]
pub struct Dns {
    /// It listens on port 53.
    pub address: Ipv4Addr,
    resolv_conf: PathBuf,
    hosts_file: PathBuf,
    behavior: Arc<Behavior>,
}

#[derive(Debug, Default)]
struct Behavior {
    delay_ms: AtomicU64,
    is_empty: AtomicBool,
    /// The names, with their trailing dots, that do not lead to 127.0.0.1.
    addresses: Mutex<HashMap<String, Ipv4Addr>>,
}

impl Behavior {
    fn address_of(&self, name: &str) -> Ipv4Addr {
        let addresses = self.addresses.lock().unwrap_or_else(PoisonError::into_inner);
        addresses.get(name).copied().unwrap_or(Ipv4Addr::LOCALHOST)
    }
}

impl Dns {
    /// Serves `services`, and resolves every host under `domain` to 127.0.0.1. That address has three PTR records:
    /// `host.first.<domain>`, `host.second.<domain>` and `host.third.<domain>`. The resolver's config is written to `dir`.
    pub fn start(dir: &Path, domain: &str, services: Vec<Service>) -> anyhow::Result<Dns> {
        Self::serve(bind()?, dir, domain, services)
    }

    /// Like [`Dns::start`], on an address that other network namespaces can reach.
    pub fn start_at(address: Ipv4Addr, dir: &Path, domain: &str) -> anyhow::Result<Dns> {
        Self::serve((address, UdpSocket::bind((address, 53))?), dir, domain, Vec::new())
    }

    fn serve(
        (address, socket): (Ipv4Addr, UdpSocket),
        dir: &Path,
        domain: &str,
        services: Vec<Service>,
    ) -> anyhow::Result<Dns> {
        let resolv_conf = dir.join("resolv.conf");
        std::fs::write(&resolv_conf, format!("nameserver {address}\n"))?;
        // An entry for 127.0.0.1 would take precedence over the PTR records.
        let hosts_file = dir.join("hosts");
        std::fs::write(&hosts_file, "::1 localhost\n")?;
        let dns = Dns { address, resolv_conf, hosts_file, behavior: Arc::default() };
        let (suffix, behavior) = (format!(".{domain}."), dns.behavior.clone());
        let socket = Arc::new(socket);
        std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok((n, from)) = socket.recv_from(&mut buffer) {
                let Ok(request) = Message::from_vec(&buffer[..n]) else { continue };
                let mut response = response_to(&request, &suffix, &services, &behavior);
                if behavior.is_empty.load(Ordering::Relaxed) {
                    response.answers.clear();
                    response.metadata.response_code = ResponseCode::NXDomain;
                }
                let Ok(bytes) = response.to_vec() else { continue };
                let delay = Duration::from_millis(behavior.delay_ms.load(Ordering::Relaxed));
                let socket = socket.clone();
                // One thread per response, so that delays do not add up.
                std::thread::spawn(move || {
                    std::thread::sleep(delay);
                    socket.send_to(&bytes, from).ok();
                });
            }
        });
        Ok(dns)
    }

    /// Delays every response from now on.
    pub fn set_delay(&self, delay: Duration) {
        self.behavior.delay_ms.store(delay.as_millis() as u64, Ordering::Relaxed);
    }

    /// Makes `name`, which must be in the domain, lead to `address` from now on.
    pub fn set_address(&self, name: &str, address: Ipv4Addr) {
        let mut addresses = self.behavior.addresses.lock().unwrap_or_else(PoisonError::into_inner);
        addresses.insert(format!("{name}."), address);
    }

    /// While set, no name exists, as before a pod's records are published.
    pub fn set_empty(&self, is_empty: bool) {
        self.behavior.is_empty.store(is_empty, Ordering::Relaxed);
    }

    /// The `unshare` arguments that run `program` with this server as its resolver. Append the program's arguments.
    pub fn arguments(&self, program: &Path) -> Vec<String> {
        let mount = format!(
            "mount --bind {} /etc/resolv.conf && mount --bind {} /etc/hosts && exec \"$0\" \"$@\"",
            self.resolv_conf.display(),
            self.hosts_file.display()
        );
        let program = program.display().to_string();
        ["-m", "sh", "-c", &mount, &program].map(str::to_owned).into()
    }
}

/// Binds port 53 on a loopback address that no other test uses.
fn bind() -> anyhow::Result<(Ipv4Addr, UdpSocket)> {
    let first = u16::try_from(std::process::id() % u32::from(u16::MAX))?;
    let mut last_error = io::Error::from(io::ErrorKind::AddrInUse);
    for n in 0..ADDRESSES {
        let [high, low] = first.wrapping_add(n).to_be_bytes();
        let address = Ipv4Addr::new(127, 54, high, low);
        match UdpSocket::bind((address, 53)) {
            Ok(socket) => return Ok((address, socket)),
            Err(error) => last_error = error,
        }
    }
    Err(anyhow::Error::from(last_error).context("port 53 is not free on any loopback address"))
}

/// Builds the response to one query. `suffix` is `.<domain>.`.
fn response_to(
    request: &Message,
    suffix: &str,
    services: &[Service],
    behavior: &Behavior,
) -> Message {
    let mut response = Message::new(request.metadata.id, MessageType::Response, OpCode::Query);
    let Some(query) = request.queries.first() else {
        response.metadata.response_code = ResponseCode::FormErr;
        return response;
    };
    response.add_query(query.clone());
    response.metadata.recursion_available = true;
    let (name, kind) = (query.name().to_utf8().to_lowercase(), query.query_type());
    let record = |data| Record::from_rdata(query.name().clone(), 60, data);
    let service = services.iter().find(|service| format!("{}.", service.name) == name);
    match (service, kind) {
        (Some(service), RecordType::SRV) => {
            for (host, port) in &service.targets {
                let Ok(target) = Name::from_utf8(format!("{host}.")) else { continue };
                response.add_answer(record(RData::SRV(SRV::new(0, 0, *port, target))));
            }
        }
        (None, RecordType::A) if name.ends_with(suffix) => {
            response.add_answer(record(RData::A(A(behavior.address_of(&name)))));
        }
        (None, RecordType::PTR) if name == "1.0.0.127.in-addr.arpa." => {
            for zone in ["first", "second", "third"] {
                let Ok(host) = Name::from_utf8(format!("host.{zone}{suffix}")) else { continue };
                response.add_answer(record(RData::PTR(PTR(host))));
            }
        }
        // The name exists, but has no record of this type.
        (Some(_), _) => {}
        (None, _) if name.ends_with(suffix) && !name.starts_with('_') => {}
        _ => response.metadata.response_code = ResponseCode::NXDomain,
    }
    response
}
