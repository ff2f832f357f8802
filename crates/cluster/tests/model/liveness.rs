//! What silence means: members that are dead, hang, cannot be reached from here, refuse us or never started are told apart, and
//! nothing that destroys is proposed for one that may live. On real members, of etcd and of Quorate.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use quorate_client::{Client, Config, Credentials, Tls};
use quorate_cluster::findings::{ClusterState, Report, evaluate};
use quorate_cluster::model::{
    ClusterSnapshot, Hearing, MemberState, Refusal, StrangerState, Thresholds, Value,
};
use testbed::{Leaf, Pki, Plan, Version, reference};

use crate::cluster::{Cluster, Setup, free_port};
use crate::forwarder::{Passage, Way};
use crate::{is_healthy, named, wait_for, watch, watch_with};

/// Both servers; quorate-server lies beside the test programs' folder.
pub fn servers() -> [PathBuf; 2] {
    let tests = std::env::current_exe().expect("this program has a path");
    let quorate = tests.ancestors().nth(2).expect("target/PROFILE").join("quorate-server");
    assert!(quorate.is_file(), "{} is missing: build it first", quorate.display());
    [reference(Version::V3_7_4, "etcd"), quorate]
}

fn report(picture: &ClusterSnapshot) -> Report {
    evaluate(picture, &Thresholds::default())
}

/// Whether any remedy would take a member away or give the cluster up.
fn destroys(report: &Report) -> bool {
    report.findings.iter().flat_map(|finding| &finding.remedies).any(|remedy| {
        let lines = remedy.commands.join("\n");
        lines.contains("remove") || lines.contains("recover")
    })
}

/// A killed member is dead within two seconds, as its machine refuses and the others have lost it; a stopped one hangs.
#[tokio::test]
async fn killed_and_stopped() {
    for server in servers() {
        let setup = Setup { server, n_members: 3, flags: vec![] };
        let mut cluster = Cluster::start_as(setup);
        let collector = watch(cluster.endpoints());
        let picture = wait_for(&collector, "all well", |picture| is_healthy(picture)).await;
        let leader = picture.leader_member().expect("a leader").name.clone();
        let follower = (0..3).find(|at| format!("n{}", at + 1) != leader).expect("a follower");
        let name = format!("n{}", follower + 1);
        cluster.kill(follower);
        let start = Instant::now();
        let picture = wait_for(&collector, "a dead member", |picture| {
            matches!(named(picture, &name).state, MemberState::Dead { .. })
        })
        .await;
        assert!(start.elapsed() < Duration::from_secs(2), "{:?}", start.elapsed());
        assert_eq!(report(&picture).state, ClusterState::Degraded);
        cluster.restart(follower);
        wait_for(&collector, "all well again", |picture| is_healthy(picture)).await;
        // The leader: the others elect another one, who does not hear it.
        let at = leader.trim_start_matches('n').parse::<usize>().expect("a number") - 1;
        cluster.pause(at);
        let picture = wait_for(&collector, "a member that hangs", |picture| {
            matches!(named(picture, &leader).state, MemberState::Hung { .. })
        })
        .await;
        let lost = |word: &Hearing| matches!(word, Hearing::HasLost { .. });
        let reports = &named(&picture, &leader).peer_reports;
        assert!(reports.iter().any(|word| lost(&word.says)), "{reports:?}");
        cluster.resume(at);
        wait_for(&collector, "all well at last", |picture| is_healthy(picture)).await;
    }
}

