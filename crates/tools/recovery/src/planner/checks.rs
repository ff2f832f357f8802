//! The checks of a new in-place plan that need more than one host, the store or the operator.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use quorate_advice::Hint;
use quorate_advice::text::short_id;
use quorate_backup::catalogue::Catalogue;
use quorate_backup::system::space::existing_ancestor;
use quorate_control::ssh::Destination;
use quorate_control::{Hosts, check_start};

use super::context::Planner;
use crate::access::Access;
use crate::afterwards::rejoin_at;
use crate::error::{RecoveryError, Result};
use crate::examined::{SurveyedHost, WithData};
use crate::facts::{ClusterSurvey, Host};
use crate::host::{check_data_space, check_scratch_space};
use crate::in_place::{InPlace, Unexamined};
use crate::options::Options;
use crate::preflight::{check_certificates, check_storage, separate_cluster};
use crate::prober::resolves;
use crate::question::{Planning, Question, ask};
use crate::request::Rollback;
use crate::text::list;
use crate::workspace::Workspace;

/// Fails unless the recovery can stop every member of the cluster that it replaces.
pub fn reject_uncontrolled(survey: &ClusterSurvey, named: &[Destination]) -> Planning<()> {
    let is_out_of_reach = |host: &&Host| {
        !host.is_examined() && host.serving().is_some_and(|serving| serving.n_members > 1)
    };
    let hosts = Vec::from_iter(survey.hosts.iter().filter(is_out_of_reach));
    if hosts.is_empty() {
        return Ok(());
    }
    let names = list(&Vec::from_iter(hosts.iter().map(|host| host.address.label())));
    let all = named
        .iter()
        .cloned()
        .chain(hosts.into_iter().filter_map(|host| host.address.login_host().parse().ok()));
    let error = RecoveryError::refused(
        format!("a cluster without the lost data serves on {names}, and must be stopped too"),
        "Add their hosts to --ssh, or stop their members.",
    );
    Err(ask(Question::Hosts(all.map(|host| host.to_string()).collect()), error))
}

/// Fails if a one-member cluster with data serves on a host that the recovery does not control. The source need not list that
/// host, because an earlier recovery may have added it.
pub fn reject_separate(survey: &ClusterSurvey, source_revision: i64) -> Result<()> {
    for host in survey.hosts.iter().filter(|host| !host.is_examined()) {
        if let Some(cluster) = host.serving().filter(|cluster| !survey.may_be_empty(cluster)) {
            let revision = cluster.revision.unwrap_or_default();
            return Err(separate_cluster(host.address.label(), revision, source_revision));
        }
    }
    Ok(())
}

/// Fails if a recovery has replaced the cluster that is rolled back, and the successor serves on a host that the rollback
/// does not control. The result would take its place in the store, while its clients keep writing to it.
pub fn reject_serving_successor(survey: &ClusterSurvey, rollback: &Rollback) -> Result<()> {
    let old = &rollback.cluster_id;
    let others = survey.hosts.iter().filter(|host| !host.is_examined());
    let mut clusters = others.filter_map(Host::serving);
    let Some(successor) = clusters.find(|new| survey.is_replaced(old, &new.cluster_id)) else {
        return Ok(());
    };
    Err(RecoveryError::refused(
        format!(
            "cannot roll back cluster {}: a recovery has replaced it with cluster {}, which serves at {}",
            short_id(&old),
            short_id(&successor.cluster_id),
            successor.url
        ),
        Hint::from("Roll back on one of that cluster's hosts. To move this host into it, run ")
            .code(rejoin_at(&successor.url))
            .then("."),
    ))
}

/// Fails if the examination of a host shows that its member would not start.
pub async fn check_starts(connections: &Hosts, surveyed: &[SurveyedHost]) -> Result<()> {
    for host in surveyed {
        // k3s and RKE2 write their member's settings and certificates when they start.
        if let Some(member) = host.survey.member.as_ref().filter(|it| !it.setup.is_embedded()) {
            check_start(&connections.get(host.ssh.as_ref()), &member.setup).await?;
        }
    }
    Ok(())
}

