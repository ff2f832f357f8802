//! A cluster that is lost, and comes back at the client URL of its first member.

use tempfile::TempDir;

use crate::support::{Agent, Cluster, Hook, PASSWORD, temp_dir, text};

pub struct Outage {
    pub cluster: Cluster,
    version: String,
    hook: Hook,
    work: TempDir,
}

impl Outage {
    /// Starts a cluster of three members.
    pub async fn prepare(version: &str) -> Self {
        let cluster = Cluster::start_with(version, 3, &["--bcrypt-cost=4"]).await;
        let work = temp_dir();
        Self { cluster, version: version.to_owned(), hook: Hook::new(version), work }
    }

    pub fn url(&self) -> &str {
        &self.cluster.members[0].client_url
    }

    pub async fn back_up(&self) {
        let agent = self.agent().at(&self.cluster);
        agent.backup(&["now"]).await.ok();
    }

    /// Kills the other members. The first one still answers, but has no quorum.
    pub fn lose_quorum(&mut self) {
        self.cluster.kill(1);
        self.cluster.kill(2);
    }

    /// Recovers a single-node cluster from the first member's data.
    pub async fn recover(&mut self) {
        self.cluster.kill(0);
        let first = &self.cluster.members[0];
        let agent = self
            .agent()
            .without_store()
            .with_survivor(first)
            .recovering_into(self.work.path())
            .with("--initial-cluster", &format!("{}={}", first.name, first.peer_url))
            .with("--client-urls", &format!("{}={}", first.name, first.client_url))
            .with_server(&self.version)
            .with_hook(&self.hook);
        agent.run(&["recover", "--yes", "--wait", "60"]).await.ok();
    }

    /// Restores the latest backup as a single-node cluster, and starts it.
    pub async fn restore(&mut self) {
        self.cluster.kill(0);
        let first = &self.cluster.members[0];
        let members = format!("{}={}", first.name, first.peer_url);
        let agent = self
            .agent()
            .with("--name", &first.name)
            .with("--data-dir", text(&self.hook.data_dir(&first.name)))
            .with("--initial-cluster", &members)
            .with("--initial-advertise-peer-urls", &first.peer_url)
            .with("--bump-revision", "1000000000");
        agent.backup(&["restore", "latest", "--mark-compacted"]).await.ok();
        self.hook.start(&first.name, &first.client_url, &first.peer_url, &members);
    }

    /// The agent ignores the password if authentication is disabled.
    fn agent(&self) -> Agent {
        Agent::with_directory(&self.work.path().join("store"))
            .with_variable("ETCDCTL_USER", &format!("root:{PASSWORD}"))
    }
}
