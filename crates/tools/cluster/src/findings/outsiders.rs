//! Findings about a server that runs in a member's place, but that its peers reject. It looks hung or partitioned, and a
//! restart does not help.

use super::{Finding, Rule, Severity, two_clusters};
use quorate_observe::{ClusterId, ClusterSnapshot, Issuer, PeerIdentity};

/// Reports the server at these peer URLs if it has another cluster ID or another CA than the other members.
pub(super) fn outsider(
    cluster: &ClusterSnapshot,
    rule: Rule,
    name: &str,
    peer_urls: &[String],
) -> Option<Finding> {
    let identity = cluster.audit.ports.identity(peer_urls)?;
    let finding = |title| Finding::new(rule, Severity::Warning, title);
    if let Some((own, usual)) = other_cluster_id(cluster, identity) {
        if two_clusters::is_successor(cluster, own) {
            return Some(
                finding(format!("{name} serves the recovered cluster, and not the one shown"))
                    .advice("Keep it running, and keep its data: the other members must join it."),
            );
        }
        return Some(
            finding(format!("{name} belongs to another cluster, so its peers reject it"))
                .evidence(format!("its peer port reports cluster ID {own}; the other members have {usual}"))
                .advice(
                    "If `recover` has run on its host, it has the current data: keep it, and run `recover` there again. \
                     Otherwise it was started with another cluster's data, --initial-cluster or --initial-cluster-token, so a \
                     restart does not help. Stop it, and move its data directory aside. Then give it its own data back, or \
                     let it join empty with --initial-cluster-state=existing.",
                ),
        );
    }
    let own = identity.issuer.as_ref()?;
    let usual = more_common(cluster, own, |identity| identity.issuer.as_ref())
        .filter(|usual| !(own.is_trusted && usual.is_trusted))?;
    Some(
        finding(format!("{name} cannot join: its peer certificate is from another CA"))
            .evidence(describe(own, usual))
            .advice(
                "A restart does not help. Reissue its certificates with the other members' CA, put that CA into its \
                 --peer-trusted-ca-file, and then restart it. It rejoins with its data.",
            ),
    )
}

/// The server's cluster ID and the usual one, if they differ. A cluster that has a leader is not outvoted.
fn other_cluster_id(
    cluster: &ClusterSnapshot,
    identity: &PeerIdentity,
) -> Option<(ClusterId, ClusterId)> {
    let own = identity.cluster_id.as_ref()?;
    let usual = match cluster.leader.known() {
        Some(Some(_)) => cluster.cluster_id.known().filter(|shown| *shown != own),
        _ => more_common(cluster, own, |identity| identity.cluster_id.as_ref()),
    };
    Some((*own, *usual?))
}

/// A value that more members have than `own`.
fn more_common<'a, T: PartialEq>(
    cluster: &'a ClusterSnapshot,
    own: &T,
    value: fn(&PeerIdentity) -> Option<&T>,
) -> Option<&'a T> {
    let ports = &cluster.audit.ports;
    let urls: Vec<_> = match cluster.members.is_empty() {
        true => ports.members.iter().map(|member| &member.peer_urls).collect(),
        false => cluster.members.iter().map(|member| &member.peer_urls).collect(),
    };
    let all = Vec::from_iter(urls.into_iter().filter_map(|urls| value(ports.identity(urls)?)));
    let count = |wanted: &T| all.iter().filter(|found| **found == wanted).count();
    all.iter().copied().find(|other| count(other) > count(own))
}

fn describe(own: &Issuer, usual: &Issuer) -> String {
    match own.name == usual.name {
        true => format!(
            "its issuer is named {}, as the other members' is, but has another key",
            own.name
        ),
        false => format!("its issuer is {}; the other members' is {}", own.name, usual.name),
    }
}
