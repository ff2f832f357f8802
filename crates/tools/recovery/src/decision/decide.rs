//! The decision. It depends on what the hosts have, and not on which of them the operator is logged in to.

use quorate_advice::{self as advice, Choice, Others, choose};
use quorate_observe::member_address::ListedBy;

use super::survivors::{Sorted, is_raised, sort};
use crate::facts::{Backup, ClusterSurvey, Data, Host, Log, Presence, Serving};

/// What the operator has decided so far. The default is a person who has not been asked yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Answers {
    /// No further host is examined.
    pub skips_hosts: bool,
    /// Neither a start nor a rejoin is wanted.
    pub skips_repair: bool,
    /// A cluster that serves may be stopped in favour of better data.
    pub replaces_cluster: bool,
    pub has_named_source: bool,
    /// Nobody reads a question.
    pub is_script: bool,
}

/// Hosts are indexes into the survey.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// These hosts are up, and what they have could change the decision.
    Examine(Vec<usize>),
    /// The cluster has a quorum, and nothing better is known.
    Serves(Serving),
    /// Starting these members loses nothing, and gives the cluster a quorum if it lacks one.
    Start(Vec<usize>),
    /// `cluster` is current, and these hosts have no usable data of it.
    Rejoin { cluster: Serving, hosts: Vec<usize> },
    /// `cluster` has a quorum, but lacks data that exists elsewhere.
    Stale { cluster: Serving, better: Better },
    /// A new cluster is made from the best of the survivors and the backups.
    Recover(Sorted),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Better {
    Host(usize),
    Backup,
}

/// A cluster with a quorum, and the hosts on which it serves.
struct Live<'a> {
    serving: &'a Serving,
    hosts: Vec<usize>,
    may_be_empty: bool,
}

pub fn decide(survey: &ClusterSurvey, answers: Answers) -> Decision {
    let Some(live) = current_cluster(survey, answers) else {
        return without_quorum(survey, answers);
    };
    let named = (answers.has_named_source && live.may_be_empty).then_some(Better::Backup);
    let better = better_than(survey, &live).or(named);
    let is_trusted = better.is_none() && !live.may_be_empty;
    let outside = outside(survey, &live, is_trusted);
    if let Some(question) = examine(survey, answers, &outside) {
        return question;
    }
    let cluster = live.serving.clone();
    let Some(better) = better else {
        let question = examine(survey, answers, &witness(survey, &live));
        return question.unwrap_or_else(|| repair(survey, answers, cluster, &outside));
    };
    // Nothing of value is stopped in these cases, so a script may go on.
    let is_worthless = live.may_be_empty || (cluster.n_members == 1 && better != Better::Backup);
    if !(answers.replaces_cluster || (answers.is_script && is_worthless)) {
        return Decision::Stale { cluster, better };
    }
    let running = indexes(survey, |host| host.serving().is_some());
    examine(survey, answers, &running)
        .unwrap_or_else(|| Decision::Recover(sort(survey, &running, answers.has_named_source)))
}

fn indexes(survey: &ClusterSurvey, test: impl Fn(&Host) -> bool) -> Vec<usize> {
    (0..survey.hosts.len()).filter(|index| test(&survey.hosts[*index])).collect()
}

fn examine(survey: &ClusterSurvey, answers: Answers, hosts: &[usize]) -> Option<Decision> {
    let mut hosts = hosts.to_vec();
    hosts.retain(|index| survey.hosts[*index].is_examinable());
    (!answers.skips_hosts && !hosts.is_empty()).then_some(Decision::Examine(hosts))
}

