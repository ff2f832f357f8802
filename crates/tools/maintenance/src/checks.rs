//! What a plan has to pass before anything is stopped.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_advice::text::{bytes, printable};
use quorate_advice::{Call, Flag, Hint};
use quorate_host::examination::upgrade::Target;
use quorate_host::installation::{Control, QUOTA_DEFAULT, Server};

use crate::cluster::{Cluster, Member, unhealthy};
use crate::gate::Round;
use crate::own_commands::check_upgrade;
use crate::plan::{Method, Plan, Step, Work};
use crate::release::{Binary, Release, minor_of};
use crate::request::{QUOTA, Request};
use crate::{Error, Result};

/// One failed request is no reason to refuse.
const PATIENCE: Duration = Duration::from_secs(3);

pub(crate) fn require_login(cluster: &Cluster) -> Result<()> {
    let is_denied = |member: &&Member| member.health().is_denied;
    let Some(member) = cluster.members.iter().find(is_denied) else { return Ok(()) };
    let problem = member.health().problem.as_deref().unwrap_or_default();
    Err(Error::configuration(
        format!("{} denies access: {problem}", member.name),
        format!("Add {} root, or name another user with the role root.", Flag::User),
    ))
}

pub(crate) fn require_no_active_run(cluster: &Cluster) -> Result<()> {
    let mut records = cluster.members.iter().filter_map(Member::record);
    let Some(record) = records.find(|record| record.is_active) else { return Ok(()) };
    let other_way = if record.is_undo { "." } else { ". With --undo, that command goes back." };
    let resume = Call::new(&record.resume).as_root();
    Err(Error::refused(
        format!("an earlier `{}` has not finished", record.run.request.name()),
        Hint::from("Resume it with ").code(resume).then(other_way),
    ))
}

pub(crate) fn require_known_members(cluster: &Cluster, request: &Request) -> Result<()> {
    let Request::Restart(names) = request else { return Ok(()) };
    let is_unknown = |name: &&String| !cluster.members.iter().any(|member| member.is_called(name));
    let Some(name) = names.iter().find(is_unknown) else { return Ok(()) };
    let known = Vec::from_iter(cluster.members.iter().map(|member| member.name.as_str()));
    Err(Error::configuration(
        format!("the cluster has no member {}", printable(name.as_bytes())),
        format!("Its members are {}.", known.join(", ")),
    ))
}

/// A setting that the release has dropped may still be written on some hosts.
pub(crate) fn require_known_settings(steps: &[Step]) -> Result<()> {
    let is_unknown = |name: &&String| steps.iter().all(|it| it.preview.unknown.contains(name));
    let mut names = steps.iter().flat_map(|step| &step.preview.unknown);
    let Some(name) = names.find(is_unknown) else { return Ok(()) };
    Err(Error::configuration(
        format!("neither the members nor their release have a setting {name}"),
        Hint::from("To list the settings, run ").code(Call::new(["set"]).as_root()).then("."),
    ))
}

/// Also completes the plan's notes, and its point of no return.
pub(crate) async fn check(cluster: &Cluster, plan: &mut Plan) -> Result<()> {
    if !plan.has_work() {
        return Ok(());
    }
    require_separate_supervisors(cluster)?;
    check_health(cluster, plan).await?;
    let mut notes = Vec::from_iter(plan.steps.iter().filter_map(|step| step.preview.note.clone()));
    let mut target = None;
    for step in plan.working_steps() {
        let member = cluster.member_of(step);
        check_quota(step, member)?;
        let Some((from, to)) = release_change(step, member) else { continue };
        check_path(cluster, step, from, to)?;
        check_flags(plan, step, member, to)?;
        if from.server == Server::Etcd
            && (to.server == Server::Quorate || to.minor() > from.minor())
        {
            target = Some(to.clone());
        }
    }
    if let Some(release) = target {
        // The run has passed this check, and its members are not expected to be alike now.
        if plan.is_fresh {
            require_others(cluster, &[]).await?;
            notes.extend(check_with_doctor(cluster, &release).await?);
        }
        let is_new = |member: &Member| {
            member.found.release.as_ref().is_some_and(|it| it.minor() == release.minor())
        };
        let covers_all =
            plan.steps.iter().all(|it| it.work != Work::None || is_new(cluster.member_of(it)));
        if plan.method == Method::Rolling && covers_all {
            plan.point_of_no_return = plan.working_steps().last().map(|step| step.name.clone());
        }
    }
    plan.notes = notes;
    Ok(())
}

