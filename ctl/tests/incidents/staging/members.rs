//! Incidents of liveness, membership, leadership and releases.

use std::time::Duration;

use testbed::{Member, Version, reference};

use crate::lab::{Lab, Server, eventually, free_url, put_request};
use crate::network::Condition;

pub fn crash(lab: &mut Lab) {
    lab.cluster(3, &["--quota-backend-bytes=8589934592"]);
    lab.put("/kept", b"value".to_vec()).unwrap();
    lab.member("m3").kill();
}

pub fn crash_behind_balancer(lab: &mut Lab) {
    lab.cluster_advertising_a_balancer();
    lab.elect(0);
    lab.member("m3").kill();
}

pub fn lose_disk(lab: &mut Lab) {
    crash(lab);
    std::fs::remove_dir_all(&lab.member("m3").data_dir).unwrap();
}

pub fn hang(lab: &mut Lab) {
    lab.cluster(3, &[]);
    lab.elect(0);
    lab.member("m3").pause();
}

pub fn kill_and_restart(lab: &mut Lab) {
    lab.member("m3").kill();
    lab.start_all();
}

pub fn lose_quorum(lab: &mut Lab) {
    crash(lab);
    lab.member("m2").kill();
}

/// All members crash, and only `m1` starts again.
pub fn power_cut(lab: &mut Lab) {
    lab.cluster(3, &[]);
    lab.assert_writable();
    lab.members.iter_mut().for_each(Member::kill);
    lab.member("m1").start();
}

pub fn power_cut_with_metrics(lab: &mut Lab) {
    power_cut(lab);
    let url = free_url("http");
    lab.tool_flags.push(format!("--metrics-urls={url}"));
    let member = lab.member("m1");
    member.kill();
    member.set("listen-metrics-urls", url);
    member.start();
}

pub fn restart_without_metrics(lab: &mut Lab) {
    lab.tool_flags.clear();
    lab.start_all();
}

/// Restarts the member with another peer port, without `member update`.
pub fn move_peer_port(lab: &mut Lab, name: &str) {
    let url = free_url("http");
    lab.member(name).set("initial-advertise-peer-urls", &url);
    restart_with_peer_listener(lab, name, &url);
}

pub fn stale_peer_url(lab: &mut Lab) {
    lab.cluster(3, &[]);
    move_peer_port(lab, "m3");
}

/// `m3` still advertises its registered peer URL.
pub fn listen_on_another_peer_port(lab: &mut Lab) {
    lab.cluster(3, &[]);
    restart_with_peer_listener(lab, "m3", &free_url("http"));
}

pub fn listen_at_peer_url(lab: &mut Lab) {
    let url = lab.member("m3").peer_url.clone();
    restart_with_peer_listener(lab, "m3", &url);
}

fn restart_with_peer_listener(lab: &mut Lab, name: &str, url: &str) {
    let member = lab.member(name);
    member.kill();
    member.set("listen-peer-urls", url);
    member.start();
}

/// The address that `m3` advertises, and that has the host of its peer URL, leads to `m2`.
pub fn misdirect(lab: &mut Lab) {
    lab.lay_out(3, "http", &[]);
    let [client_url, peer_url] =
        [(); 2].map(|()| free_url("http").replace("127.0.0.1", "127.0.0.2"));
    let listeners = format!("{},{client_url}", lab.members[1].client_url);
    lab.member("m2").set("listen-client-urls", listeners);
    let member = lab.member("m3");
    member.set("advertise-client-urls", client_url);
    member.set("listen-peer-urls", &peer_url);
    member.set("initial-advertise-peer-urls", &peer_url);
    member.peer_url = peer_url;
    let initial = lab.initial_cluster();
    lab.members.iter_mut().for_each(|member| member.set("initial-cluster", &initial));
    lab.start_all();
    lab.endpoints = vec![lab.members[0].client_url.clone()];
}

