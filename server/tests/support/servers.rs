//! Starts, restores and contacts Quorate, and the etcd that it is compared with.

use std::path::Path;
use std::process::Command;

use testbed::{Cluster, Member, Pair, Pki, Plan, both_servers, programs};

pub fn ours(dir: &Path, members: usize, extra: &[&str]) -> Cluster {
    Cluster::launch(programs::server(), dir, members, extra)
}

/// A cluster of Quorate, and then one of etcd 3.7.4 with the same flags.
pub fn launch_both(dir: &Path, members: usize, extra: &[&str]) -> [Cluster; 2] {
    both_servers().map(|(kind, program)| Cluster::launch(&program, &dir.join(kind), members, extra))
}

/// Like [`Cluster::launch`], with mutual TLS for clients and peers. `extra` can override the TLS flags.
#[track_caller]
pub fn launch_tls(
    program: &Path,
    dir: &Path,
    members: usize,
    extra: &[String],
    pki: &Pki,
) -> Cluster {
    std::fs::create_dir_all(dir).unwrap();
    Cluster::start_tls(&Plan { program, members, dir, extra }, pki).unwrap()
}

/// Restores a snapshot into the data directory of a member that will run alone. `tool` already has its subcommand.
#[track_caller]
pub fn restore(tool: &mut Command, snapshot: &Path, member: &Member) {
    let Member { name, peer_url, data_dir, .. } = member;
    tool.arg(snapshot).arg(format!("--data-dir={}", data_dir.display()));
    tool.arg(format!("--name={name}")).arg(format!("--initial-cluster={name}={peer_url}"));
    let output = tool.arg(format!("--initial-advertise-peer-urls={peer_url}")).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// curl with a client certificate.
pub fn curl_as(pair: &Pair, pki: &Pki) -> Command {
    let mut curl = Command::new("curl");
    curl.arg("--cacert").arg(pki.ca()).arg("--cert").arg(&pair.cert).arg("--key").arg(&pair.key);
    curl
}