fn require_separate_supervisors(cluster: &Cluster) -> Result<()> {
    for (at, member) in cluster.members.iter().enumerate() {
        let Control::Systemd { unit } = &member.installation().control else { continue };
        let is_twin = |other: &&Member| {
            other.destination == member.destination
                && other.installation().control.unit() == Some(unit)
        };
        if let Some(other) = cluster.members[..at].iter().find(is_twin) {
            return Err(Error::refused(
                format!(
                    "the unit {unit} runs both {} and {}, so they would stop together",
                    other.name, member.name
                ),
                "Give each member a separate unit, or restart that unit when an outage is acceptable.",
            ));
        }
    }
    Ok(())
}

/// The run checks again before each member. An interrupted one has to be able to go on in any state.
async fn check_health(cluster: &Cluster, plan: &Plan) -> Result<()> {
    if plan.is_resumed || (!plan.is_fresh && plan.method == Method::Together) {
        return Ok(());
    }
    let is_silent_learner = |member: &&Member| {
        !cluster.is_voter(member.id())
            && member.installation().pid.is_some()
            && !member.health().serves()
    };
    if let Some(learner) = cluster.members.iter().find(is_silent_learner) {
        let problem = learner.health().problem.as_deref().unwrap_or_default();
        return Err(unhealthy(format!(
            "the learner {} cannot be checked: {problem}",
            learner.name
        )));
    }
    // A member that is down goes first.
    let first = plan.working_steps().next().filter(|_| plan.method == Method::Rolling);
    let leaving = Vec::from_iter(first.map(|step| step.record.member_id));
    require_others(cluster, &leaving).await
}

/// Fails unless every voter but those `leaving` serves.
async fn require_others(cluster: &Cluster, leaving: &[u64]) -> Result<()> {
    if Round::as_found(cluster).obstacle(leaving).is_some() {
        cluster.gate(leaving, PATIENCE).await?;
    }
    Ok(())
}

fn check_quota(step: &Step, member: &Member) -> Result<()> {
    let change = step.record.task.changes.iter().find(|change| change.name == QUOTA);
    let Some((change, status)) = change.zip(member.health().status.as_ref()) else { return Ok(()) };
    let quota = change.value.as_ref().and_then(|value| value.parse::<i64>().ok());
    let quota = quota.filter(|quota| *quota != 0).unwrap_or(QUOTA_DEFAULT);
    if step.work != Work::Change || quota < 0 || quota.unsigned_abs() > status.db_size {
        return Ok(());
    }
    Err(Error::refused(
        format!(
            "a quota of {} would stop all writes: the database of {} has {}",
            bytes(quota.unsigned_abs()),
            member.name,
            bytes(status.db_size)
        ),
        "Choose a larger quota, with its unit, such as 8GiB.",
    ))
}

/// The release that the member runs, and the other one that it will run. That may have been installed by hand.
fn release_change<'a>(step: &'a Step, member: &'a Member) -> Option<(&'a Release, &'a Release)> {
    let (from, to) = match (&step.record.task.swap, step.work) {
        (Some(swap), Work::Revert) => (&swap.to, &swap.from),
        (Some(swap), _) => (&swap.from, &swap.to),
        (None, _) => (member.found.release.as_ref()?, step.preview.binary_release.as_ref()?),
    };
    (from != to).then_some((from, to))
}

/// The oldest minor release of etcd that can still start in the cluster. `None` if no member says.
fn oldest_possible_minor(round: &Round<'_>) -> Option<u32> {
    let statuses = || round.each().map(|(_, health)| health.status.as_ref());
    let decided = statuses().filter_map(|status| minor_of(status?.cluster_version.as_ref()?)).max();
    // The leader raises the cluster's version within seconds after the last member has been upgraded.
    let running = statuses().map(|status| minor_of(&status?.version)).min().flatten();
    decided.max(running)
}

