//! The fixture for operator tests: Quorate or etcd members with custom flags, and a client.

pub use crate::support::caller::Caller;
use crate::support::requests::download;
use crate::support::servers::ours;
use quorate_proto::etcdserverpb as pb;
use quorate_storage::{Backend, BackendOptions, ValueLayout};
use std::path::Path;
use std::time::Duration;
use testbed::wait::{Polling, until};
use testbed::{Cluster, Member, Process, free_ports};

/// Timeout for any single step on a loaded host.
pub const TIMEOUT: Duration = Duration::from_secs(90);
pub const POLLING: Polling = Polling::new(TIMEOUT).every_ms(50);

/// One member whose database has this layout. A server creates no inline database, but may inherit one.
pub fn with_layout(dir: &Path, layout: ValueLayout, extra: &[&str]) -> Cluster {
    let mut cluster = ours(dir, 1, extra);
    if layout == ValueLayout::Inline {
        let member = &mut cluster.members[0];
        member.process.stop(TIMEOUT).unwrap();
        let options = BackendOptions { value_layout: Some(layout), ..BackendOptions::default() };
        let backend = Backend::open(&member.data_dir.join("member/snap/state"), options).unwrap();
        backend.defragment().unwrap();
        drop(backend);
        member.process.start_and_wait(TIMEOUT).unwrap();
    }
    cluster
}

/// A manually configured member, with every flag except those for bootstrap.
pub fn configure_member(program: &Path, dir: &Path, name: &str, extra: &[String]) -> Member {
    configure_member_on(program, dir, name, &free_ports(2).unwrap(), extra)
}

/// Like `configure_member`, but on these ports: the first for clients, the second for peers.
pub fn configure_member_on(
    program: &Path,
    dir: &Path,
    name: &str,
    ports: &[u16],
    extra: &[String],
) -> Member {
    std::fs::create_dir_all(dir).unwrap();
    let [client, peer] = [0, 1].map(|n| format!("http://127.0.0.1:{}", ports[n]));
    Member::at(program, dir, name, &client, &peer).with_arguments(extra)
}

impl Caller {
    /// Writes the keys `{prefix}0`, `{prefix}1` and so on.
    pub async fn put_keys(&self, prefix: &str, count: usize, value: impl AsRef<[u8]>) {
        for n in 0..count {
            self.put(&format!("{prefix}{n}"), value.as_ref()).await.unwrap();
        }
    }

    pub async fn snapshot(&self) -> Vec<u8> {
        download(self.maintenance().snapshot(pb::SnapshotRequest {}).await.unwrap()).await
    }

    pub async fn add_learner(&self, peer_url: &str) {
        let add = pb::MemberAddRequest { peer_ur_ls: vec![peer_url.to_owned()], is_learner: true };
        self.cluster().member_add(add).await.unwrap();
    }

    pub async fn status(&self) -> pb::StatusResponse {
        self.maintenance().status(pb::StatusRequest {}).await.unwrap().into_inner()
    }

    pub async fn members(&self, linearizable: bool) -> Vec<pb::Member> {
        let request = pb::MemberListRequest { linearizable };
        self.cluster().member_list(request).await.unwrap().into_inner().members
    }

    pub async fn alarms(&self) -> Vec<pb::AlarmMember> {
        let answer = self.maintenance().alarm(pb::AlarmRequest::default()).await;
        answer.map(|answer| answer.into_inner().alarms).unwrap_or_default()
    }
}

/// Starts members that need each other for quorum, and waits until all are ready.
pub fn start_together(members: &mut [Member]) {
    members.iter_mut().for_each(Member::start);
    for member in members {
        member.process.wait_ready(TIMEOUT).unwrap();
    }
}

/// Starts a member that must not become ready, and returns why, with the end of its log.
#[track_caller]
pub fn failed_start(process: &mut Process) -> String {
    process.start().unwrap();
    process.wait_ready(TIMEOUT).expect_err("the member started").to_string()
}

/// Waits until the process has logged `text` at least `count` times since its last start.
pub async fn until_logged(process: &Process, text: &str, count: usize) {
    until(text, POLLING, async || process.log_text().matches(text).count() >= count).await;
}