/// Of several clusters with a quorum, the current one is the result of a recovery, or else has the highest revision.
fn current_cluster(survey: &ClusterSurvey, answers: Answers) -> Option<Live<'_>> {
    let all = || survey.hosts.iter().filter_map(Host::serving);
    let live = |serving| {
        let is_member = |host: &Host| host.serving().is_some_and(|it| it.is_same_cluster(serving));
        Live {
            serving,
            hosts: indexes(survey, is_member),
            may_be_empty: survey.may_be_empty(serving),
        }
    };
    let is_current = |live: &Live<'_>| {
        !all().any(|other| survey.is_replaced(&live.serving.cluster_id, &other.cluster_id))
    };
    let rank = |live: &Live<'_>| (is_current(live), live.serving.revision, live.hosts.len());
    let current = all().map(live).max_by_key(rank)?;
    // A member that was started without its data often founds a cluster by itself. The plan compares that with the source.
    let is_left_to_the_plan = match current.hosts[0] {
        _ if all().any(|serving| serving.n_members != 1) => false,
        _ if answers.has_named_source => true,
        0 => current.may_be_empty && answers.is_script,
        _ => current.may_be_empty || answers.is_script,
    };
    (!is_left_to_the_plan).then_some(current)
}

/// Removes the hosts of other clusters. An address that this host's data no longer lists may have been given to one, which
/// must be neither joined nor replaced.
pub fn drop_unrelated(survey: &mut ClusterSurvey) {
    let Some(own) = survey.hosts.first().cloned() else { return };
    // An empty member knows nothing better.
    let Some(log) = own.log().filter(|log| !log.is_empty) else { return };
    let replacements = survey.replacements.clone();
    survey.hosts.retain(|host| {
        let Some(other) = host.serving().filter(|_| host.address.listed_by > ListedBy::Recovery)
        else {
            return true;
        };
        let is_heir = replacements.iter().any(|known| known.new == other.cluster_id);
        let is_ahead = other.revision > Some(log.reach());
        let is_raised = other.revision.is_some_and(|revision| is_raised(revision, log.reach()));
        other.cluster_id == log.cluster_id
            || is_heir
            || (other.cluster_id.is_empty() && own.serving().is_none())
            || (log.n_members == 1 && is_ahead)
            || (is_raised && own.serving().is_none())
    });
}

/// A cluster never goes back in its revisions. So one that is behind committed data has begun a new history, or has
/// been replaced.
fn better_than(survey: &ClusterSurvey, live: &Live<'_>) -> Option<Better> {
    let Serving { cluster_id, revision, .. } = live.serving;
    let revision = (*revision)?;
    let is_empty = survey.is_empty(live.serving);
    let is_replaced = |id: &String| survey.is_replaced(id, cluster_id);
    let ahead = |host: &Host| match &host.data {
        _ if host.serving().is_some() => None,
        Data::Readable(log) if is_replaced(&log.cluster_id) || log.is_empty => None,
        Data::Readable(log) => (log.revision > revision || is_empty).then_some(log.reach()),
        Data::Damaged(_) if is_empty => Some(0),
        _ => None,
    };
    let hosts = survey.hosts.iter().enumerate();
    let hosts = hosts.filter_map(|(index, host)| Some((ahead(host)?, Better::Host(index))));
    let backup = survey.backup.iter().filter(|backup| !is_replaced(&backup.cluster_id));
    let backup = backup.filter(|backup| backup.revision > revision || backup.precedes_wipe);
    let backup = backup.map(|backup| (backup.revision, Better::Backup));
    backup.chain(hosts).max_by_key(|(revision, _)| *revision).map(|(_, better)| better)
}

/// A member whose data would show whether the cluster is empty, if another host has data that it would then lack.
fn witness(survey: &ClusterSurvey, live: &Live<'_>) -> Vec<usize> {
    let has_data = |host: &Host| match &host.data {
        Data::Readable(log) => !log.is_empty,
        data => matches!(data, Data::Damaged(_)),
    };
    let is_open = live.may_be_empty && !survey.is_empty(live.serving);
    let n_needed = usize::from(is_open && survey.hosts.iter().any(has_data));
    live.hosts[..n_needed].to_vec()
}