/// Fails if the only survivor is a single-member cluster that the store does not know. A package
/// starts its member when it is installed, so a replacement host often has the data of a cluster
/// that nobody meant to create.
pub fn reject_accidental_cluster(catalogue: &Catalogue, survivors: &[WithData<'_>]) -> Result<()> {
    let [WithData { member, facts, .. }] = survivors else { return Ok(()) };
    let id = &facts.cluster_id;
    // A recovery records its cluster in the store before that cluster has a backup.
    let is_known = !catalogue.timelines_of(id).is_empty()
        || catalogue.timelines().any(|name| catalogue.notes(name).successors.contains(id));
    if facts.members.len() > 1 || id.is_empty() || is_known || catalogue.backups.is_empty() {
        return Ok(());
    }
    Err(RecoveryError::refused(
        format!(
            "cannot tell which cluster to recover: {} has the data of a single-member cluster, but the \
             store's backups are of another one",
            member.setup.name()
        ),
        "If this is a replacement host, restore the backup: add --from-backup latest. To \
         recover this host's data instead, add --no-store.",
    ))
}

/// Without a running survivor, nothing shows the state of members whose names do not resolve.
/// Only a person can then decide, so `--yes` is not enough.
pub fn reject_guess(planner: &Planner<'_>, in_place: &InPlace) -> Result<()> {
    let (options, unresolved) = (planner.options, in_place.unresolved());
    let names: Vec<_> = unresolved.iter().map(|old| old.label()).collect();
    let is_guess = in_place.evidence.leaderless.is_empty() && in_place.is_majority(unresolved);
    if !is_guess || !options.yes {
        return Ok(());
    }
    Err(RecoveryError::refused(
        format!(
            "cannot tell whether the cluster is lost: the names of {} do not resolve on this host",
            list(&names)
        ),
        "Start this host's member, so that it can be asked. If you have verified that the others are \
         off, add --others-are-off.",
    ))
}

/// A member that is merely stopped may have acknowledged writes that no other source has. On a terminal, the wizard
/// has offered to look. A source that the operator has named is wanted whatever the other hosts have.
pub fn reject_unexamined(options: &Options, in_place: &InPlace) -> Result<()> {
    let is_chosen = options.hosts.skips_hosts || options.names_backup();
    if !options.yes || is_chosen {
        return Ok(());
    }
    let Some(Unexamined { names, hosts }) = in_place.unexamined() else { return Ok(()) };
    let start = if in_place.may_only_need_start() {
        "Starting etcd there may be enough, without a recovery. "
    } else {
        ""
    };
    Err(RecoveryError::refused(
        format!("{names} may have newer data, on hosts that are up"),
        format!(
            "{start}To compare the data, add --ssh {hosts}. If that data is lost, add --without-other-hosts."
        ),
    ))
}

/// Fails if the restored member would reject writes, because only the operator can raise its quota.
pub fn check_quota(workspace: &Workspace, in_place: &InPlace) -> Result<()> {
    let (first, size) = (in_place.first(), in_place.inventory.size_bytes());
    let quota = first.installation.effective_quota();
    // As in `steps/serving.rs`, an alarm is cleared only if the database can grow by a tenth.
    let needed = if in_place.inventory.has_nospace_alarm() { size + size / 10 } else { size };
    let mut by_hand = workspace.edits(in_place, 0)?.by_hand.into_iter();
    match by_hand.find(|change| change.name == "quota-backend-bytes" && needed >= quota) {
        None => match workspace.request.quota_bytes.filter(|wanted| needed >= *wanted) {
            None => Ok(()),
            Some(wanted) => Err(RecoveryError::refused(
                format!(
                    "{} would reject writes: its data has {size} bytes, its quota would be {wanted}",
                    first.name()
                ),
                format!("Pass a larger --quota-backend-bytes, such as {}, or omit it.", 2 * size),
            )),
        },
        Some(change) => Err(RecoveryError::refused(
            format!(
                "{} would reject writes: its data has {size} bytes, its quota is {quota}",
                first.name()
            ),
            format!("Restart it with {change} and the same data, then run this command again."),
        )),
    }
}

/// Fails unless this host can reach the member once it is started.
async fn check_route(host: &SurveyedHost) -> Result<()> {
    let Some(member) = &host.survey.member else { return Ok(()) };
    let (setup, is_here) = (&member.setup, host.ssh.is_none());
    // A stopped container gets its address when it starts.
    let is_pending = is_here && !member.is_running && setup.installation.container.is_some();
    let url = setup.ports(is_here).await.endpoint;
    if is_pending || ((is_here || !setup.is_unexposed) && resolves(&url).await) {
        return Ok(());
    }
    Err(RecoveryError::refused(
        format!("cannot reach {} from this host: its only client URL is {url}", setup.name()),
        "Let it listen on an address that this host reaches, or add its name to /etc/hosts.",
    ))
}

/// Checks that the hosts are of one kind, and have lasting storage, a route, valid certificates and
/// enough disk space.
pub async fn check_hosts(
    planner: &Planner<'_>,
    access: &Access,
    surveyed: &[SurveyedHost],
    in_place: &InPlace,
) -> Result<()> {
    let members: Vec<_> = surveyed.iter().filter_map(|host| host.survey.member.as_ref()).collect();
    let is_embedded = in_place.first().is_embedded();
    if members.iter().any(|member| member.setup.is_embedded() != is_embedded) {
        let hint = "Name only hosts of the same cluster in --ssh.";
        return Err(RecoveryError::refused("only some of the hosts run k3s or RKE2", hint));
    }
    // k3s and RKE2 renew their certificates when they start, and the agent does not connect to them.
    if !is_embedded {
        members.iter().try_for_each(|member| check_storage(&member.setup))?;
        for host in surveyed {
            check_route(host).await?;
        }
        check_certificates(&members, access)?;
    }
    // A survivor has been exported already. Its snapshot, or the download, stays in the work directory.
    let (size, work_dir) = (in_place.inventory.size_bytes(), &planner.work_dir);
    let download = if in_place.source_member.is_none() { size } else { 0 };
    check_scratch_space(work_dir, download)?;
    let is_same_disk = device(work_dir) == device(&in_place.first().real_data_dir);
    check_data_space(members[0], size, if is_same_disk { size } else { 0 })?;
    members[1..].iter().try_for_each(|member| check_data_space(member, size, 0))
}

fn device(path: &Path) -> Option<u64> {
    existing_ancestor(path).metadata().ok().map(|metadata| metadata.dev())
}