/// The way from here to members is cut: they are heard by the one that is reached, keep their votes, and nothing is proposed
/// that would destroy them. With all ways cut nothing is claimed at all.
#[tokio::test]
async fn a_cut_way_kills_nobody() {
    for server in servers() {
        let ports = [free_port(), free_port(), free_port()];
        let setup = Setup { server, n_members: 3, flags: vec![] };
        let advertised = |at: usize, _: &str| format!("http://127.0.0.1:{}", ports[at]);
        let mut cluster = Cluster::lay_out(&setup, advertised);
        (0..3).for_each(|at| cluster.start_member(at));
        (0..3).for_each(|at| cluster.wait_until_serving(at));
        let mut ways = Vec::new();
        for (at, port) in ports.iter().enumerate() {
            ways.push(Way::open(*port, &cluster.endpoint(at)).await);
        }
        let collector = watch(ways.iter().map(Way::endpoint).collect());
        let picture = wait_for(&collector, "all well", |picture| is_healthy(picture)).await;
        let leader = picture.leader_member().expect("a leader").name.clone();
        let is_led = |at: &usize| format!("n{}", at + 1) != leader;
        let cut: Vec<usize> = (0..3).filter(is_led).collect();
        cut.iter().for_each(|at| ways[*at].set(Passage::Silent));
        let picture = wait_for(&collector, "two members out of reach", |picture| {
            let out = picture.members.iter().filter(|member| {
                matches!(member.state, MemberState::Unreachable { is_heard: true, .. })
            });
            out.count() == 2
        })
        .await;
        let found = report(&picture);
        assert_eq!(picture.quorum.known().map(|quorum| quorum.up), Some(3), "{picture:#?}");
        assert!(!destroys(&found), "{found:#?}");
        ways.iter().for_each(|way| way.set(Passage::Silent));
        let picture = wait_for(&collector, "nobody in sight", |picture| {
            report(picture).state == ClusterState::OutOfSight
        })
        .await;
        assert!(!destroys(&report(&picture)), "{:#?}", report(&picture));
        let settled = wait_for(&collector, "a while", |p| p.round > picture.round + 30).await;
        assert!(!destroys(&report(&settled)), "{:#?}", report(&settled));
        ways.iter().for_each(|way| way.set(Passage::Open));
        wait_for(&collector, "all well again", |picture| is_healthy(picture)).await;
    }
}

/// One endpoint that is a tunnel, and it goes: the members are asked at their own addresses.
#[tokio::test]
async fn a_tunnel_that_goes() {
    let cluster = Cluster::start(3);
    let tunnel = Way::open(free_port(), &cluster.endpoint(0)).await;
    let collector = watch(vec![tunnel.endpoint()]);
    wait_for(&collector, "all well", |picture| is_healthy(picture)).await;
    drop(tunnel);
    let picture = wait_for(&collector, "the member's own address", |picture| {
        let member = named(picture, "n1");
        member.endpoint.as_deref() == Some(&*format!("http://{}", cluster.endpoint(0)))
            && is_healthy(picture)
    })
    .await;
    assert!(report(&picture).findings.iter().all(|finding| finding.rule != "member-up"));
}

/// A member that tells clients two addresses, of which the first leads nowhere.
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
    let collector = watch(vec![cluster.endpoint(0)]);
    let picture = wait_for(&collector, "all well", |picture| is_healthy(picture)).await;
    assert_eq!(named(&picture, "n2").addresses.len(), 2, "{:?}", named(&picture, "n2").addresses);
}

/// A voter that never came up is a finding, and is not asked for ever.
#[tokio::test]
async fn a_voter_that_never_came() {
    for server in servers() {
        let setup = Setup { server, n_members: 3, flags: vec![] };
        let mut cluster = Cluster::lay_out(&setup, |_, client| client.to_owned());
        (0..2).for_each(|at| cluster.start_member(at));
        (0..2).for_each(|at| cluster.wait_until_serving(at));
        let collector = watch(vec![cluster.endpoint(0), cluster.endpoint(1)]);
        let picture = wait_for(&collector, "the missing voter", |picture| {
            picture.members.iter().any(|member| member.state == MemberState::NeverStarted)
        })
        .await;
        let found = report(&picture);
        assert!(found.findings.iter().any(|finding| finding.rule == "member-started"), "{found:?}");
        assert_eq!(found.state, ClusterState::Degraded);
    }
}

/// Authentication on, and a learner: it is asked with a voter's token.
#[tokio::test]
async fn a_learner_with_authentication() {
    for server in servers() {
        let setup = Setup { server: server.clone(), n_members: 1, flags: vec![] };
        let mut cluster = Cluster::start_as(setup);
        let client = Client::connect(Config::new(cluster.endpoints())).await.expect("endpoints");
        let peer = format!("http://127.0.0.1:{}", free_port());
        let added = client.cluster().member_add_learner(vec![peer.clone()]).await.expect("added");
        let id = added.member.expect("the new member").id;
        let first = added.members.iter().find(|member| member.id != id).expect("the first member");
        let initial = format!("n1={},n2={peer}", first.peer_ur_ls[0]);
        cluster.join(&server, "n2", &peer, &initial);
        client.auth().user_add("root", Some("secret")).await.expect("a user");
        client.auth().role_add("root").await.expect("a role");
        client.auth().user_grant_role("root", "root").await.expect("a grant");
        client.auth().enable().await.expect("authentication on");
        let credentials = Credentials::Password { user: "root".into(), password: "secret".into() };
        let config = Config { credentials: Some(credentials), ..Config::new(cluster.endpoints()) };
        let collector = watch_with(config);
        let picture = wait_for(&collector, "both members", |picture| {
            picture.members.len() == 2 && is_healthy(picture)
        })
        .await;
        assert!(named(&picture, "n2").is_learner);
        assert!(named(&picture, "n2").db_size.known().is_some());
    }
}

