//! Lists what the operator still has to do after a recovery. The first line of an entry is the
//! instruction, and any further lines are commands or settings to copy.

use std::path::Path;

use quorate_advice::{Call, Flag, Hint, Place, Step};
use quorate_backup::format::manifest::MemberFacts;
use quorate_control::MemberSetup;
use quorate_control::edit::{Reconfiguration, has_service};
use quorate_control::state::OLD_INFIX;
use quorate_host::installation::{Control, LocalClient};
use quorate_net::{MemberUrl, is_local};

use crate::error::Result;
use crate::host::kept_path;
use crate::in_place::{InPlace, SetAside, prepared_snapshot};
use crate::k3s::reset_procedure;
use crate::member::MemberTarget;
use crate::request::{Mode, Succession};
use crate::text::list;
use crate::unprotected::{Unprotected, setup_everywhere};
use crate::workspace::Workspace;

const RESTART_KUBERNETES: &str = "Restart the kubelet on every worker, and the control plane on every host \
    that was not reached. Remove the nodes that are gone with `kubectl delete node`.";
const REJOIN_LOST_HOSTS: &str =
    "If the lost hosts return, boot one at a time and run `rejoin` on each.";
/// `rejoin` does not work on a member that is started by hand.
const KEEP_LOST_STOPPED: &str = "If the lost hosts return, do not start their members with the old data. Add them as new members.";

const END_REHEARSAL: &str = "Check the data, and then undo the rehearsal.";

const SAVE_FLAGS: &str = "Save each member's new flags, above all --data-dir, in whatever starts it. \
    Use --initial-cluster-state=existing, so that it cannot found a new cluster without its data.";

pub fn next_steps(workspace: &Workspace) -> Result<Vec<String>> {
    Ok(match workspace.request.mode() {
        // The usual steps would move the live cluster's hosts and clients into it.
        Mode::Manual | Mode::InPlace(_)
            if workspace.request.succession == Succession::Rehearsal =>
        {
            vec![END_REHEARSAL.to_owned()]
        }
        Mode::Manual => after_manual(workspace),
        Mode::Pods(_) => Vec::new(),
        Mode::InPlace(plan) => after_in_place(workspace, plan)?,
        Mode::Embedded(plan) => {
            reset_procedure(&plan.first().installation, &prepared_snapshot(plan), &plan.id)
        }
    })
}

fn after_in_place(workspace: &Workspace, plan: &InPlace) -> Result<Vec<String>> {
    let (first, lost) = (plan.first(), plan.unreached());
    let is_lost = |url: &&String| lost.iter().any(|old| old.client_urls.contains(url));
    let place = &workspace.place;
    let services = rejoin_services(first, &lost, place);
    let mut lines = Vec::from_iter(services.clone());
    for (host, member) in plan.members() {
        lines.extend(enable_at_boot(member, |command| host.command(command)));
    }
    for host in &plan.hosts {
        for LocalClient { name, unit, endpoints, file } in &host.clients {
            let stale: Vec<_> = endpoints.iter().filter(is_lost).map(String::as_str).collect();
            let task = match stale[..] {
                [] => format!("Restart {name}"),
                _ => format!("Remove {} from {}, and restart {name}", list(&stale), file.display()),
            };
            let restart = Step::ReloadUnit(unit.clone()).line(place).unwrap_or_default();
            lines.push(format!("{task}:\n{}", host.command(&restart)));
        }
    }
    lines.extend(plan.control_planes().next().map(|_| RESTART_KUBERNETES.to_owned()));
    lines.extend(schedule_backups(workspace, plan)?);
    let edits = workspace.edits(plan, 0)?;
    if !edits.by_hand.is_empty() {
        lines.push(format!(
            "So that {} cannot found a new cluster if it loses its data, change these settings. It \
             needs no restart.\n{}",
            first.name(),
            edits.instructions(first).join("\n")
        ));
    }
    if let Some(rollback) = &workspace.request.rollback {
        let restore = Call::new(["restore-keys", "PREFIX"]).as_root().with_access();
        let restore = restore.with_value(Flag::FromFile, rollback.saved_state.display());
        lines.push(format!("To bring back some of the later writes:\n{}", restore.line(place)));
    }
    // A rollback has saved all of its later writes in one file.
    if workspace.request.rollback.is_none() {
        for SetAside { member, path, .. } in &plan.set_aside {
            let list = list_old_keys(path);
            let list = if member == first.name() { list } else { list.elsewhere() };
            lines.push(format!(
                "To see which keys were set aside, run this on {member}. Then copy those that you need, with a prefix in place of \
                 --all-keys:\n{}",
                list.line(place)
            ));
        }
    }
    if services.is_some() {
        return Ok(lines);
    }
    lines.extend(if_they_return(plan, &lost));
    if plan.members().count() < plan.old_members.len() {
        let rejoin = rejoin_command(first).line(place);
        lines.push(match (first.is_managed(), first.is_unexposed) {
            (false, _) => add_by_hand().render(place),
            (true, false) => format!(
                "On each replacement host, install the member as on this one, but do not start it. Then run:\n{rejoin}"
            ),
            (true, true) => format!("Other hosts cannot reach the client port of {}. For each replacement on this host:\n{rejoin}", first.name()),
        });
    }
    Ok(lines)
}

