//! Checks on real etcd and Quorate members that the model distinguishes dead, hung, unreachable, inaccessible and
//! unstarted members, and that nothing destructive is proposed for a member that may be alive.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use quorate_client::{Config, Credentials, Tls};
use quorate_cluster::findings::{ClusterState, Report, Severity, Thresholds, evaluate};
use quorate_cluster::plan::{Check, Operation, Verdict, plan};
use quorate_cluster::timeline::Timeline;
use quorate_observe::{ClusterSnapshot, MemberState, PeerContact, Refusal, UnmatchedState};
use testbed::temporary::{Cluster, Setup};
use testbed::{Leaf, Pki, Plan, Version, free_port, free_url, programs, reference};

use crate::forwarder::{ForwardMode, Forwarder, behind_proxies};
use crate::{
    client_of, enable_auth, is_healthy, named, start, until_healthy, wait_for, watch, watch_with,
};

pub fn servers() -> [PathBuf; 2] {
    [reference(Version::V3_7_4, "etcd"), programs::server().to_owned()]
}

fn report(snapshot: &ClusterSnapshot) -> Report {
    evaluate(snapshot, &Thresholds::default())
}

/// Whether any remedy would remove a member or start a disaster recovery.
fn destroys(report: &Report) -> bool {
    report.findings.iter().flat_map(|finding| &finding.remedies).any(|remedy| {
        let lines = remedy.commands.join("\n");
        lines.contains("remove") || lines.contains("recover")
    })
}