/// Slips with endpoints and certificates are each called by their name.
#[tokio::test]
async fn slips_are_named() {
    for server in servers() {
        let folder = tempfile::tempdir().expect("a folder");
        let pki = Pki::new(&folder.path().join("pki")).expect("an authority");
        let plan = Plan { program: &server, members: 1, folder: folder.path(), extra: &[] };
        let secure = testbed::Cluster::start_tls(&plan, &pki).expect("a cluster with TLS");
        let plain = Cluster::start_as(Setup { server, n_members: 1, flags: vec![] });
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
        let client = Client::connect(Config::new(plain.endpoints())).await.expect("endpoints");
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
            let picture = wait_for(&collector, expected.word(), |picture| {
                picture.strangers.iter().any(|stranger| {
                    matches!(&stranger.state, StrangerState::Refused { refusal, .. } if *refusal == expected)
                })
            })
            .await;
            assert_eq!(report(&picture).findings[0].advice, expected.advice());
        }
        let collector = watch_with(with(&url, Some(tls(Some(&good), true))));
        let picture = wait_for(&collector, "the right flags", |picture| is_healthy(picture)).await;
        let ends = &picture.members[0].certificate_ends;
        assert!(matches!(ends, Value::Known(_)), "{ends:?}");
    }
}

/// A wrong password and a missing login are two things.
#[tokio::test]
async fn passwords() {
    let cluster = Cluster::start(1);
    let client = Client::connect(Config::new(cluster.endpoints())).await.expect("endpoints");
    client.auth().user_add("root", Some("secret")).await.expect("a user");
    client.auth().role_add("root").await.expect("a role");
    client.auth().user_grant_role("root", "root").await.expect("a grant");
    client.auth().enable().await.expect("authentication on");
    let credentials = Credentials::Password { user: "root".into(), password: "wrong".into() };
    let config = Config { credentials: Some(credentials), ..Config::new(cluster.endpoints()) };
    let collector = watch_with(config);
    let picture = wait_for(&collector, "the refusal", |picture| {
        let titles = report(picture).findings;
        titles.iter().any(|finding| finding.title.contains("wrong user or password"))
    })
    .await;
    assert!(!destroys(&report(&picture)));
}

/// Certificates are renewed while we watch, by another authority: the new files are read.
#[tokio::test]
async fn renewed_certificates() {
    let folder = tempfile::tempdir().expect("a folder");
    let server = reference(Version::V3_7_4, "etcd");
    let pki = Pki::new(&folder.path().join("pki")).expect("an authority");
    let plan = Plan { program: &server, members: 1, folder: folder.path(), extra: &[] };
    let mut cluster = testbed::Cluster::start_tls(&plan, &pki).expect("a cluster with TLS");
    let good = pki.client("root").expect("a certificate");
    let (ca, cert, key) = (Some(pki.ca()), Some(good.cert.clone()), Some(good.key.clone()));
    let tls = Tls { ca, cert, key, ..Tls::default() };
    let collector = watch_with(Config { tls: Some(tls), ..Config::new(cluster.client_urls()) });
    wait_for(&collector, "all well", |picture| is_healthy(picture)).await;
    cluster.members[0].process.stop(Duration::from_secs(10)).expect("it stops");
    // The same files with new content, as a renewal leaves them.
    let pki = Pki::new(&folder.path().join("pki")).expect("another authority");
    pki.server_flags().expect("a server certificate");
    pki.client("root").expect("a certificate");
    cluster.members[0].process.start().expect("it starts");
    cluster.wait_ready().expect("it serves");
    wait_for(&collector, "all well with the new files", |picture| is_healthy(picture)).await;
}