/// A majority would form the old cluster again. Fewer members are harmless.
fn if_they_return(plan: &InPlace, lost: &[&MemberFacts]) -> Option<String> {
    let is_managed = plan.first().is_managed();
    if plan.is_majority(lost.iter().copied()) {
        return Some(if is_managed { REJOIN_LOST_HOSTS } else { KEEP_LOST_STOPPED }.to_owned());
    }
    let names = Vec::from_iter(lost.iter().map(|old| old.label()));
    (is_managed && !names.is_empty())
        .then(|| format!("If {} returns, run `rejoin` on its host.", names.join(" or ")))
}

fn setup_command() -> Call {
    Call::new(["backup", "setup"]).as_root().with_store()
}

/// If the cluster has the service, a host that has lost its data has probably lost the service with it.
fn schedule_backups(workspace: &Workspace, plan: &InPlace) -> Result<Option<String>> {
    let place = &workspace.place;
    if let Some(step) = back_up_unless_rehearsal(workspace) {
        return Ok(Some(step));
    }
    if Unprotected::of(workspace)?.is_some() {
        return Ok(None);
    }
    if plan.hosts.iter().all(|host| !host.has_backup_service) {
        return Ok(Some(format!(
            "Schedule backups on this host:\n{}",
            setup_command().line(place)
        )));
    }
    let blank =
        plan.members().filter(|(host, _)| !host.has_backup_service && host.log_end.is_none());
    let names = Vec::from_iter(blank.map(|(_, member)| member.name()));
    Ok((!names.is_empty()).then(|| setup_everywhere(&list(&names), place)))
}

/// Only the operator knows whether the new cluster belongs in a store that the recovery has left alone. An existing job
/// comes first: it has the store's encryption settings, and `setup` rejects a directory that another account has filled.
fn back_up_unless_rehearsal(workspace: &Workspace) -> Option<String> {
    let Succession::Unproved { .. } = workspace.request.succession else { return None };
    let setup = setup_command().line(&workspace.place);
    Some(format!(
        "The new cluster has no backup. Unless this is a rehearsal, point your backup job at it, and run that \
         job now. If you have none, schedule backups:\n{setup}"
    ))
}

/// The dry run that lists the keys in an old data directory that the cluster lacks.
pub fn list_old_keys(data_dir: &Path) -> Call {
    let list = Call::new(["restore-keys"]).with(Flag::AllKeys).with(Flag::AllowOtherCluster);
    list.with(Flag::DryRun).with_value(Flag::FromDataDir, data_dir.display()).as_root()
}

