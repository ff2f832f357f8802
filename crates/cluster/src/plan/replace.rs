//! Plans that add or replace a member. The new member always joins as a learner, so it does not count toward quorum
//! until it has caught up.

use super::checks::{new_peer_urls, no_voter_down, one_change_at_a_time, quorum, serving, without};
use super::command::{Etcdctl, quote};
use super::members::{add_step, majorities, remove_checks, remove_step};
use super::{Action, Check, Confirmation, Plan, Step, Verdict};
use crate::model::{ClusterSnapshot, MemberId, MemberSnapshot, Quorum};

/// Adds a learner, waits until it has started and caught up, then promotes it.
pub(super) fn join(cluster: &ClusterSnapshot, name: &str, peer_urls: &[String]) -> Plan {
    let before = quorum(cluster);
    let after = Quorum { voters: before.voters + 1, up: before.up + 1 };
    let checks = vec![
        serving(cluster),
        no_voter_down(cluster),
        new_peer_urls(cluster, peer_urls),
        one_change_at_a_time(cluster),
        is_named(name, peer_urls),
    ];
    Plan {
        title: format!("add {name} at {}", peer_urls.join(",")),
        checks,
        steps: join_steps(cluster, None, name, peer_urls),
        effects: vec![majorities(before, after)],
        undo: "Remove the new member by its ID. It does not vote until it is promoted.".into(),
        confirmation: Confirmation::Simple,
        cluster: cluster.cluster_id.last().copied(),
        looked_at: cluster.at,
    }
}

/// Removes a member and adds a new one in its place.
pub(super) fn replace(
    cluster: &ClusterSnapshot,
    id: MemberId,
    name: Option<&str>,
    peer_urls: &[String],
) -> Plan {
    let member = cluster.member(id);
    let old_name = member.map(|member| member.name.as_str()).filter(|name| !name.is_empty());
    let name = name.or(old_name).unwrap_or_default();
    let peer_urls = match peer_urls {
        [] => member.map_or(&[][..], |member| &member.peer_urls),
        given => given,
    };
    let mut checks = remove_checks(cluster, id);
    checks.push(is_named(name, peer_urls));
    let lives = member.is_some_and(|member| member.state.is_alive());
    let found = match lives {
        false => "",
        true => {
            "the old member is still running: it is safer to add the new one first (member-add), then remove the old one"
        }
    };
    checks.push(Check::new("replacement stops no running member", found, !lives, Verdict::Warns));
    let others = cluster.members.iter().filter(|other| other.id != id);
    let taken = others.clone().find(|m| m.peer_urls.iter().any(|url| peer_urls.contains(url)));
    let found = taken
        .map(|member| format!("{} already uses one of the peer URLs", member.label()))
        .unwrap_or_default();
    checks.push(Check::new("peer URLs are not in use", found, taken.is_none(), Verdict::Blocks));
    let missing = others.filter(|m| !m.is_learner && !m.state.is_alive());
    let missing: Vec<String> = missing.map(MemberSnapshot::label).collect();
    let found = match missing.is_empty() {
        true => String::new(),
        false => format!("other voters are also down: {}", missing.join(", ")),
    };
    checks.push(Check::new(
        "all other voters are alive",
        found,
        missing.is_empty(),
        Verdict::Blocks,
    ));
    let (before, between) = (quorum(cluster), without(cluster, member));
    let label = member.map_or_else(|| id.to_string(), MemberSnapshot::label);
    let mut steps = vec![remove_step(cluster, id)];
    steps.extend(join_steps(cluster, Some(id), name, peer_urls));
    Plan {
        title: format!("replace {label} with {name}"),
        checks,
        steps,
        effects: vec![
            majorities(before, between),
            "The new member counts toward quorum once it has caught up and is promoted.".into(),
            format!("{label} cannot rejoin, and its data directory becomes unusable."),
        ],
        undo: "A removed member cannot be restored. The new member can be removed again.".into(),
        confirmation: Confirmation::Typed,
        cluster: cluster.cluster_id.last().copied(),
        looked_at: cluster.at,
    }
}

fn is_named(name: &str, peer_urls: &[String]) -> Check {
    let holds = !name.is_empty() && !peer_urls.is_empty();
    let found = if holds { "" } else { "the new member needs a name and a peer URL" };
    Check::new("new member has a name and a peer URL", found, holds, Verdict::Blocks)
}

