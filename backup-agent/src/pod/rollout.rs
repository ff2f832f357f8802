//! Checks that the cluster survives a rolling update.
//!
//! Kubernetes replaces the pods from the last to the first, and waits for each one to become ready.
//! It ignores the pods that it has yet to reach, so one of those that is down can cost the quorum.

use std::time::Duration;

use quorate_advice::progress::report_step;
use quorate_backup::system::waiting::Waiting;
use quorate_cluster::findings::minor_and_patch;
use quorate_observe::{ClusterSnapshot, Collector, MemberSnapshot};
use quorate_recovery::chart::{Kubernetes, Release};
use quorate_recovery::error::{RecoveryError, Result};

use super::Proposal;
use super::installed::Installed;

/// Long enough for a pod that is merely restarting.
const TIMEOUT: Duration = Duration::from_secs(30);
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, PartialEq, Eq)]
enum Obstacle {
    /// The pod with this ordinal would still be down when another one restarts.
    Down(u32),
    /// The previous rollout may stop a pod just as this one stops another.
    Rolling,
    AccessDenied,
    /// All pods are ready, but the members do not confirm that they can lose one.
    NoTolerance,
}

pub async fn check(
    api: &Kubernetes,
    release: &Release,
    proposal: &Proposal,
    installed: &Installed,
) -> Result<()> {
    // One collector serves all rounds, because etcd's heartbeats take seconds to prove its connections.
    let collector = (release.client(0..installed.ready.len() as u32).await).map(|client| {
        Collector::start_once(client.config().clone(), &[], &release.place(), PROBE_TIMEOUT)
    });
    if let Some(tag) = &proposal.etcd_tag {
        match &collector {
            Ok(collector) => check_version(&*collector.settle().await, tag)?,
            Err(_) => check_version(&ClusterSnapshot::empty(), tag)?,
        }
    }
    // There is no quorum to lose, and this change may be the repair.
    if !installed.is_serving() {
        return Ok(());
    }
    let collector = collector?;
    let mut waiting = Waiting::new("a safe rollout", TIMEOUT, report_step);
    loop {
        let cluster = collector.settle().await;
        // The pods come last, because the members take seconds to observe.
        let installed = Installed::read(api, release).await?.unwrap_or_default();
        let ordinal_of = |member: &MemberSnapshot| release.ordinal_of(&member.peer_urls);
        let Some(obstacle) = find_obstacle(&installed, proposal.replicas, &cluster, ordinal_of)
        else {
            return Ok(());
        };
        let (cause, advice) = obstacle.explain(release);
        if waiting.pause(&cause).await.is_err() {
            return Err(RecoveryError::refused(
                format!("cannot restart the members without risking the quorum: {cause}"),
                format!("No pod was changed. {advice}"),
            ));
        }
    }
}

/// `replicas` is the size after the change.
fn find_obstacle(
    installed: &Installed,
    replicas: u32,
    cluster: &ClusterSnapshot,
    ordinal_of: impl Fn(&MemberSnapshot) -> Option<u32>,
) -> Option<Obstacle> {
    let ready = &installed.ready[..installed.ready.len().min(replicas as usize)];
    // A cluster of one or two cannot restart without an outage, and must still be upgraded.
    let is_small = ready.len() < 3 || ready.iter().filter(|is_ready| **is_ready).count() < 2;
    // A member responds until its pod is gone, so the cluster's tolerance may still count it.
    let is_leaving = |member: &&MemberSnapshot| {
        let is_ready = ordinal_of(member).and_then(|ordinal| ready.get(ordinal as usize));
        let is_counted = member.state.is_alive() && !cluster.is_left_behind(member);
        is_ready == Some(&false) && is_counted && !member.is_learner
    };
    let n_leaving = cluster.members.iter().filter(is_leaving).count();
    match ready.iter().position(|is_ready| !is_ready) {
        _ if is_small || installed.is_paused => None,
        // The broken pods are replaced first, as after a rollout that stalled on a wrong setting.
        Some(first) if !ready[first..].contains(&true) => None,
        None if installed.is_rolling => Some(Obstacle::Rolling),
        _ if cluster.denies_access() => Some(Obstacle::AccessDenied),
        _ if cluster.fault_tolerance().is_some_and(|can_lose| can_lose > n_leaving) => None,
        Some(first) => Some(Obstacle::Down(first as u32)),
        // The scale-down removes the members that lower the tolerance, and checks the others.
        None if ready.len() < installed.ready.len() => None,
        None => Some(Obstacle::NoTolerance),
    }
}

