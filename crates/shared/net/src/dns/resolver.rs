//! Decides which source, name and server to ask next. Nothing is cached, so a changed record or file takes effect at once.

use std::fmt::Display;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, Either, select};
use hickory_proto::op::Query;
use hickory_proto::rr::{Name, RData, RecordType};
use tokio::time::timeout;

use super::config::{Config, Sources, read, rooted};
use super::exchange::{Answer, NO_SUCH_HOST, ask, is_final};
use super::hosts::{Hosts, literal, without_root};
use super::order;

/// How long a server may be silent before the next one is asked too. Go waits 5 s, which is longer than a client's dial timeout.
const NEXT_SERVER_AFTER: Duration = Duration::from_secs(1);
/// How long IPv4 addresses wait for the response about IPv6, which some networks drop.
const IPV6_WAIT: Duration = Duration::from_millis(250);

/// The number of queries so far, for `options rotate`.
static N_QUERIES: AtomicUsize = AtomicUsize::new(0);

/// The target of an SRV record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// Includes the trailing dot.
    pub host: String,
    pub port: u16,
}

/// A resolver. Its errors have Go's form: `lookup NAME on SERVER: REASON`.
pub struct Dns {
    config: Config,
    hosts: Hosts,
    pub(super) sources: Sources,
}

pub(super) fn failed(subject: impl Display, reason: impl Display) -> io::Error {
    io::Error::other(format!("lookup {subject}: {reason}"))
}

/// Recognizes a lookup's error by its text, which is all that a recording keeps.
pub fn is_lookup_failure(reason: &str) -> bool {
    reason.starts_with("lookup ")
}

impl Dns {
    pub async fn from_system() -> io::Result<Dns> {
        let read_files = || Dns {
            config: Config::of_system(),
            hosts: Hosts(read("/etc/hosts")),
            sources: Sources::parse(&read("/etc/nsswitch.conf")),
        };
        Ok(tokio::task::spawn_blocking(read_files).await?)
    }

    /// Asks only this server, and reads no files.
    pub fn at(server: SocketAddr) -> Dns {
        let mut config = Config::parse("", "");
        config.servers = vec![server];
        Dns { config, hosts: Hosts::default(), sources: Sources::default() }
    }

    pub(super) async fn addresses_as_in_go(
        &self,
        host: &str,
        port: u16,
    ) -> io::Result<Vec<SocketAddr>> {
        if let Some(address) = literal(host, port) {
            return Ok(vec![address]);
        }
        let address = |data: RData| Some(SocketAddr::new(data.ip_addr()?, port));
        let listed = self.hosts.addresses(host, port);
        let mut found = self.listed_or_queried(listed, host, RecordType::A, address).await?;
        order::sort(&mut found);
        Ok(found)
    }

    /// Every name of `address`, without the trailing dot.
    pub(super) async fn names(&self, address: IpAddr) -> io::Result<Vec<String>> {
        let name = |data| match data {
            RData::PTR(name) => Some(without_root(&name.0.to_ascii()).to_owned()),
            _ => None,
        };
        let reversed = Name::from(address).to_ascii();
        self.listed_or_queried(self.hosts.names(address), &reversed, RecordType::PTR, name).await
    }

    /// The SRV records of `name`, sorted by priority.
    pub async fn targets(&self, name: &str) -> io::Result<Vec<Target>> {
        let mut found = Vec::new();
        for data in self.search(name, RecordType::SRV).await? {
            let RData::SRV(srv) = data else { continue };
            found.push((srv.priority, u16::MAX - srv.weight, srv.target.to_ascii(), srv.port));
        }
        // Go picks randomly by weight, but this gives all members and runs the same order.
        found.sort();
        Ok(found.into_iter().map(|(_, _, host, port)| Target { host, port }).collect())
    }

    /// `listed` is what the hosts file has.
    async fn listed_or_queried<T>(
        &self,
        listed: Vec<T>,
        name: &str,
        kind: RecordType,
        convert: impl Fn(RData) -> Option<T>,
    ) -> io::Result<Vec<T>> {
        if listed.is_empty() || self.sources.is_dns_first {
            match self.search(name, kind).await {
                Ok(records) => return Ok(records.into_iter().filter_map(convert).collect()),
                Err(error) if listed.is_empty() => return Err(error),
                Err(_) => {}
            }
        }
        Ok(listed)
    }

    /// Tries the search domains until one has records. No failure ends the search. `A` stands for both kinds of address.
    async fn search(&self, name: &str, kind: RecordType) -> io::Result<Vec<RData>> {
        let mut error = failed(name, NO_SUCH_HOST);
        for candidate in self.config.candidates(name) {
            let answer = match kind {
                RecordType::A => self.query_addresses(&candidate).boxed().await,
                _ => self.query(&candidate, kind).await,
            };
            match answer {
                Ok(records) => return Ok(records),
                Err(failure) if rooted(name) == Some(candidate) => {
                    error = failed(format!("{name} on {}", failure.server), failure.reason);
                }
                Err(_) => {}
            }
        }
        Err(error)
    }

    /// Succeeds if either family has an address, whatever becomes of the other query.
    async fn query_addresses(&self, name: &Name) -> Answer {
        let ipv4 = pin!(self.query(name, RecordType::A));
        let ipv6 = pin!(self.query(name, RecordType::AAAA));
        let first = match self.config.is_sequential {
            true => Either::Left((ipv4.await, ipv6)),
            false => select(ipv4, ipv6).await,
        };
        let both = match first {
            Either::Left((Ok(ipv4), ipv6)) => match timeout(IPV6_WAIT, ipv6).await {
                Ok(ipv6) => (Ok(ipv4), ipv6),
                Err(_) => return Ok(ipv4),
            },
            Either::Left((ipv4, ipv6)) => (ipv4, ipv6.await),
            Either::Right((ipv6, ipv4)) => (ipv4.await, ipv6),
        };
        match both {
            (Ok(ipv4), Ok(ipv6)) => Ok([ipv4, ipv6].concat()),
            (ipv4, ipv6) => ipv6.or(ipv4),
        }
    }

    async fn query(&self, name: &Name, kind: RecordType) -> Answer {
        let (query, mut servers) = (Query::query(name.clone(), kind), self.config.servers.clone());
        if self.config.rotates {
            servers.rotate_left(N_QUERIES.fetch_add(1, Relaxed) % self.config.servers.len());
        }
        for _ in 1..self.config.attempts {
            let answer = self.ask_in_order(&servers, &query).await;
            if is_final(&answer) {
                return answer;
            }
        }
        self.ask_in_order(&servers, &query).await
    }

    /// A later server's "no such host" counts only once the earlier ones have failed, because it may be a public one.
    fn ask_in_order<'a>(
        &'a self,
        servers: &'a [SocketAddr],
        query: &'a Query,
    ) -> BoxFuture<'a, Answer> {
        let mut first = ask(&self.config, servers[0], query).boxed();
        if servers.len() == 1 {
            return first;
        }
        let others = self.ask_in_order(&servers[1..], query);
        Box::pin(async move {
            let earliest = match timeout(NEXT_SERVER_AFTER, &mut first).await {
                Ok(answer) => Either::Left((answer, others)),
                Err(_) => select(first, others).await,
            };
            match earliest {
                Either::Left((answer, _)) if is_final(&answer) => answer,
                Either::Left((_, others)) => others.await,
                Either::Right((Ok(records), _)) => Ok(records),
                Either::Right((later, first)) => {
                    Some(first.await).filter(is_final).unwrap_or(later)
                }
            }
        })
    }
}