/// Fails if the cluster has passed the point of no return for `release`.
pub(crate) fn require_no_downgrade(round: &Round<'_>, release: &Release) -> Result<()> {
    let oldest = oldest_possible_minor(round).unwrap_or_default();
    if release.server != Server::Etcd || release.minor() >= oldest {
        return Ok(());
    }
    Err(Error::refused(
        format!("{release} cannot start in this cluster, which has been upgraded to 3.{oldest}"),
        "To go back, follow etcd's downgrade guide, which keeps the data.",
    ))
}

fn check_path(cluster: &Cluster, step: &Step, from: &Release, to: &Release) -> Result<()> {
    let name = &step.name;
    if from.server != to.server && step.record.task.swap.is_none() {
        return Err(Error::refused(
            format!(
                "{name} runs {from} and would start as {to}, but the two cannot form one cluster"
            ),
            "Use `upgrade`, which switches all members together.",
        ));
    }
    if from.server != to.server {
        return check_move(cluster, to);
    }
    let round = Round::as_found(cluster);
    require_no_downgrade(&round, to)?;
    let oldest = oldest_possible_minor(&round).unwrap_or_default();
    if to.server == Server::Etcd && oldest > 0 && to.minor() > oldest + 1 {
        return Err(Error::refused(
            format!("a direct upgrade from etcd 3.{oldest} to {to} is not supported"),
            format!("Upgrade every member to 3.{} first.", oldest + 1),
        ));
    }
    Ok(())
}

fn check_move(cluster: &Cluster, to: &Release) -> Result<()> {
    if to.minor() < 4 {
        return Err(Error::refused(
            format!("the data cannot be converted for {to}"),
            "Use etcd 3.4 or later.",
        ));
    }
    if let Some(learner) = cluster.members.iter().find(|member| !cluster.is_voter(member.id())) {
        let what = format!("{} is a learner, and a move takes only voters", learner.name);
        return Err(Error::refused(what, "Promote or remove it first."));
    }
    Ok(())
}

/// Asks the new binary, on this host, about the member's command line.
fn check_flags(plan: &Plan, step: &Step, member: &Member, to: &Release) -> Result<()> {
    let (Some(source), true) = (&plan.source, plan.is_fresh) else { return Ok(()) };
    let theirs = &member.survey.architecture;
    if theirs != std::env::consts::ARCH {
        return Err(Error::refused(
            format!("the host of {} is {theirs}, and cannot run this binary", step.name),
            "Replace the binary on each host yourself. Then use `restart`.",
        ));
    }
    // For an upgrade, `doctor` knows what replaces a flag.
    let is_upgrade = member.found.release.as_ref().is_some_and(|from| {
        from.server == Server::Etcd && (to.server == Server::Quorate || to.minor() > from.minor())
    });
    if is_upgrade {
        return Ok(());
    }
    require_accepted(Binary::Given(source), &step.preview.flags, &step.name, to)
}

pub(crate) fn require_accepted(
    binary: Binary<'_>,
    flags: &[String],
    name: &str,
    release: &Release,
) -> Result<()> {
    binary.parse(flags).map(drop).map_err(|reason| {
        Error::refused(
            format!("{release} would not start with the settings of {name}: {reason}"),
            "Change that setting with `set`, or remove it with `set --remove NAME`. Then run this command again.",
        )
    })
}

/// Returns what the operator should know, although it is no obstacle.
async fn check_with_doctor(cluster: &Cluster, release: &Release) -> Result<BTreeSet<String>> {
    let name = match release.server {
        Server::Quorate => "quorate".to_owned(),
        _ => format!("3.{}", release.minor()),
    };
    match Target::parse(&name) {
        Ok(_) => check_upgrade(cluster, &name, release).await,
        // There are no rules for the releases before 3.5.
        Err(_) if release.minor() < 5 => Ok(BTreeSet::new()),
        Err(_) => Err(Error::refused(
            format!("this release of Quorate cannot check an upgrade to {release}"),
            "Install a newer Quorate, or follow etcd's upgrade guide.",
        )),
    }
}
