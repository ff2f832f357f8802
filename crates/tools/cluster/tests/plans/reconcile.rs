//! `Membership`, driven as recovery drives it: each call is repeated until it is done.

use std::time::Instant;

use quorate_client::Credentials;
use quorate_cluster::membership::{Attempt, Membership, MembershipError};
use testbed::free_url;
use testbed::wait::Polling;

use super::*;

pub async fn finish<T>(call: impl AsyncFn() -> Result<Attempt<T>, MembershipError>) -> T {
    let attempt = async || match call().await.expect("the call does not fail") {
        Attempt::Done(value) => Ok(value),
        Attempt::NotYet(reason) => Err(reason),
    };
    testbed::wait::until("the change", Polling::secs(60).every_ms(300), attempt).await
}

async fn log_in(endpoint: String, password: &str) -> Client {
    let credentials = Credentials::Password { user: "root".into(), password: password.into() };
    let config = Config { credentials: Some(credentials), ..Config::new([endpoint]) };
    Client::connect(config).await.expect("an endpoint")
}

async fn enable_auth(cluster: &Cluster) {
    let auth = client(cluster).await.auth();
    auth.user_add("root", Some("secret")).await.expect("a user");
    auth.role_add("root").await.expect("a role");
    auth.user_grant_role("root", "root").await.expect("a grant");
    auth.enable().await.expect("authentication");
}

/// Adds and starts the learner `name`, and returns its ID and index.
async fn start_learner(
    cluster: &mut Cluster,
    membership: &Membership,
    server: &Path,
    name: &str,
) -> (MemberId, usize) {
    let urls = [free_url()];
    let id = finish(async || membership.ensure_learner(&urls).await).await;
    assert_eq!(finish(async || membership.ensure_learner(&urls).await).await, id);
    let early = membership.promote(id).await.expect("an attempt");
    assert!(matches!(&early, Attempt::NotYet(why) if why.contains("not started")), "{early:?}");
    let members = membership.observe().await.members;
    let initial = members.iter().map(|member| {
        let name = if member.id == id { name } else { &member.name };
        format!("{name}={}", member.peer_urls[0])
    });
    (id, cluster.join(server, name, &urls[0], &Vec::from_iter(initial).join(",")))
}

/// The third member is added through a follower, while etcd still calls the cluster unhealthy.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn one_member_grows_to_three_with_password_authentication() {
    for server in all() {
        let mut cluster = start(&server, 1, &["--bcrypt-cost=4"]);
        enable_auth(&cluster).await;
        let wrong = Membership::new(log_in(cluster.endpoint(0), "wrong").await);
        let denied = wrong.promote(MemberId(1)).await;
        assert!(matches!(denied, Err(MembershipError::AccessDenied { .. })), "{denied:?}");
        for (known, name) in [(0, "n2"), (1, "n3")] {
            let client = log_in(cluster.endpoint(known), "secret").await;
            // This token predates the learner.
            client.kv().get("any").await.expect("a read");
            let membership = Membership::new(client);
            let (id, _) = start_learner(&mut cluster, &membership, &server, name).await;
            let began = Instant::now();
            finish(async || membership.promote(id).await).await;
            println!("{}: {name} promoted in {:?}", server.display(), began.elapsed());
            assert!(!membership.observe().await.member(id).expect("a member").is_learner);
            let repeated = tokio::spawn(async move { membership.promote(id).await });
            assert_eq!(repeated.await.expect("a task").expect("a voter"), Attempt::Done(()));
        }
    }
}

/// etcd itself would promote it, and the cluster would then need it for a quorum.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_dead_learner_is_not_promoted_and_its_url_can_be_reused() {
    for server in both() {
        let mut cluster = start(&server, 1, &[]);
        let client = client(&cluster).await;
        for _ in 0..50 {
            put(&client, "key", Vec::new()).await.expect("a write");
        }
        let membership = Membership::new(client);
        let (id, at) = start_learner(&mut cluster, &membership, &server, "n2").await;
        let urls = membership.observe().await.member(id).expect("the learner").peer_urls.clone();
        cluster.kill(at);
        assert!(matches!(membership.promote(id).await, Ok(Attempt::NotYet(_))));
        // The later rounds add a member within the second in which its predecessor was added.
        let mut id = id;
        for _ in 0..4 {
            finish(async || membership.remove_failed(id).await).await;
            assert!(matches!(membership.promote(id).await, Err(MembershipError::Removed { .. })));
            id = finish(async || membership.ensure_learner(&urls).await).await;
        }
    }
}

/// A paused member refuses no connection, like a host that is off. So only its peers can tell.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_silent_member_is_removed_by_peers_that_restarted_since() {
    for server in all() {
        let mut cluster = start(&server, 3, &[]);
        let client = client(&cluster).await;
        let id = settled(&client).await.members[2].id;
        let membership = Membership::new(client);
        let refused = membership.remove_failed(id).await;
        assert!(matches!(refused, Err(MembershipError::Running { .. })), "{refused:?}");
        cluster.pause(2);
        for at in [0, 1] {
            cluster.kill(at);
        }
        for at in [0, 1] {
            cluster.start_member(at);
        }
        finish(async || membership.remove_failed(id).await).await;
        assert_eq!(membership.observe().await.members.len(), 2);
        assert_eq!(membership.remove_failed(id).await.expect("no member"), Attempt::Done(()));
    }
}

/// The third member advertises a closed port, as if a firewall rejected the caller.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_member_that_only_its_peers_reach_is_removed_only_once_it_stops() {
    for server in both() {
        let closed = free_url();
        let setup = Setup { server, n_members: 3, flags: Vec::new() };
        let mut cluster =
            Cluster::lay_out(&setup, |at, url| if at == 2 { closed.clone() } else { url.into() });
        (0..3).for_each(|at| cluster.start_member(at));
        let id = settled(&client(&cluster).await).await.members[2].id;
        let client = Client::connect(Config::new([cluster.endpoint(0)])).await;
        let membership = Membership::new(client.expect("an endpoint"));
        let refused = membership.remove_failed(id).await;
        assert!(matches!(refused, Err(MembershipError::Running { .. })), "{refused:?}");
        cluster.stop(2);
        finish(async || membership.remove_failed(id).await).await;
    }
}

/// A reinstalled host starts a one-member cluster at the address of the member that it had.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_whose_address_leads_to_another_cluster_is_removed() {
    let server = reference(Version::V3_7_4, "etcd");
    let other = start(&server, 1, &[]);
    let taken = format!("http://{}", other.endpoint(0));
    let setup = Setup { server, n_members: 3, flags: Vec::new() };
    let mut cluster =
        Cluster::lay_out(&setup, |at, url| if at == 2 { taken.clone() } else { url.into() });
    (0..3).for_each(|at| cluster.start_member(at));
    let id = settled(&client(&cluster).await).await.members[2].id;
    cluster.kill(2);
    let client = Client::connect(Config::new([cluster.endpoint(0)])).await;
    let membership = Membership::new(client.expect("an endpoint"));
    finish(async || membership.remove_failed(id).await).await;
    assert_eq!(membership.observe().await.members.len(), 2);
}
