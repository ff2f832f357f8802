//! Resolver set-ups. Each source has its own address for a name, so a connection shows which source was believed.

use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use hickory_proto::op::ResponseCode::{NXDomain, NoError, Refused, ServFail};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

use super::name_server::{NameServer, Reply};

/// Its domain is the default search domain.
pub const HOST_NAME: &str = "node.own.test";
const SLOW: Duration = Duration::from_millis(20);

#[derive(Debug, Default)]
pub struct SetUp {
    pub name: &'static str,
    /// Nothing listens at the address of a `None`.
    pub servers: Vec<Option<NameServer>>,
    /// The lines after those of the servers.
    pub resolv_conf: String,
    pub hosts: String,
    pub nsswitch_conf: &'static str,
}

/// Set-ups in which etcd works, and musl's resolver does not.
pub fn observed() -> Vec<SetUp> {
    let found = [Reply::Address([127, 1, 1, 1].into()), Reply::Empty(NoError)];
    let with = |name, resolv_conf: &str, replies: &[(&str, [Reply; 2])]| {
        let replies = replies.iter().map(|(name, both)| (name.to_string(), *both)).collect();
        let public = NameServer::default();
        let servers = vec![Some(NameServer { delay: SLOW, replies }), Some(public)];
        SetUp { name, servers, resolv_conf: resolv_conf.to_owned(), ..SetUp::default() }
    };
    let unhelpful = [
        ("m.dc.a.test.", [Reply::Empty(NoError); 2]),
        ("m.dc.b.test.", [Reply::Empty(ServFail); 2]),
        ("m.dc.", found),
    ];
    vec![
        with("m.dc", "search a.test b.test\noptions ndots:5", &unhelpful),
        with("m.dc", "search a.test", &[("m.dc.a.test.", found)]),
        with("m.dc", "", &[("m.dc.", [found[0], Reply::Empty(Refused)])]),
        SetUp { hosts: "127.2.0.1 M.DC".to_owned(), ..with("m.dc.", "", &[]) },
    ]
}

pub fn generate(seed: u64) -> SetUp {
    let rng = &mut StdRng::seed_from_u64(seed);
    let name = pick(rng, &["m", "m", "m_1", "m.dc", "m.dc", "M.Dc", "m.dc.", "m.a.b.c.d.e"]);
    let bare = name.trim_end_matches('.').to_lowercase();
    let line_end = pick(rng, &["\n", "\n", "\r\n"]);
    let resolv_conf = [
        pick(
            rng,
            &["", "search a.test", "search\ta.test. b.test", "search b.test a.test", "search ."],
        ),
        pick(
            rng,
            &["", "", "domain b.test", "#search b.test", "; x", "sortlist x", "nameserver x"],
        ),
        pick(rng, &["", "options ndots:5", "options edns0 ndots:2", "options ndots:0 unknown"]),
        pick(rng, &["", "", "options use-vc", "options single-request-reopen trust-ad"]),
        // Six queries in a row to a silent server must fit into the 10 s for which a joining member waits.
        "options timeout:1 attempts:1",
    ];
    let entry = ["", "", "", "#127.2.0.1 {}", "127.2.0.1 x # {}", "127.2.0.1 {}.a.test", "x {}"];
    let entry =
        [&entry[..], &["127.2.0.2\tx {}#y", " 127.2.0.3 {}", "127.2.0.4 {}\n::1 {}"]].concat();
    let listed = if rng.random() { bare.to_uppercase() } else { bare.clone() };
    SetUp {
        name,
        servers: (0..rng.random_range(1..=4)).map(|n| server(rng, n, &bare)).collect(),
        resolv_conf: resolv_conf.join(line_end),
        hosts: pick(rng, &entry).replace("{}", &listed) + line_end,
        nsswitch_conf: pick(rng, &["", "hosts: files dns", "hosts: dns files"]),
    }
}

fn server(rng: &mut StdRng, number: u8, name: &str) -> Option<NameServer> {
    let is_silent = number == 0 && rng.random_ratio(1, 12);
    let mut server = NameServer { delay: pick(rng, &[Duration::ZERO, SLOW]), ..Default::default() };
    for (n, domain) in (1..).zip(["", "a.test.", "b.test.", "own.test."]) {
        let both = match is_silent {
            true => [Reply::Silence; 2],
            false => [
                reply(rng, [127, 1, number, n].into(), 0.4),
                reply(rng, Ipv6Addr::LOCALHOST.into(), 0.1),
            ],
        };
        server.replies.insert(format!("{name}.{domain}"), both);
    }
    rng.random_ratio(7, 8).then_some(server)
}

fn reply(rng: &mut StdRng, ip: IpAddr, share_of_addresses: f64) -> Reply {
    if rng.random_bool(share_of_addresses) {
        return pick(rng, &[Reply::Address(ip), Reply::Alias(ip), Reply::Long(ip)]);
    }
    let empty = [NoError, NXDomain, ServFail, Refused].map(Reply::Empty);
    pick(rng, &[&empty[..], &[Reply::Referral]].concat())
}

fn pick<T: Copy>(rng: &mut StdRng, choices: &[T]) -> T {
    *choices.choose(rng).unwrap()
}