impl Obstacle {
    /// Returns the cause and the advice.
    fn explain(&self, release: &Release) -> (String, String) {
        let doctor = release.kubectl_quorate("doctor");
        let repair = format!(
            "Run `{doctor}`. If this change is the repair, set the StatefulSet's updateStrategy to \
             OnDelete, upgrade again, delete the broken pod, and restore RollingUpdate once it is ready."
        );
        match self {
            Self::Down(ordinal) => (format!("{} is not ready", release.pod_name(*ordinal)), repair),
            Self::Rolling => (
                "the previous rollout has not finished".to_owned(),
                "Try again when it has.".to_owned(),
            ),
            Self::AccessDenied => (
                "they reject the new certificate or password".to_owned(),
                "Check the tls and auth values. The CA and root's password must stay the same."
                    .to_owned(),
            ),
            Self::NoTolerance => ("they do not confirm that one can fail".to_owned(), repair),
        }
    }
}

/// etcd starts only on data of the same minor release or the previous one. The storage version
/// follows the oldest member, and `downgrade enable` lowers it.
fn check_version(cluster: &ClusterSnapshot, tag: &str) -> Result<()> {
    let stored = cluster.members.iter().filter_map(|member| {
        let version = member.storage_version.known().or(member.version.known())?;
        Some(minor_and_patch(version)?.0)
    });
    let Some((stored, wanted)) = stored.min().zip(minor_of_tag(tag)) else {
        report_step(&format!("cannot tell whether the members' data suits etcd.image.tag {tag}"));
        return Ok(());
    };
    let advice = match wanted {
        _ if wanted < stored => "A downgrade needs `etcdctl downgrade enable` first.".to_owned(),
        _ if wanted > stored + 1 => format!("Upgrade to 3.{} first.", stored + 1),
        _ => return Ok(()),
    };
    let problem = format!("etcd.image.tag {tag} cannot start on the data of etcd 3.{stored}");
    Err(RecoveryError::refused(problem, advice))
}

/// 6 for `v3.6.4`, `3.6` or `3.6.4-0@sha256:…`.
fn minor_of_tag(tag: &str) -> Option<u32> {
    let rest = tag.trim_start_matches('v').strip_prefix("3.")?;
    rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use quorate_observe::{Value, samples};

    use super::Obstacle::{Down, NoTolerance, Rolling};
    use super::*;

    #[test]
    fn only_rollouts_that_risk_the_quorum_are_refused() {
        let (healthy, silent) = (&samples::healthy(), &ClusterSnapshot::empty());
        let pods = |states: &str| Installed {
            ready: states.chars().map(|state| state == '+').collect(),
            ..Installed::default()
        };
        let rolling = |states| Installed { is_rolling: true, ..pods(states) };
        let cases = [
            ("healthy", pods("+++"), 3, healthy, None),
            ("a member is down", pods("+-+"), 3, silent, Some(Down(1))),
            ("a member is shutting down", pods("-++"), 3, healthy, Some(Down(0))),
            ("ready pods that do not respond", pods("+++"), 3, silent, Some(NoTolerance)),
            ("between two restarts", rolling("+++"), 3, healthy, Some(Rolling)),
            ("a stalled rollout", rolling("++-"), 3, silent, None),
            ("a stalled scale-up", pods("+++--"), 5, silent, None),
            ("a recovered member", pods("--+"), 3, silent, None),
            ("two members", pods("++"), 2, silent, None),
            ("scaling a lost member away", pods("+++-+"), 3, silent, None),
            ("paused", Installed { is_paused: true, ..pods("+-+") }, 3, silent, None),
        ];
        for (case, installed, replicas, cluster, expected) in cases {
            let ordinal_of = |member: &MemberSnapshot| {
                cluster.members.iter().position(|other| other == member).map(|index| index as u32)
            };
            assert_eq!(
                find_obstacle(&installed, replicas, cluster, ordinal_of),
                expected,
                "{case}"
            );
        }
    }

    #[test]
    fn etcd_moves_up_by_one_minor_release() {
        let mut cluster = samples::healthy();
        let accepted = |cluster: &ClusterSnapshot| {
            let tags = ["v3.5.21", "3.6", "v3.7.4@sha256:0a", "3.8.0-0", "v3.10.1", "latest"];
            Vec::from_iter(tags.into_iter().filter(|tag| check_version(cluster, tag).is_ok()))
        };
        assert_eq!(accepted(&cluster), ["v3.7.4@sha256:0a", "3.8.0-0", "latest"]);
        cluster.members[0].storage_version = Value::Known("3.6.0".into());
        assert_eq!(accepted(&cluster), ["3.6", "v3.7.4@sha256:0a", "latest"]);
    }
}