/// The steps to add, start, catch up and promote a member. `gone` is the member that it replaces.
fn join_steps(
    cluster: &ClusterSnapshot,
    gone: Option<MemberId>,
    name: &str,
    peer_urls: &[String],
) -> Vec<Step> {
    let etcdctl = Etcdctl::of(cluster);
    let urls = peer_urls.to_vec();
    let first = peer_urls.first().map_or("", String::as_str);
    let id = etcdctl.id_of_added(first);
    // A removed member exits automatically, but may need a moment to release its port.
    let old = gone.and_then(|gone| cluster.member(gone)).filter(|old| old.state.is_alive());
    let first_stop =
        old.map_or_else(String::new, |old| format!("make sure {} has stopped, then ", old.label()));
    vec![
        add_step(cluster, name, urls.clone(), true),
        Step {
            what: format!("manual step: {first_stop}start {name} with an empty data directory"),
            command: start_line(cluster, gone, name, peer_urls),
            action: Action::WaitForStart { peer_urls: urls.clone() },
        },
        Step {
            what: format!("wait until {name} has caught up"),
            command: etcdctl.line(&["endpoint", "status", "--cluster", "-w", "table"]),
            action: Action::WaitForLog { peer_urls: urls.clone() },
        },
        Step {
            what: format!("promote {name}"),
            command: format!("{} {id}", etcdctl.line(&["member", "promote"])),
            action: Action::PromoteAdded { peer_urls: urls },
        },
    ]
}

/// The command that starts the new member. It uses the same binary as the others, because etcd and Quorate members
/// cannot form one cluster. Both accept the same flags.
fn start_line(
    cluster: &ClusterSnapshot,
    gone: Option<MemberId>,
    name: &str,
    peer_urls: &[String],
) -> String {
    let stay = cluster.members.iter().filter(|member| Some(member.id) != gone);
    let mut initial: Vec<String> =
        stay.flat_map(|m| m.peer_urls.iter().map(move |url| format!("{}={url}", m.name))).collect();
    initial.extend(peer_urls.iter().map(|url| format!("{name}={url}")));
    let urls = peer_urls.join(",");
    let clients = client_urls(cluster, gone, peer_urls).join(",");
    let words = [
        format!("--name={name}"),
        format!("--data-dir={name}.etcd"),
        format!("--initial-cluster={}", initial.join(",")),
        "--initial-cluster-state=existing".to_owned(),
        format!("--initial-advertise-peer-urls={urls}"),
        format!("--listen-peer-urls={urls}"),
        format!("--advertise-client-urls={clients}"),
        format!("--listen-client-urls={clients}"),
    ];
    let mut words: Vec<String> = words.iter().map(|word| quote(word)).collect();
    // The file names are only known from the other members' configuration.
    for (urls, flags) in [(&clients, CLIENT_TLS), (&urls, PEER_TLS)] {
        if urls.starts_with("https://") {
            words.extend(flags.map(|flag| format!("--{flag}=FILE")));
        }
    }
    let program = cluster.members.iter().find_map(|member| member.program.last());
    format!("{} {}", program.map_or("etcd", String::as_str), words.join(" "))
}

const CLIENT_TLS: [&str; 3] = ["cert-file", "key-file", "trusted-ca-file"];
const PEER_TLS: [&str; 3] = ["peer-cert-file", "peer-key-file", "peer-trusted-ca-file"];

/// The new member's client URLs: the old member's if it reuses its peer URLs, otherwise its peer host with the same
/// port offset as the other members. The offset avoids port clashes between members on one host.
fn client_urls(
    cluster: &ClusterSnapshot,
    gone: Option<MemberId>,
    peer_urls: &[String],
) -> Vec<String> {
    let old = gone.and_then(|gone| cluster.member(gone));
    if let Some(old) = old.filter(|old| old.peer_urls == peer_urls && !old.client_urls.is_empty()) {
        return old.client_urls.clone();
    }
    let known = cluster.members.iter().find_map(|member| {
        let (client, peer) = (member.client_urls.first()?, member.peer_urls.first()?);
        Some((client.split_once("://")?.0, port(client)? - port(peer)?))
    });
    let (scheme, distance) = known.unwrap_or(("http", -1));
    let client_url = |url: &String| {
        let (host, _) = url.split_once("://")?.1.rsplit_once(':')?;
        Some(format!("{scheme}://{host}:{}", port(url)? + distance))
    };
    peer_urls.iter().filter_map(client_url).collect()
}

/// The port of a URL without a path.
fn port(url: &str) -> Option<i32> {
    url.trim_end_matches('/').rsplit_once(':')?.1.parse::<u16>().ok().map(i32::from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::samples;

    /// When members share a host, the new member gets its own client port.
    #[test]
    fn new_member_avoids_used_ports() {
        let mut cluster = samples::healthy();
        for (at, member) in (1..).zip(&mut cluster.members) {
            member.client_urls = vec![format!("https://127.0.0.1:{at}2379/")];
            member.peer_urls = vec![format!("https://127.0.0.1:{at}2380")];
        }
        let urls = client_urls(&cluster, None, &["https://127.0.0.1:42380".to_owned()]);
        assert_eq!(urls, ["https://127.0.0.1:42379"]);
    }
}