/// The hosts that are up and do not serve in the current cluster, as far as they concern it.
fn outside(survey: &ClusterSurvey, live: &Live<'_>, is_trusted: bool) -> Vec<usize> {
    let is_whole = live.hosts.len() >= live.serving.n_members;
    let is_member_here = live.hosts.contains(&0);
    let matters = |host: &Host| match host.address.listed_by {
        _ if !is_trusted => true,
        ListedBy::Operator => true,
        // What is left of a replaced cluster must not run, and may join.
        ListedBy::Data | ListedBy::Recovery if host.is_running() => true,
        ListedBy::Data => !is_whole || !is_member_here,
        ListedBy::Recovery => false,
        ListedBy::Backup | ListedBy::Settings => !is_whole && !is_member_here,
    };
    let mut hosts = indexes(survey, |host| host.is_up() && matters(host));
    hosts.retain(|index| !live.hosts.contains(index));
    hosts
}

/// Brings the `outside` hosts into a cluster that is current. Starts come first, because no member can join while another
/// is down.
fn repair(
    survey: &ClusterSurvey,
    answers: Answers,
    cluster: Serving,
    outside: &[usize],
) -> Decision {
    let mut stopped = Vec::new();
    let mut unusable = Vec::new();
    for index in outside.iter().copied().filter(|index| survey.hosts[*index].is_examined()) {
        let host = &survey.hosts[index];
        let is_usable = |log: &Log| {
            let is_member = cluster.cluster_id.is_empty() || log.cluster_id == cluster.cluster_id;
            let has_lost_keys = log.is_empty && cluster.revision != Some(1);
            is_member && !has_lost_keys && log.problem.is_none() && host.serving().is_none()
        };
        let data = if host.log().is_some_and(is_usable) {
            advice::Data::Intact
        } else {
            advice::Data::Unusable
        };
        match choose(data, Others::HaveQuorum) {
            Choice::Start if host.presence == Presence::Stopped => stopped.push(index),
            Choice::Rejoin => unusable.push(index),
            _ => {}
        }
    }
    if answers.skips_repair || (stopped.is_empty() && unusable.is_empty()) {
        Decision::Serves(cluster)
    } else if stopped.is_empty() {
        Decision::Rejoin { cluster, hosts: unusable }
    } else {
        Decision::Start(stopped)
    }
}

fn without_quorum(survey: &ClusterSurvey, answers: Answers) -> Decision {
    if let Some(question) = examine(survey, answers, &indexes(survey, |_| true)) {
        return question;
    }
    let sorted = sort(survey, &[], answers.has_named_source);
    match startable(survey, &sorted) {
        Some(hosts) if !answers.skips_repair => Decision::Start(hosts),
        _ => Decision::Recover(sorted),
    }
}

/// The stopped members, if starting them brings back a quorum with all the data that is known.
fn startable(survey: &ClusterSurvey, sorted: &Sorted) -> Option<Vec<usize>> {
    let logs =
        sorted.survivors.iter().filter_map(|index| Some((*index, survey.hosts[*index].log()?)));
    let (intact, damaged): (Vec<_>, Vec<_>) = logs.partition(|(_, log)| log.problem.is_none());
    let (_, newest) = intact.iter().max_by_key(|(_, log)| log.end)?;
    let is_ahead = |backup: &Backup| backup.revision > newest.reach();
    let loses_writes =
        survey.backup.iter().any(is_ahead) || damaged.iter().any(|(_, log)| log.end > newest.end);
    // A member that has lost its data would vote for one that lacks acknowledged writes.
    let running = indexes(survey, Host::is_running);
    let is_unfit =
        |index: &usize| survey.hosts[*index].is_examined() && !sorted.survivors.contains(index);
    if loses_writes || sorted.conflict.is_some() || running.iter().any(is_unfit) {
        return None;
    }
    let mut stopped = intact.clone();
    stopped.retain(|(index, _)| !running.contains(index));
    let is_voter = |index: &&usize| survey.hosts[**index].log().is_none_or(|log| log.is_voter);
    let n_voters = stopped.iter().map(|(index, _)| index).chain(&running).filter(is_voter).count();
    let others = match (n_voters.checked_sub(1)?, newest.n_voters) {
        (0, ..=1) => Others::None,
        (0, _) => Others::Silent,
        (n_others, n_all) => Others::running(n_others, n_all),
    };
    let is_enough = choose(advice::Data::Intact, others) == Choice::Start;
    (is_enough && !stopped.is_empty())
        .then(|| stopped.into_iter().map(|(index, _)| index).collect())
}