/// A follower runs for 0.1 s in every 3 s, as on a swapping host.
#[tokio::test]
#[ignore = "long"]
async fn a_stalling_member_is_never_called_healthy_again() {
    let flags = ["--heartbeat-interval=500", "--election-timeout=5000"];
    let cluster = start(&reference(Version::V3_7_4, "etcd"), 3, &flags);
    let collector = watch(cluster.endpoints());
    let snapshot = until_healthy(&collector).await;
    let follower = snapshot
        .members
        .iter()
        .position(|it| Some(it) != snapshot.leader_member())
        .expect("a follower");
    let follower: usize = snapshot.members[follower].name[1..].parse().expect("a number");
    let mut timeline = Timeline::new(Thresholds::default());
    let mut states = Vec::new();
    for tenth in 0..300 {
        match tenth % 30 {
            0 => cluster.pause(follower - 1),
            29 => cluster.resume(follower - 1),
            _ => {}
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
        timeline.note(&collector.snapshots().borrow().clone());
        let report = timeline.report();
        states.push((report.state, report.findings.iter().any(|it| it.severity < Severity::Info)));
    }
    let reported = states.iter().position(|(_, has_finding)| *has_finding).expect("a finding");
    assert!(
        states[reported..].iter().all(|(state, _)| *state == ClusterState::Degraded),
        "{states:?}"
    );
    let titles = Vec::from_iter(timeline.report().findings.iter().map(|it| &it.title));
    assert!(
        titles.iter().any(|it| it.contains(&format!("n{follower} keeps failing to respond"))),
        "{titles:?}"
    );
}

/// A killed member is reported dead within eight polling rounds (two seconds), and a suspended one is reported hung.
#[tokio::test]
#[ignore = "long"]
async fn killed_and_stopped() {
    for server in servers() {
        let mut cluster = start(&server, 3, &[]);
        let collector = watch(cluster.endpoints());
        let snapshot = until_healthy(&collector).await;
        let leader = snapshot.leader_member().expect("a leader").name.clone();
        let follower = (0..3).find(|at| format!("n{}", at + 1) != leader).expect("a follower");
        let name = format!("n{}", follower + 1);
        cluster.kill(follower);
        let killed_at = Instant::now();
        let round = collector.snapshots().borrow().round;
        let snapshot = wait_for(&collector, "a dead member", |snapshot| {
            matches!(named(snapshot, &name).state, MemberState::Dead { .. })
        })
        .await;
        // Rounds do not advance while this process is stalled. After 6 s, the model stops waiting for peer reports.
        assert!(snapshot.round <= round + 8, "{} rounds", snapshot.round - round);
        assert!(killed_at.elapsed() < Duration::from_secs(6), "{:?}", killed_at.elapsed());
        assert_eq!(report(&snapshot).state, ClusterState::Degraded);
        cluster.restart(follower);
        until_healthy(&collector).await;
        // Suspend the leader. The others elect a new one, which has no contact with it.
        let at = leader.trim_start_matches('n').parse::<usize>().expect("a number") - 1;
        cluster.pause(at);
        let snapshot = wait_for(&collector, "a member that hangs", |snapshot| {
            matches!(named(snapshot, &leader).state, MemberState::Hung { .. })
        })
        .await;
        let lost = |contact: &PeerContact| matches!(contact, PeerContact::HasLost { .. });
        let reports = &named(&snapshot, &leader).peer_reports;
        assert!(reports.iter().any(|report| lost(&report.contact)), "{reports:?}");
        cluster.resume(at);
        until_healthy(&collector).await;
    }
}

/// Members cut off only from us still count toward quorum, because the leader can reach them. Members that accept
/// connections without responding do not, because they may be catching up. Nothing destructive is proposed for either.
/// With all members cut off, the state is unknown.
#[tokio::test]
#[ignore = "long"]
async fn partition_from_client_does_not_mean_dead() {
    for server in servers() {
        // The leader must not change, even if a loaded host stalls it.
        let setup = Setup { server, n_members: 3, flags: vec!["--election-timeout=3000".into()] };
        let (cluster, mut ways) = behind_proxies(&setup).await;
        let ports = Vec::from_iter(ways.iter().map(|way| way.port));
        let collector = watch(ways.iter().map(Forwarder::endpoint).collect());
        let snapshot = until_healthy(&collector).await;
        let leader = snapshot.leader_member().expect("a leader").name.clone();
        let is_led = |at: &usize| format!("n{}", at + 1) != leader;
        let cut: Vec<usize> = (0..3).filter(is_led).collect();
        let leader_at = (0..3).find(|at| !is_led(at)).expect("a leader");
        ways.retain(|way| way.port == ports[leader_at]);
        let snapshot = wait_for(&collector, "two unreachable members", |snapshot| {
            let out = snapshot.members.iter().filter(|member| {
                matches!(member.state, MemberState::Unreachable { has_peer_contact: true, .. })
            });
            out.count() == 2
        })
        .await;
        let found = report(&snapshot);
        assert_eq!(snapshot.quorum.known().map(|quorum| quorum.up), Some(3), "{snapshot:#?}");
        assert!(!destroys(&found), "{found:#?}");
        let removal = |snapshot: &ClusterSnapshot| {
            plan(snapshot, &Operation::Remove { member: named(snapshot, &leader).id })
        };
        let checks = removal(&snapshot).checks;
        let is_unverified =
            |check: &Check| check.verdict == Verdict::Blocks && check.found.contains("depends on");
        assert!(checks.iter().any(is_unverified), "{checks:#?}");
        for at in &cut {
            ways.push(Forwarder::open(ports[*at], &cluster.endpoint(*at)).await);
        }
        until_healthy(&collector).await;
        ways[1].set(ForwardMode::Silent);
        let snapshot = wait_for(&collector, "a member that is not ready", |snapshot| {
            matches!(
                named(snapshot, &format!("n{}", cut[0] + 1)).state,
                MemberState::NotReady { .. }
            )
        })
        .await;
        let found = report(&snapshot);
        assert!(found.state == ClusterState::Degraded && !destroys(&found), "{found:#?}");
        assert!(removal(&snapshot).is_blocked(), "{:#?}", removal(&snapshot));
        ways.iter().for_each(|way| way.set(ForwardMode::Silent));
        let snapshot = wait_for(&collector, "no member reachable", |snapshot| {
            report(snapshot).state == ClusterState::NoContact
        })
        .await;
        assert!(!destroys(&report(&snapshot)), "{:#?}", report(&snapshot));
        let settled = wait_for(&collector, "a while", |p| p.round > snapshot.round + 30).await;
        assert!(!destroys(&report(&settled)), "{:#?}", report(&settled));
        ways.iter().for_each(|way| way.set(ForwardMode::Open));
        until_healthy(&collector).await;
    }
}

/// When the only configured endpoint is a tunnel that closes, the members are polled at their own addresses.
#[tokio::test]
async fn closed_tunnel_falls_back_to_advertised_urls() {
    let cluster = Cluster::start(3);
    let tunnel = Forwarder::open(free_port(), &cluster.endpoint(0)).await;
    let collector = watch(vec![tunnel.endpoint()]);
    until_healthy(&collector).await;
    drop(tunnel);
    let snapshot = wait_for(&collector, "the member's own address", |snapshot| {
        let member = named(snapshot, "n1");
        member.endpoint.as_deref() == Some(&*format!("http://{}", cluster.endpoint(0)))
            && is_healthy(snapshot)
    })
    .await;
    assert!(report(&snapshot).findings.iter().all(|finding| finding.rule.name() != "member-up"));
}

/// A member advertises two client URLs, and the first does not work.
#[tokio::test]
async fn the_second_address() {
    let setup = Setup { server: reference(Version::V3_7_4, "etcd"), n_members: 3, flags: vec![] };
    let closed = free_port();
    let two = |at: usize, own: &str| match at {
        1 => format!("http://127.0.0.1:{closed},{own}"),
        _ => own.to_owned(),
    };
    let mut cluster = Cluster::lay_out(&setup, two);
    (0..3).for_each(|at| cluster.start_member(at));
    (0..3).for_each(|at| cluster.wait_until_serving(at));
    // Once n2 responds, the other address is dropped, perhaps before the first snapshot.
    cluster.pause(1);
    let collector = watch(vec![cluster.endpoint(0)]);
    let snapshot = wait_for(&collector, "the addresses of n2", |snapshot| {
        snapshot.members.iter().any(|member| member.name == "n2" && !member.addresses.is_empty())
    })
    .await;
    assert_eq!(named(&snapshot, "n2").addresses.len(), 2, "{:?}", named(&snapshot, "n2").addresses);
    cluster.resume(1);
    until_healthy(&collector).await;
}

/// A voter that never started produces a finding instead of staying undecided.
#[tokio::test]
async fn voter_that_never_started() {
    for server in servers() {
        let setup = Setup { server, n_members: 3, flags: vec![] };
        let mut cluster = Cluster::lay_out(&setup, |_, client| client.to_owned());
        (0..2).for_each(|at| cluster.start_member(at));
        (0..2).for_each(|at| cluster.wait_until_serving(at));
        let collector = watch(vec![cluster.endpoint(0), cluster.endpoint(1)]);
        let snapshot = wait_for(&collector, "the missing voter", |snapshot| {
            // The first snapshot can precede the response of the second member.
            let healthy =
                snapshot.members.iter().filter(|member| member.state == MemberState::Healthy);
            healthy.count() == 2
                && snapshot.members.iter().any(|member| member.state == MemberState::NeverStarted)
        })
        .await;
        let found = report(&snapshot);
        assert!(
            found.findings.iter().any(|finding| finding.rule.name() == "member-started"),
            "{found:?}"
        );
        assert_eq!(found.state, ClusterState::Degraded);
    }
}

/// With authentication enabled, a learner is polled with a token from a voter.
#[tokio::test]
async fn a_learner_with_authentication() {
    for server in servers() {
        let mut cluster = start(&server, 1, &[]);
        let client = client_of(&cluster).await;
        let peer = free_url();
        let added = client.cluster().member_add_learner(vec![peer.clone()]).await.expect("added");
        let id = added.member.expect("the new member").id;
        let first = added.members.iter().find(|member| member.id != id).expect("the first member");
        let initial = format!("n1={},n2={peer}", first.peer_ur_ls[0]);
        cluster.join(&server, "n2", &peer, &initial);
        enable_auth(&client).await;
        let credentials = Credentials::Password { user: "root".into(), password: "secret".into() };
        let config = Config { credentials: Some(credentials), ..Config::new(cluster.endpoints()) };
        let collector = watch_with(config);
        let snapshot = wait_for(&collector, "both members", |snapshot| {
            snapshot.members.len() == 2 && is_healthy(snapshot)
        })
        .await;
        assert!(named(&snapshot, "n2").is_learner);
        assert!(named(&snapshot, "n2").db_size.known().is_some());
    }
}

/// Each endpoint and certificate mistake gets its own diagnosis.
#[tokio::test]
async fn connection_mistakes_are_diagnosed() {
    for server in servers() {
        let dir = tempfile::tempdir().expect("a directory");
        let pki = Pki::new(&dir.path().join("pki")).expect("a CA");
        let plan = Plan { program: &server, members: 1, dir: dir.path(), extra: &[] };
        let secure = testbed::Cluster::start_tls(&plan, &pki).expect("a cluster with TLS");
        let plain = start(&server, 1, &[]);
        let url = secure.client_urls()[0].clone();
        let bare = url.trim_start_matches("https://").to_owned();
        let expired = Leaf { file: "old", is_expired: true, ..Leaf::default() };
        let expired = pki.issue(&expired).expect("a certificate");
        let good = pki.client("root").expect("a certificate");
        let tls = |cert: Option<&testbed::Pair>, ca: bool| Tls {
            ca: ca.then(|| pki.ca()),
            cert: cert.map(|pair| pair.cert.clone()),
            key: cert.map(|pair| pair.key.clone()),
            ..Tls::default()
        };
        let with = |endpoint: &str, tls| Config { tls, ..Config::new([endpoint]) };
        let client = client_of(&plain).await;
        let list = client.cluster().member_list().await.expect("a list");
        let peer = list.members[0].peer_ur_ls[0].clone();
        let slips = [
            (with(&peer, None), Refusal::PeerPort),
            (with(&format!("http://{bare}"), None), Refusal::SpeaksTls),
            (with(&format!("https://{}", plain.endpoint(0)), None), Refusal::SpeaksPlain),
            (with(&url, Some(tls(Some(&good), false))), Refusal::CertificateUntrusted),
            (with(&url, Some(tls(None, true))), Refusal::OurCertificateRefused),
            (with(&url, Some(tls(Some(&expired), true))), Refusal::OurCertificateExpired),
        ];
        for (config, expected) in slips {
            let collector = watch_with(config);
            let snapshot = wait_for(&collector, expected.label(), |snapshot| {
                snapshot.unmatched_endpoints.iter().any(|unmatched| {
                    matches!(&unmatched.state, UnmatchedState::Refused { refusal, .. } if *refusal == expected)
                })
            })
            .await;
            assert_eq!(report(&snapshot).findings[0].advice, expected.advice());
        }
        let collector = watch_with(with(&url, Some(tls(Some(&good), true))));
        wait_for(&collector, "the right flags", |snapshot| {
            is_healthy(snapshot) && snapshot.members[0].certificate_ends.known().is_some()
        })
        .await;
    }
}

/// A wrong password is distinguished from missing credentials.
#[tokio::test]
async fn passwords() {
    let cluster = Cluster::start(1);
    let client = client_of(&cluster).await;
    enable_auth(&client).await;
    let credentials = Credentials::Password { user: "root".into(), password: "wrong".into() };
    let config = Config { credentials: Some(credentials), ..Config::new(cluster.endpoints()) };
    let collector = watch_with(config);
    let snapshot = wait_for(&collector, "the refusal", |snapshot| {
        let titles = report(snapshot).findings;
        titles.iter().any(|finding| finding.title.contains("wrong user or password"))
    })
    .await;
    assert!(!destroys(&report(&snapshot)));
}

/// When certificates are rotated to a new CA during a session, the new files are loaded.
#[tokio::test]
async fn renewed_certificates() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = reference(Version::V3_7_4, "etcd");
    let pki = Pki::new(&dir.path().join("pki")).expect("a CA");
    let plan = Plan { program: &server, members: 1, dir: dir.path(), extra: &[] };
    let mut cluster = testbed::Cluster::start_tls(&plan, &pki).expect("a cluster with TLS");
    let good = pki.client("root").expect("a certificate");
    let (ca, cert, key) = (Some(pki.ca()), Some(good.cert.clone()), Some(good.key.clone()));
    let tls = Tls { ca, cert, key, ..Tls::default() };
    let collector = watch_with(Config { tls: Some(tls), ..Config::new(cluster.client_urls()) });
    until_healthy(&collector).await;
    cluster.members[0].process.stop(Duration::from_secs(10)).expect("the member stops");
    // Otherwise the last wait could match a snapshot from before the restart.
    wait_for(&collector, "the stopped member", |snapshot| !is_healthy(snapshot)).await;
    // Overwrite the same files, as a renewal does.
    let pki = Pki::new(&dir.path().join("pki")).expect("another CA");
    pki.server_flags().expect("a server certificate");
    pki.client("root").expect("a certificate");
    cluster.members[0].process.start().expect("the member starts");
    cluster.wait_ready().expect("the member serves");
    until_healthy(&collector).await;
}
