//! Bootstrap through DNS SRV records (`--discovery-srv`), using the system's resolver configuration. A member recognizes
//! its own record by the address that it resolves to.
//!
//! Source: `etcd:client/pkg/srv/srv.go`, `etcd:server/embed/config.go` (`GetDNSClusterNames`).

use super::error::{Context as _, Result, refuse};
use quorate_etcd_files::datadir::InitialUrls;
use quorate_net::{Dns, MemberUrl, Target};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// Scheme and service of the records.
const SERVICES: [(&str, &str); 2] = [("https", "etcd-server-ssl"), ("http", "etcd-server")];

/// Returns the SRV targets of a service, without trailing dots.
async fn targets(dns: &Dns, service: &str, domain: &str) -> Result<Vec<Target>> {
    let name = format!("_{service}._tcp.{domain}");
    let found = dns.targets(&name).await;
    let mut found = found.with_context(|| format!("error querying DNS SRV records for {name}"))?;
    for target in &mut found {
        target.host.truncate(target.host.trim_end_matches('.').len());
    }
    Ok(found)
}

async fn addresses(dns: &Dns, host: &str) -> Vec<IpAddr> {
    let found = dns.addresses(host, 0).await.inspect_err(|error| {
        tracing::warn!(host, %error, "failed to resolve a host of the cluster");
    });
    found.into_iter().flatten().map(|address| address.ip()).collect()
}

/// Builds the initial cluster from DNS, with this member under `name`.
///
/// # Errors
/// DNS does not respond, lists no members, or does not list this one.
pub(super) async fn initial_cluster(
    dns: &Dns,
    (domain, service_name): (&str, &str),
    name: &str,
    advertised: &[String],
) -> Result<InitialUrls> {
    let suffix = match service_name {
        "" => String::new(),
        service_name => format!("-{service_name}"),
    };
    // This member's advertised URLs by resolved address and port, to recognize its SRV records.
    let mut own = BTreeMap::new();
    for url in advertised {
        let Some((scheme, host, port)) = MemberUrl::new(url).http_parts() else { continue };
        for address in addresses(dns, host.trim_matches(['[', ']'])).await {
            own.insert((address, port), (scheme, url));
        }
    }
    // SRV records carry no member names, so the other members are named by number.
    let (mut members, mut reasons) = (InitialUrls::new(), Vec::new());
    let mut n_others = 0;
    for (scheme, service) in SERVICES {
        let targets = match targets(dns, &format!("{service}{suffix}"), domain).await {
            Ok(targets) => targets,
            Err(error) => {
                reasons.push(error.to_string());
                continue;
            }
        };
        for target in targets {
            let addresses = addresses(dns, &target.host).await;
            let own_match = addresses.iter().find_map(|address| own.get(&(*address, target.port)));
            let url = format!("{scheme}://{}:{}", target.host, target.port);
            tracing::info!(url, "got bootstrap from DNS for etcd-server");
            match own_match {
                Some((own_scheme, _)) if *own_scheme != scheme => reasons.push(format!(
                    "bootstrap url {url} has a different scheme from --initial-advertise-peer-urls"
                )),
                // Use the DNS name, so that all members compute the same IDs.
                Some(_) => members.entry(name.to_owned()).or_default().push(url),
                None => {
                    members.insert(n_others.to_string(), vec![url]);
                    n_others += 1;
                }
            }
        }
    }
    if members.is_empty() {
        refuse!("error setting up initial cluster: {}. Check the SRV records.", reasons.join("; "));
    }
    if !members.contains_key(name) {
        refuse!(
            "cannot find local etcd member {name:?} in SRV records. One of them must resolve to \
             --initial-advertise-peer-urls ({}).",
            advertised.join(",")
        );
    }
    members.values_mut().for_each(|urls| urls.sort());
    Ok(members)
}

#[cfg(test)]
mod tests {
    use super::*;
    use hickory_proto::op::{Message, MessageType, OpCode, ResponseCode};
    use hickory_proto::rr::rdata::{A, SRV};
    use hickory_proto::rr::{Name, RData, Record};
    use std::net::Ipv4Addr;
    use tokio::net::UdpSocket;

    /// A DNS server on loopback that knows three members of `example.test` under the service name `prod`.
    async fn serve_dns() -> Dns {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        tokio::spawn(async move {
            let mut buffer = [0; 4096];
            while let Ok((n, from)) = socket.recv_from(&mut buffer).await {
                let question = Message::from_vec(&buffer[..n]).unwrap();
                socket.send_to(&answer(&question).to_vec().unwrap(), from).await.unwrap();
            }
        });
        Dns::at(address)
    }

    fn answer(question: &Message) -> Message {
        let query = question.queries[0].clone();
        let mut answer = Message::new(question.metadata.id, MessageType::Response, OpCode::Query);
        answer.add_query(query.clone());
        let name = query.name().to_utf8();
        let record = |data| Record::from_rdata(query.name().clone(), 60, data);
        if name == "_etcd-server-prod._tcp.example.test." {
            for n in 1..=3 {
                let target = Name::from_utf8(format!("m{n}.example.test.")).unwrap();
                answer.add_answer(record(RData::SRV(SRV::new(0, 0, 2380, target))));
            }
        } else if let Some(n) = name.strip_prefix('m').and_then(|rest| rest[..1].parse::<u8>().ok())
        {
            answer.add_answer(record(RData::A(A(Ipv4Addr::new(127, 0, 0, n)))));
        } else {
            answer.metadata.response_code = ResponseCode::NXDomain;
        }
        answer
    }

    /// The member finds its own record by address. The others are named by number.
    #[tokio::test]
    async fn records_make_a_cluster() {
        let dns = serve_dns().await;
        let own = ["http://127.0.0.2:2380".to_owned()];
        let at = ("example.test", "prod");
        let members = initial_cluster(&dns, at, "me", &own).await.unwrap();
        let url = |n: u8| vec![format!("http://m{n}.example.test:2380")];
        let expected = [("0", url(1)), ("1", url(3)), ("me", url(2))];
        let expected: InitialUrls = expected.map(|(name, urls)| (name.to_owned(), urls)).into();
        assert_eq!(members, expected);
    }

    /// A member without a record and a domain without records fail with etcd's messages.
    #[tokio::test]
    async fn unlisted_members_are_rejected() {
        let dns = serve_dns().await;
        let foreign_urls = ["http://127.0.0.9:2380".to_owned()];
        let error = initial_cluster(&dns, ("example.test", "prod"), "me", &foreign_urls).await;
        let error = error.unwrap_err().to_string();
        assert!(error.contains("cannot find local etcd member \"me\" in SRV records"), "{error}");
        let error = initial_cluster(&dns, ("nowhere.test", ""), "me", &foreign_urls).await;
        let error = error.unwrap_err().to_string();
        assert!(error.contains("error querying DNS SRV records for _etcd-server._tcp"), "{error}");
    }
}
