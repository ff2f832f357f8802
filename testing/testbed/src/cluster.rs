//! Configures, starts and stops a cluster of server processes.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};

use super::{Member, Pki, Usage, free_ports, initial_cluster};

/// How long a member may take to become ready. Generous, because the host may be busy. On an idle host, ten seconds are typical.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a member may take to exit after SIGTERM before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// The cluster to start.
pub struct Plan<'a> {
    /// Any binary that accepts etcd's flags.
    pub program: &'a Path,
    pub members: usize,
    /// The directory for data and logs.
    pub dir: &'a Path,
    /// Additional flags for every member.
    pub extra: &'a [String],
}

pub struct Cluster {
    /// Sorted by name.
    pub members: Vec<Member>,
}

impl Cluster {
    /// Starts all members and waits until they are ready.
    pub fn start(plan: &Plan<'_>) -> Result<Self> {
        Self::lay_out(plan, "http")?.started()
    }

    /// Like [`Cluster::start`], for tests: creates `dir`, and panics on failure.
    #[track_caller]
    pub fn launch(program: &Path, dir: &Path, members: usize, extra: &[&str]) -> Self {
        std::fs::create_dir_all(dir).expect("a directory for the cluster");
        let extra: Vec<String> = extra.iter().map(|&flag| flag.to_owned()).collect();
        Self::start(&Plan { program, members, dir, extra: &extra }).expect("the cluster starts")
    }

    /// Like [`Cluster::start`], with extra environment variables for every member.
    pub fn start_with_variables(plan: &Plan<'_>, variables: &[(&str, &str)]) -> Result<Self> {
        let with_variables = |member: Member| {
            variables.iter().fold(member, |member, (name, value)| member.with_variable(name, value))
        };
        let members = Self::lay_out(plan, "http")?.members.into_iter().map(with_variables);
        Self { members: members.collect() }.started()
    }

    /// Like [`Cluster::start`], with mutual TLS for clients and peers. `plan.extra` comes after the TLS flags and can override
    /// them. See [`Pki`] for client certificates.
    pub fn start_tls(plan: &Plan<'_>, pki: &Pki) -> Result<Self> {
        let extra = [pki.server_flags()?, plan.extra.to_vec()].concat();
        Self::lay_out(&Plan { extra: &extra, ..*plan }, "https")?.started()
    }

    fn started(self) -> Result<Self> {
        let mut cluster = self;
        for member in &mut cluster.members {
            member.process.start()?;
        }
        cluster.wait_ready()?;
        Ok(cluster)
    }

    /// Builds the members' command lines without starting them.
    fn lay_out(plan: &Plan<'_>, scheme: &str) -> Result<Self> {
        let ports = free_ports(2 * plan.members)?;
        let (client_ports, peer_ports) = ports.split_at(plan.members);
        let url = |port: &u16| format!("{scheme}://127.0.0.1:{port}");
        let member = |n: usize| {
            let (name, client, peer) =
                (format!("m{}", n + 1), url(&client_ports[n]), url(&peer_ports[n]));
            Member::at(plan.program, plan.dir, &name, &client, &peer)
        };
        let members: Vec<Member> = (0..plan.members).map(member).collect();
        let bootstrap = [
            format!("--initial-cluster={}", initial_cluster(&members)),
            "--initial-cluster-state=new".to_owned(),
            "--initial-cluster-token=quorate-xtask".to_owned(),
        ];
        let flags = [&bootstrap, plan.extra].concat();
        Ok(Self {
            members: members.into_iter().map(|member| member.with_arguments(&flags)).collect(),
        })
    }

    pub fn wait_ready(&mut self) -> Result<()> {
        for member in &mut self.members {
            member.process.wait_ready(READY_TIMEOUT)?;
        }
        Ok(())
    }

    /// Kills the members at these indexes. Panics on failure.
    pub fn kill(&mut self, members: &[usize]) {
        members.iter().for_each(|&n| self.members[n].kill());
    }

    /// Starts these members together, because they may need each other for quorum, and waits for them. Panics on failure.
    pub fn start_again(&mut self, members: &[usize]) {
        members.iter().for_each(|&n| self.members[n].start());
        for &n in members {
            self.members[n].process.wait_ready(READY_TIMEOUT).expect("the member becomes ready");
        }
    }

    pub fn client_urls(&self) -> Vec<String> {
        self.members.iter().map(|member| member.client_url.clone()).collect()
    }

    pub fn by_url(&mut self, url: &str) -> Result<&mut Member> {
        let found = self.members.iter_mut().find(|member| member.client_url == url);
        found.with_context(|| format!("no member has the client URL {url}"))
    }

    /// The combined resource usage of all members.
    pub fn usage(&self) -> Result<Usage> {
        let mut all = Usage::default();
        for member in &self.members {
            all = all + member.process.usage()?;
        }
        Ok(all)
    }

    /// Stops the members one by one with SIGTERM. Fails if one had to be killed.
    pub fn stop(&mut self) -> Result<()> {
        let mut outcome = Ok(());
        for member in &mut self.members {
            if member.process.is_running() {
                outcome = outcome.and(member.process.stop(STOP_TIMEOUT).map(drop));
            }
        }
        outcome
    }
}