/// This is left to the operator, because a cluster manager may start a unit that is disabled on purpose.
pub fn enable_at_boot(
    member: &MemberSetup,
    on_its_host: impl Fn(&str) -> String,
) -> Option<String> {
    let command = on_its_host(&format!("sudo {}", member.enable_command.as_ref()?));
    Some(format!("{} is not set to start after a reboot. Enable it:\n{command}", member.name()))
}

/// The instructions for the lost members, if all of them ran beside `first` in its Compose project. Compose would
/// start them together, with the settings for a new cluster.
fn rejoin_services(first: &MemberSetup, lost: &[&MemberFacts], place: &Place) -> Option<String> {
    let (container, compose) = (first.installation.container.as_ref()?, first.compose()?);
    let hosts_of = |urls: &[String]| {
        Vec::from_iter(urls.iter().map(|url| MemberUrl::new(url).host.to_string()))
    };
    let own_hosts = hosts_of(&first.installation.peer_urls);
    let address = container.address.map(|ip| ip.to_string()).unwrap_or_default();
    // A service may have the name of its host. Its peers then find it there, and not through Compose.
    let is_named_as_host = !container.has_own_network
        || first.installation.peer_urls.iter().any(|url| is_local(url))
        || first.files.values().any(|text| text.contains("extra_hosts"));
    let has_only_local_peers = !is_named_as_host
        && [&compose.service, &container.name, &address].iter().any(|own| own_hosts.contains(own));
    let commands = |old: &&MemberFacts| {
        let hosts = hosts_of(&old.peer_urls);
        let is_sibling = |name: &&String| {
            *name != &compose.service && first.files.values().any(|text| has_service(text, name))
        };
        // Several hosts can share one file, and run one of its services each.
        let ran_here = has_only_local_peers || hosts.iter().any(|host| own_hosts.contains(host));
        let service = hosts.iter().chain([&old.name]).find(is_sibling).filter(|_| ran_here)?;
        let create = compose.create_command(&container.runtime, service);
        let rejoin =
            Call::new(["rejoin"]).with_value(Flag::Member, &old.name).as_root().with_access();
        Some(format!("\nsudo {create}\n{}", rejoin.line(place)))
    };
    let commands: String = lost.iter().map(commands).collect::<Option<_>>()?;
    (!lost.is_empty()).then(|| {
        format!(
            "Add the lost members again. Until then, do not run `compose up`: they could start a second, empty cluster.{commands}"
        )
    })
}

fn after_manual(workspace: &Workspace) -> Vec<String> {
    let (request, inventory) = (&workspace.request, &workspace.inventory);
    let mut lines = Vec::new();
    for old in inventory.members() {
        let (name, urls) = (&old.name, old.peer_urls.join(","));
        let is_same = |new: &MemberTarget| new.name == *name || new.has_peer_urls(&old.peer_urls);
        lines.extend(match (old.is_learner, request.members.iter().any(is_same)) {
            (true, true) => Some(format!("{name} was a learner and is now a voter.")),
            (true, false) => {
                Some(format!("Add the learner {name} again, with an empty data directory."))
            }
            (false, false) if name.is_empty() => Some(format!(
                "The member at {urls} is left out, because the source does not record its name. To \
                 include it, name all members in --initial-cluster."
            )),
            (false, _) => None,
        });
    }
    if !request.is_online() {
        let without_url = request.members.iter().filter(|member| member.client_url.is_none());
        let placeholders: Vec<_> =
            without_url.map(|member| format!("{}=URL", member.name)).collect();
        lines.push(format!(
            "No member is started, because client URLs are missing. Run this command again with:\n\
             --client-urls {}",
            placeholders.join(",")
        ));
    }
    lines.push(SAVE_FLAGS.to_owned());
    lines.extend(back_up_unless_rehearsal(workspace));
    lines
}

/// The command that adds a host to the cluster of `member`, on a host that can reach that member.
pub fn rejoin_command(member: &MemberSetup) -> Call {
    match member.client_url() {
        Some(url) if !member.is_unexposed => rejoin_at(url).elsewhere(),
        _ => Call::new(["rejoin"]).with_value(Flag::Member, "NAME").as_root(),
    }
}

