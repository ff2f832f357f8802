//! Runs one neighbour beside the bystander. The cluster is new, so that no earlier work counts towards its memory.

use std::path::Path;
use std::process::Command;

use anyhow::Result;
use serde::Serialize;
use serde::de::IgnoredAny;
use testbed::{Cluster, Member, Pki, free_ports, initial_cluster};

use super::neighbour::Neighbour;
use super::sample::{Case, Completion, Observation, Sample};
use crate::bench::generator::{Generator, Request};
use crate::bench::servers::Server;

const MEMBERS: usize = 3;

/// The actions without a result.
#[derive(Serialize)]
#[serde(tag = "action", rename_all = "kebab-case")]
enum Step {
    PrepareBystander,
    PrepareNeighbour { neighbour: Neighbour, percent: u32 },
    StartBystander,
}

impl Request for Step {
    type Response = IgnoredAny;
}

#[derive(Serialize)]
#[serde(tag = "action", rename = "run-neighbour")]
struct RunNeighbour {}

impl Request for RunNeighbour {
    type Response = Completion;
}

#[derive(Serialize)]
#[serde(tag = "action", rename = "stop-bystander")]
struct StopBystander {
    /// The least time since its start.
    seconds: u32,
}

impl Request for StopBystander {
    type Response = Observation;
}

pub struct Run<'a> {
    pub case: Case,
    pub server: &'a Server,
    /// The load generator's binary.
    pub generator: &'a Path,
    pub percent: u32,
    pub seconds: u32,
}

impl Run<'_> {
    pub fn measure(&self) -> Result<Sample> {
        let dir = tempfile::Builder::new().prefix("quorate-bench-").tempdir()?;
        let pki = Pki::new(&dir.path().join("pki"))?;
        let (_links, cluster) = self.start_cluster(dir.path(), &pki)?;
        let tls_flags = pki.client("root")?.client_flags(&pki);
        let mut bystander = Generator::connect(self.generator, &cluster, &tls_flags)?;
        let mut neighbour = Generator::connect(self.generator, &cluster, &tls_flags)?;
        let Run { case, percent, seconds, .. } = *self;
        bystander.perform(&Step::PrepareBystander)?;
        neighbour.perform(&Step::PrepareNeighbour { neighbour: case.neighbour, percent })?;
        bystander.perform(&Step::StartBystander)?;
        let completion = neighbour.perform(&RunNeighbour {})?;
        let observation = bystander.perform(&StopBystander { seconds })?;
        Ok(Sample { case, server: self.server.subject, observation, completion })
    }

    /// Starts members with mutual TLS. If they are apart, each advertises a link that delays the traffic to its peer port.
    fn start_cluster(&self, dir: &Path, pki: &Pki) -> Result<(Option<Generator>, Cluster)> {
        let is_distant = self.case.round_trip_ms > 0;
        let mut links = Command::new(self.generator);
        links.arg("link").arg(format!("--round-trip={}ms", self.case.round_trip_ms));
        let mut members = Vec::new();
        for (ports, number) in free_ports(3 * MEMBERS)?.chunks(3).zip(1..) {
            let [client, peer, link] = [0, 1, 2].map(|n| format!("127.0.0.1:{}", ports[n]));
            links.arg(format!("{link}={peer}"));
            let url = |address: &str| format!("https://{address}");
            let (name, advertised) =
                (format!("m{number}"), url(if is_distant { &link } else { &peer }));
            let member = Member::at(&self.server.program, dir, &name, &url(&client), &advertised);
            members.push(member.with_flag("listen-peer-urls", url(&peer)));
        }
        let mut links = is_distant.then(|| Generator::start(&mut links)).transpose()?;
        links.as_mut().map(Generator::receive::<IgnoredAny>).transpose()?;

        let mut flags = [pki.server_flags()?, self.server.flags.clone()].concat();
        flags.push(format!("--initial-cluster={}", initial_cluster(&members)));
        if self.case.neighbour == Neighbour::JwtRenewals {
            let key = pki.client("jwt")?.key;
            flags.push(format!("--auth-token=jwt,sign-method=ES256,priv-key={}", key.display()));
        }
        let members = members.into_iter().map(|member| member.with_arguments(&flags)).collect();
        let mut cluster = Cluster { members };
        cluster.members.iter_mut().try_for_each(|member| member.process.start())?;
        cluster.wait_ready()?;
        Ok((links, cluster))
    }
}
