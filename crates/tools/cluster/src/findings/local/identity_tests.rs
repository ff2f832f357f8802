//! The advice for members whose settings, data, sockets and peers disagree.

use quorate_host::examination::{Entry, Fault, Identity, Socket, State};
use quorate_observe::{
    ClusterId, ClusterSnapshot, MemberId, PeerAnswer, PeerIdentity, Sighting, samples,
};

use super::tests::{about_n1, open_peer, with_n1};
use crate::findings::{Finding, Rule, Thresholds, evaluate};
use crate::plan::Operation;

const PLAIN: &str = "http://10.0.0.1:2380";
const SECURE: &str = "https://10.0.0.1:2380";

fn entry(id: u64, name: &str, url: &str) -> Entry {
    Entry { id: Some(id), name: name.into(), peer_urls: vec![url.into()], ..Entry::default() }
}

/// Registered without TLS, while its settings advertise `SECURE` and listen with TLS.
fn turning_tls_on(at_secure_url: Socket) -> Identity {
    let advice = [(PLAIN, "Listen without TLS."), (SECURE, "Listen with TLS.")];
    Identity {
        settings: entry(0, "n1", SECURE),
        has_peer_url_setting: true,
        listed: Some(entry(samples::IDS[0].0, "n1", PLAIN)),
        peer_listeners: vec![SECURE.into()],
        sockets: [(PLAIN.into(), Socket::OtherScheme), (SECURE.into(), at_secure_url)].into(),
        advice_to_listen: advice.map(|(url, text)| (url.to_owned(), text.to_owned())).into(),
        ..Identity::default()
    }
}

#[test]
fn beside_a_quorum_tls_is_never_turned_off() {
    let update =
        Operation::UpdatePeerUrls { member: samples::IDS[0], peer_urls: vec![SECURE.into()] };
    for sighting in [Sighting::Responds, Sighting::Silent] {
        for socket in [Socket::Own, Socket::Closed] {
            let mut cluster = samples::healthy();
            if sighting == Sighting::Silent {
                samples::mark_dead(&mut cluster.members[0], std::time::Duration::from_secs(12));
            }
            let found = about_n1(cluster, |local| {
                local.sighting = sighting;
                local.examined.identity = turning_tls_on(socket);
            });
            assert!(!found.advice.contains("without TLS"), "{found:#?}");
            let registers = found.remedies[0].act.as_ref() == Some(&update);
            assert_eq!(registers, socket == Socket::Own, "{found:#?}");
            assert_eq!(found.advice.contains("Listen with TLS"), !registers, "{found:#?}");
        }
    }
}

#[test]
fn an_old_peer_url_explains_the_links_to_its_member_and_no_others() {
    for (to, is_explained) in [(0, true), (1, false)] {
        let mut cluster = samples::healthy();
        for from in (0..3).filter(|from| *from != to) {
            samples::cut_direction(&mut cluster, [from, to], std::time::Duration::from_secs(60));
        }
        let cluster = with_n1(cluster, |local| {
            local.has_moved = true;
            local.examined.peer_urls = vec![SECURE.into()];
            local.examined.identity = turning_tls_on(Socket::Own);
        });
        let findings = evaluate(&cluster, &Thresholds::default()).findings;
        let broken = findings.iter().find(|it| it.title.contains("cannot connect")).unwrap();
        assert_eq!(broken.explained_by.is_some(), is_explained, "{findings:#?}");
    }
}

fn of_this_host(cluster: &ClusterSnapshot) -> Option<Finding> {
    let findings = evaluate(cluster, &Thresholds::default()).findings;
    findings.into_iter().find(|it| it.rule == Rule::LocalMember)
}

#[test]
fn only_another_members_name_shows_that_a_copy_has_published_it() {
    for (listed_name, is_overwritten) in [("n2", true), ("former", false), ("n1", false)] {
        let cluster = with_n1(samples::healthy(), |local| {
            local.examined.identity.settings = entry(0, "n1", PLAIN);
            local.examined.identity.listed = Some(entry(samples::IDS[0].0, listed_name, PLAIN));
        });
        let title = of_this_host(&cluster).map(|found| found.title);
        let expected =
            is_overwritten.then_some("n1: the cluster lists it with another member's name");
        assert_eq!(title.as_deref(), expected, "{listed_name}");
    }
}

/// A founder of cluster 1 at `own_url`, which waits for one with the same list.
fn founder(own_url: &str, peer_url: &str, peers_cluster: u64) -> Option<Finding> {
    let list = vec![("n1".to_owned(), own_url.to_owned()), ("n2".to_owned(), peer_url.to_owned())];
    let mut cluster = ClusterSnapshot::empty();
    let identity = PeerIdentity { cluster_id: Some(ClusterId(peers_cluster)), issuer: None };
    cluster.audit.ports.identities.insert(peer_url.to_owned(), identity);
    of_this_host(&with_n1(cluster, |local| {
        local.id = None;
        local.sighting = Sighting::Silent;
        local.stored_ids = Some((ClusterId(1), MemberId(1)));
        local.peers = vec![PeerAnswer {
            has_formed: Some(false),
            members: list.clone(),
            ..open_peer(peer_url)
        }];
        let found = &mut local.examined;
        found.peer_urls = vec![own_url.to_owned()];
        found.initial_cluster = list.clone();
        found.identity.unused_dirs = vec!["/data/member".into()];
    }))
}

#[test]
fn of_two_founders_with_different_tokens_only_one_changes() {
    let first = "http://a:2380";
    let second = "http://b:2380";
    let keeps = founder(first, second, 2).unwrap();
    assert!(keeps.title.ends_with("first started with different tokens"), "{keeps:#?}");
    assert!(keeps.advice.starts_with("Run `doctor` on the host of n2"), "{keeps:#?}");
    let changes = founder(second, first, 2).unwrap();
    for part in ["move /data/member aside", "--initial-cluster-token", "the value that n2 has"] {
        assert!(changes.advice.contains(part), "{changes:#?}");
    }
    assert_eq!(founder(second, first, 1), None);
}

#[test]
fn a_member_that_was_added_again_is_not_called_removed() {
    let cluster = samples::never_started();
    let cluster_id = *cluster.cluster_id.last().unwrap();
    for logged in [None, Some(Fault::of_removed_member())] {
        let found = about_n1(cluster.clone(), |local| {
            local.id = Some(samples::IDS[2]);
            local.sighting = Sighting::Silent;
            local.stored_ids = Some((cluster_id, MemberId(7)));
            local.examined.state = State::Failed;
            local.examined.cause = logged.clone();
            local.examined.identity.listed = Some(entry(samples::IDS[2].0, "", PLAIN));
        });
        assert!(found.title.contains("it was added again"), "{found:#?}");
        assert!(found.next_step().unwrap().commands.concat().contains("quorate rejoin"));
    }
}