pub fn rejoin_at(endpoint: &str) -> Call {
    Call::new(["rejoin"]).with_value(Flag::Endpoints, endpoint).as_root()
}

pub fn add_by_hand() -> Hint {
    let add = Call::new(["ctl", "member", "add", "NAME"]).with_value(Flag::PeerUrls, "URL");
    Hint::from("To add a member that you start by hand, run ")
        .code(add.with(Flag::Learner).with(Flag::Guarded))
        .then(", start it with no data, and run ")
        .code(Call::new(["ctl", "member", "promote", "ID"]))
        .then(". With authentication, add --user to both.")
}

/// The cleanup tasks, which must wait until a fresh backup has passed a drill.
pub fn leftovers(workspace: &Workspace) -> Result<Vec<String>> {
    match workspace.request.mode() {
        Mode::Manual => {
            Ok(vec!["Keep the old data until a fresh backup has passed a drill.".into()])
        }
        Mode::InPlace(plan) => {
            let members = plan.members().enumerate();
            members
                .map(|(index, (_, member))| {
                    Ok(leftovers_of(&plan.id, member, &workspace.edits(plan, index)?, true))
                })
                .filter_map(Result::transpose)
                .collect()
        }
        Mode::Embedded(_) | Mode::Pods(_) => Ok(Vec::new()),
    }
}

/// `None` if the member had no data, and nothing else has changed.
pub fn leftovers_of(
    id: &str,
    member: &MemberSetup,
    edits: &Reconfiguration,
    had_data: bool,
) -> Option<String> {
    let (name, kept) = (member.name(), kept_path(id, member).display().to_string());
    let mut old = Vec::from_iter(had_data.then(|| format!("the old data of {name} in {kept}")));
    if let (Control::Container { name, .. }, Some(_)) =
        (&member.installation.control, &edits.container)
    {
        old.push(format!("the container {name}{OLD_INFIX}{id}; never start it"));
    }
    if old.is_empty() {
        let advice =
            format!("If a tool generates the settings of {name}, make the same edits there.");
        return edits.summary().map(|_| advice);
    }
    Some(format!(
        "Once a fresh backup has passed a drill, remove {}. If a tool generates its settings, make the same edits there.",
        old.join(", and ")
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn advice(own_host: &str, lost_host: &str) -> Option<String> {
        let control = Control::Container { runtime: "docker".into(), name: "etcd-1".into() };
        let mut first = MemberSetup::example(control, &[]);
        let compose =
            json!({"project": "p", "service": "m1", "files": ["/compose.yaml"], "env_files": []});
        let container = json!({
            "runtime": "docker", "name": "etcd-1", "compose": compose, "has_own_network": true,
            "address": "172.18.0.2", "lasting_mounts": [],
        });
        first.installation.container = serde_json::from_value(container).unwrap();
        first.installation.peer_urls = vec![format!("http://{own_host}:2380")];
        first
            .files
            .insert("/compose.yaml".into(), "services:\n  m1:\n    a: b\n  m2:\n    a: b\n".into());
        let lost = MemberFacts {
            id: "2".into(),
            name: "m2".into(),
            peer_urls: vec![format!("http://{lost_host}:2381")],
            client_urls: Vec::new(),
            is_learner: false,
        };
        rejoin_services(&first, &[&lost], &Place::default())
    }

    #[test]
    fn only_services_that_ran_on_this_host_are_added_here() {
        let beside =
            [("m1", "m2"), ("etcd-1", "etcd-2"), ("172.18.0.2", "172.18.0.3"), ("host", "host")];
        for (own, lost) in beside {
            assert!(advice(own, lost).unwrap().contains("rejoin --member m2"), "{own}");
        }
        assert_eq!(advice("10.0.0.1", "10.0.0.2"), None);
    }
}
