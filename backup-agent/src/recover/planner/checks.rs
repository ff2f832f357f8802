//! The checks of a new in-place plan that need more than one host, the store or the operator.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use super::context::Planner;
use super::hosts::{SurveyedHost, WithData};
use crate::catalogue::Catalogue;
use crate::error::{AgentError, Result};
use crate::recover::host::{Data, check_data_space, check_scratch_space};
use crate::recover::member::MemberSetup;
use crate::recover::preflight::{check_certificates, not_lost, probe};
use crate::recover::{Access, InPlace};
use crate::system::durable::existing_ancestor;
use crate::system::progress::print_line;

/// This check runs first, because the hints of the others would mislead on a healthy cluster.
pub async fn reject_healthy_cluster(access: &Access, survivors: &[WithData<'_>]) -> Result<()> {
    for WithData { member, facts, .. } in survivors.iter().filter(|own| own.member.is_running) {
        if probe(access, member.setup.client_url().map_or("", String::as_str)).await.has_quorum {
            let error = not_lost(member.setup.name());
            let hint = "It is a single-member cluster. If it was started without its data, restore a \
                         backup with --in-place --from-backup latest. To restore over newer data, stop \
                         the member first. To add a host, run `quorate-backup-agent rejoin` on that host.";
            let is_alone = facts.members.len() == 1;
            return Err(if is_alone {
                AgentError::refused(error.to_string(), hint)
            } else {
                error
            });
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
    Err(AgentError::refused(
        format!(
            "cannot tell which cluster to recover: {} has the data of a single-member cluster, but the \
             store's backups are of another one",
            member.setup.name()
        ),
        "If this is a replacement host, restore the backup: add --in-place --from-backup latest. To \
         recover this host's data instead, add --no-store.",
    ))
}

/// Checks the credentials against the users in the survivor's data, and asks until they are valid.
pub fn check_credentials(
    planner: &Planner<'_>,
    local: &MemberSetup,
    source: Option<&Data>,
) -> Result<Access> {
    loop {
        let access = planner.operator.access_to(local)?;
        let Some(Data::Readable(_, users)) = source else { return Ok(access) };
        match users.check(&access) {
            Err(error) if planner.operator.is_present() => print_line(&error.to_string()),
            checked => return checked.map(|()| access),
        }
        planner.operator.ask_for_credentials()?;
    }
}

/// Checks that the hosts are of one kind, and have valid certificates and enough disk space.
pub fn check_hosts(
    planner: &Planner<'_>,
    access: &Access,
    surveyed: &[SurveyedHost],
    in_place: &InPlace,
) -> Result<()> {
    let members: Vec<_> = surveyed.iter().filter_map(|host| host.survey.member.as_ref()).collect();
    let is_embedded = in_place.first().is_embedded();
    if members.iter().any(|member| member.setup.is_embedded() != is_embedded) {
        let hint = "Name only hosts of the same cluster in --ssh.";
        return Err(AgentError::refused("only some of the hosts run k3s or RKE2", hint));
    }
    // k3s and RKE2 renew their certificates when they start, and the agent does not connect to them.
    if !is_embedded {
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
