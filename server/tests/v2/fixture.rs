//! Clusters that serve the v2 API.

use std::path::Path;
use testbed::wait::{Polling, block_until};
use testbed::{Cluster, Version, programs, reference};

/// A Quorate cluster.
pub fn ours(dir: &Path, members: usize, extra: &[&str]) -> Cluster {
    start(programs::server(), dir, members, extra)
}

/// A single etcd member, as the reference.
pub fn etcd(dir: &Path) -> Cluster {
    // 3.4 logs its ready message only with this logger.
    let cluster = start(&reference(Version::V3_4_23, "etcd"), dir, 1, &["--logger=zap"]);
    // Just after startup, etcd still writes its own metadata to the v2 store. Wait until it has
    // finished.
    let url = &cluster.members[0].client_url;
    let has_finished = || super::client::ask(url, "GET /").header("x-etcd-index") == "3";
    block_until("etcd's own writes", Polling::secs(60).every_ms(50), has_finished);
    cluster
}

fn start(program: &Path, dir: &Path, members: usize, extra: &[&str]) -> Cluster {
    Cluster::launch(program, dir, members, &[&["--enable-v2=true"], extra].concat())
}