pub fn advertise_own_address(lab: &mut Lab) {
    let member = lab.member("m3");
    member.set("advertise-client-urls", member.client_url.clone());
    member.restart();
}

pub fn partition(lab: &mut Lab) {
    lab.cluster_with_link();
    lab.set_link(Condition::Partition);
}

pub fn add_without_starting(lab: &mut Lab) {
    lab.cluster(3, &[]);
    lab.endpoints = lab.client_urls();
    lab.add_member(false, &[]);
}

pub fn forget_learner(lab: &mut Lab) {
    lab.cluster(2, &[]);
    lab.add_member(true, &[]);
    lab.start_all();
}

pub fn add_voter(lab: &mut Lab) {
    lab.add_member(false, &[]);
    lab.start_all();
}

/// `m3` has lost its data and bootstrapped a cluster of its own. The operator's endpoints are `m3`
/// and then `m1`.
pub fn split(lab: &mut Lab) {
    crash(lab);
    let stray = lab.member("m3");
    let (real, alone) = (stray.data_dir.clone(), format!("m3={}", stray.peer_url));
    stray.set("data-dir", real.with_extension("empty").display());
    stray.set("initial-cluster", alone);
    lab.start_all();
    lab.endpoints = [2, 0].map(|at| lab.members[at].client_url.clone()).to_vec();
}

/// Stops the stray server, and starts the member with its real data directory.
pub fn stop_stray(lab: &mut Lab) {
    let member = lab.member("m3");
    let real = member.data_dir.display().to_string();
    member.set("data-dir", real);
    member.restart();
}

pub fn writes_without_quorum(lab: &mut Lab) {
    lab.cluster(3, &[]);
    lab.elect(0);
    let client = lab.client(0).with_timeout(Some(Duration::from_secs(20)));
    lab.members[1..].iter_mut().for_each(Member::kill);
    let kv = client.kv();
    let puts = (0..20).map(|_| kv.put(put_request("/lost", Vec::new())));
    let results = lab.runtime.block_on(futures::future::join_all(puts));
    assert!(results.iter().all(Result::is_err));
}

/// Five elections in a few seconds, which are over before the tools start.
pub fn elections(lab: &mut Lab) {
    lab.cluster(3, &[]);
    force_elections(lab, 5);
}

pub fn force_elections(lab: &mut Lab, count: usize) {
    for _ in 0..count {
        let status =
            eventually("a leader", || Some(lab.status(0)).filter(|status| status.leader != 0));
        let leader =
            (0..3).find(|at| lab.status(*at).header.unwrap().member_id == status.leader).unwrap();
        lab.members[leader].pause();
        eventually("a new leader", || {
            ![0, status.leader].contains(&lab.status((leader + 1) % 3).leader)
        });
        lab.members[leader].resume();
        lab.assert_writable();
    }
}

pub fn raise_timeouts(lab: &mut Lab) {
    for member in &mut lab.members {
        member.set("heartbeat-interval", 300);
        member.set("election-timeout", 3000);
        member.restart();
    }
}

/// `m3` still runs the previous minor release.
pub fn unfinished_upgrade(lab: &mut Lab) {
    let previous = if lab.server == Server::Etcd35 { Version::V3_4_23 } else { Version::V3_6_18 };
    lab.lay_out(3, "http", &["--logger=zap"]);
    lab.members
        .iter_mut()
        .for_each(|member| member.process.set_program(&reference(previous, "etcd")));
    lab.start_all();
    upgrade(lab, &["m1", "m2"]);
}

pub fn upgrade(lab: &mut Lab, names: &[&str]) {
    let program = lab.server.program();
    for name in names {
        lab.member(name).process.set_program(&program);
        lab.member(name).restart();
    }
}

pub fn upgrade_to_3_6(lab: &mut Lab) {
    for member in &mut lab.members {
        member.process.set_program(&reference(Version::V3_6_18, "etcd"));
        member.restart();
    }
}
