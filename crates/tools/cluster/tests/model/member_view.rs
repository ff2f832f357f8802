//! Asks a single member whether it has a quorum.

use std::time::Duration;

use quorate_client::Config;
use quorate_observe::{MemberPorts, MemberView, Standing};
use testbed::{Cluster, Version, reference};

/// The kubelet restarts a survivor whose liveness probe fails. etcd 3.5 then serves no client until it has a leader.
#[tokio::test(flavor = "multi_thread")]
async fn a_survivor_that_restarts_while_it_is_asked_has_no_quorum() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::launch(&reference(Version::V3_5_1, "etcd"), dir.path(), 3, &[]);
    cluster.kill(&[1, 2]);
    let survivor = &mut cluster.members[0];
    let config = Config::new(vec![survivor.client_url.clone()]);
    let peer_urls = vec![survivor.peer_url.clone()];
    let ports = MemberPorts { peer_urls, ..MemberPorts::of(&survivor.client_url) };

    let view = tokio::spawn(async move { MemberView::confirm(&config, &ports).await });
    // Long enough for a first response, and shorter than the election timeout.
    tokio::time::sleep(Duration::from_millis(900)).await;
    survivor.kill();
    survivor.start();

    let view = view.await.expect("a view");
    assert!(matches!(view.standing, Standing::Leaderless { .. }), "{view:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_confirmation_outlasts_a_stall() {
    let dir = tempfile::tempdir().expect("a directory");
    let cluster = Cluster::launch(&reference(Version::V3_5_1, "etcd"), dir.path(), 1, &[]);
    let member = &cluster.members[0];
    let config = Config::new(vec![member.client_url.clone()]);
    let ports = MemberPorts::of(&member.client_url);

    member.pause();
    let glance = async {
        let view = MemberView::glance(&config, &ports).await;
        member.resume();
        view
    };
    let (first, confirmed) = tokio::join!(glance, MemberView::confirm(&config, &ports));

    assert!(matches!(first.standing, Standing::Unknown(_)), "{first:?}");
    assert_eq!(confirmed.standing, Standing::InQuorum);
}
