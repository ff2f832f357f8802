//! The plan on one screen: the verdict, the source, the loss and the changes.

use std::collections::BTreeSet;

use quorate_advice::text::short_id;
use quorate_backup::format::import_facts::is_imported;
use quorate_backup::format::manifest::MemberFacts;
use quorate_net::{host_of, is_loopback};

use crate::error::Result;
use crate::host::{MemberData, kept_path};
use crate::in_place::InPlace;
use crate::in_pods::InPods;
use crate::inventory::Inventory;
use crate::losses::{known_losses, possible_loss, staleness, unexamined};
use crate::request::{Mode, SourceRequest, Succession};
use crate::sources::Comparison;
use crate::text::{list, time};
use crate::workspace::Workspace;

/// The maximum number of loss lines, because a damaged database can lack thousands of keys.
const LOSSES_SHOWN: usize = 4;
const RESTORE: &str = "restore it as a one-member cluster, and start it";

#[derive(Clone, Debug)]
pub struct Summary {
    /// The old cluster's ID, which the operator types to confirm.
    pub cluster_id: String,
    pub is_rollback: bool,
    pub is_rehearsal: bool,
    pub verdict: String,
    pub source: String,
    pub losses: Vec<String>,
    pub changes: Vec<String>,
    pub warnings: Vec<String>,
    /// What only the operator can check.
    pub precaution: Option<String>,
}

/// A snapshot file does not record its cluster.
fn cluster_name(id: &str) -> String {
    if is_imported(id) { "The cluster".into() } else { format!("Cluster {}", short_id(id)) }
}

impl Summary {
    pub(super) fn of(workspace: &Workspace, compared: Option<&Comparison>) -> Result<Self> {
        let (request, id) = (&workspace.request, workspace.old_cluster_id());
        let cluster = cluster_name(id);
        let ((mut verdict, mut precaution), mut changes) = match request.mode() {
            Mode::Manual => {
                let (name, path) = (&request.first().name, request.data_dir.display());
                let create = format!("create {path} for {name}, as a one-member cluster");
                let verdict = format!("{cluster} will be recovered manually.");
                let precaution = "Make sure that all old members are stopped, and cannot restart.";
                ((verdict, Some(precaution.to_owned())), vec![create])
            }
            Mode::InPlace(hosts) | Mode::Embedded(hosts) => {
                (verdict(&cluster, hosts), changes(workspace, hosts)?)
            }
            Mode::Pods(pods) => {
                let changes = vec![stop(&pods.name, &pods.id, pods), RESTORE.to_owned()];
                ((pods_verdict(&cluster, pods), None), changes)
            }
        };
        let others: Vec<_> = request.final_members().skip(1).map(|member| &*member.name).collect();
        let joins = request.is_online() && !matches!(request.mode(), Mode::Embedded(_));
        if joins && !others.is_empty() {
            changes.push(match request.mode() {
                Mode::InPlace(_) => format!(
                    "stop {}, keep the old data there too, and join the new cluster",
                    list(&others)
                ),
                _ => format!("add {} without their old data", list(&others)),
            });
        }
        if let Some(rollback) = &request.rollback {
            verdict = rollback_verdict(&cluster, workspace);
            changes.insert(
                0,
                format!(
                    "stop all members, and save the present state in {}",
                    rollback.saved_state.display()
                ),
            );
            changes.extend(
                request
                    .bump_revision
                    .map(|_| "raise the revision, so that watches and caches resync".into()),
            );
        }
        match request.succession {
            Succession::Replaces(_) => {}
            Succession::Unproved { .. } => changes.push(
                "leave the store alone, because nothing shows that its cluster is down".into(),
            ),
            Succession::Rehearsal => {
                verdict = format!("This is a rehearsal. {cluster} and its store are not changed.");
                precaution = None;
            }
        }
        let damage = request.exported.iter().flat_map(|exported| &exported.damage);
        Ok(Self {
            cluster_id: id.to_owned(),
            is_rollback: request.rollback.is_some(),
            is_rehearsal: request.succession == Succession::Rehearsal,
            verdict,
            source: source(workspace, compared),
            losses: losses(workspace),
            changes,
            warnings: damage.chain(&request.warnings).cloned().collect(),
            precaution,
        })
    }
}

/// Returns the summary's first line, and a precaution if a majority was not reached. A member that
/// does not respond may be down or cut off, and only the operator can tell which.
fn verdict(cluster: &str, hosts: &InPlace) -> (String, Option<String>) {
    let mut unreached = hosts.unreached();
    // A file from a sole member, or from a laptop, may list a member on loopback. That is no other host.
    unreached.retain(|old| {
        hosts.old_members.len() > 1 || !old.peer_urls.iter().all(|url| is_loopback(url))
    });
    let unresolved = hosts.unresolved();
    let stopped = hosts.stopped();
    let mut silent = hosts.silent();
    silent.retain(|old| unreached.contains(old));
    let names = |members: &[&MemberFacts]| names_beside(hosts, members);
    let mut verdict = match (&silent[..], hosts.evidence.leaderless.first()) {
        ([], _) if unresolved.is_empty() && hosts.hosts.iter().any(|host| host.is_standalone) => {
            format!("{cluster} has lost its data.")
        }
        _ if hosts.old_members.len() == 1 && unreached.is_empty() => format!("{cluster} is down."),
        ([], _) if unresolved.is_empty() => format!("{cluster} has no quorum."),
        (_, Some(witness)) if !unresolved.is_empty() => {
            format!("{cluster} has lost quorum: {witness} has no leader.")
        }
        _ if !unresolved.is_empty() => format!("{cluster} may have lost quorum."),
        ([_], _) => format!("{cluster} has lost quorum: {} does not respond.", names(&silent)),
        _ => format!("{cluster} has lost quorum: {} do not respond.", names(&silent)),
    };
    if !stopped.is_empty() {
        let hosts = if stopped.len() == 1 { "its host is" } else { "their hosts are" };
        verdict += &format!(" etcd is stopped on {}, but {hosts} up.", names(&stopped));
    }
    if hosts.may_only_need_start() {
        verdict += " Starting etcd there may be enough, without a recovery.";
    }
    if !unresolved.is_empty() {
        let reason = if unresolved.len() == 1 { "its name does" } else { "their names do" };
        verdict += &format!(
            " The state of {} is unknown, because {reason} not resolve on this host.",
            names(&unresolved)
        );
    }
    let names = names(&unreached);
    let precaution = hosts.is_majority(unreached).then(|| {
        format!(
            "Make sure that {names} cannot run. If they are only cut off from this host, two clusters \
             will accept writes."
        )
    });
    (verdict, precaution)
}

fn rollback_verdict(cluster: &str, workspace: &Workspace) -> String {
    let request = &workspace.request;
    let goal = match &workspace.inventory {
        Inventory::Backup(backup) if !request.undoes_rollback() => match &request.source {
            SourceRequest::File { .. } => "the state in the file".to_owned(),
            _ => format!("its state of {}", time(backup.as_of())),
        },
        _ => "its state before the last rollback".to_owned(),
    };
    let unreached =
        request.in_place.as_ref().map(|hosts| hosts.unreached()).filter(|all| !all.is_empty());
    let left_out =
        unreached.map(|all| format!(" It goes on without {}, which did not respond.", names(&all)));
    format!("{cluster} will be stopped, and rolled back to {goal}.{}", left_out.unwrap_or_default())
}

fn pods_verdict(cluster: &str, pods: &InPods) -> String {
    let Some(foreign) = &pods.foreign else { return format!("{cluster} has no quorum.") };
    let original = if pods.is_copy { " The original is not contacted or changed." } else { "" };
    format!("The data of {} {foreign}. It becomes a new, separate cluster.{original}", pods.name)
}

fn names(members: &[&MemberFacts]) -> String {
    list(&Vec::from_iter(
        members.iter().map(|old| if old.name.is_empty() { &*old.id } else { &*old.name }),
    ))
}

/// A replacement often has the name of the member that it replaces, so that one is named by its address too.
fn names_beside(hosts: &InPlace, members: &[&MemberFacts]) -> String {
    let name = |old: &&MemberFacts| match old.peer_urls.first() {
        Some(url) if hosts.members().any(|(_, own)| own.name() == old.name) => {
            format!("the old {} at {}", old.name, host_of(url))
        }
        _ => names(&[old]),
    };
    let all = Vec::from_iter(members.iter().map(name));
    list(&Vec::from_iter(all.iter().map(String::as_str)))
}

fn changes(workspace: &Workspace, hosts: &InPlace) -> Result<Vec<String>> {
    let (first, label) = (hosts.first(), hosts.first().supervisor().label());
    if first.is_embedded() {
        let snapshot = "write a snapshot for the cluster reset, which you then run";
        return Ok(vec![format!("stop {label}; its data stays where it is"), snapshot.to_owned()]);
    }
    let kubernetes =
        hosts.control_planes().next().map(|_| "restart the Kubernetes control plane".into());
    let edits = workspace.edits(hosts, 0)?.summary();
    let stop = stop(&label, &hosts.id, first);
    let restore = match hosts.source_member.as_deref() {
        Some(name) if name == first.name() => RESTORE.to_owned(),
        _ => {
            format!("restore the data into {} as a one-member cluster, and start it", first.name())
        }
    };
    Ok([Some(stop), edits, Some(restore), kubernetes].into_iter().flatten().collect())
}

fn stop(label: &str, id: &str, member: &impl MemberData) -> String {
    format!("stop {label}, and keep its data in {}", kept_path(id, member).display())
}

fn source(workspace: &Workspace, compared: Option<&Comparison>) -> String {
    let (request, revision) = (&workspace.request, workspace.revision());
    let owner = request.in_place.as_ref().and_then(|in_place| in_place.source());
    let name = match (request.source_member(), owner) {
        (Some(name), Some((host, _))) if host.ssh.is_none() => format!("{name}, this host"),
        (Some(name), _) => name.to_owned(),
        (None, _) => source_name(&request.source),
    };
    let base = request.source.base().map(|base| format!("{} and the WAL of ", base.name));
    let sources = compared.map_or(&[][..], |compared| &compared.sources);
    // The best backup: only a data directory has a log.
    let stored = sources.iter().find(|source| source.log_end.is_none());
    let is_recommended = sources.first().is_some_and(|best| best.revision == revision);
    let remark = match (&workspace.inventory, compared, stored) {
        _ if base.is_some() => String::new(),
        (Inventory::Survivor(_), ..) if !request.has_store => match request.mode() {
            Mode::Pods(_) => "; no backup store to compare with".into(),
            _ => "; no --store to compare with".into(),
        },
        (Inventory::Survivor(_), _, Some(stored)) if stored.revision <= revision => {
            let relation = if stored.revision < revision { "newer than" } else { "as new as" };
            let at = stored.as_of.map(|at| format!(" of {}", time(at))).unwrap_or_default();
            format!("; {relation} the backup{at}")
        }
        (Inventory::Backup(_), Some(compared), _)
            if is_recommended && request.rollback.is_none() =>
        {
            format!("; {}", compared.reason)
        }
        _ => String::new(),
    };
    let v2 = request.exported.iter().filter(|exported| exported.n_v2_keys > 0);
    let v2: String = v2.map(|exported| format!(" and {} v2 keys", exported.n_v2_keys)).collect();
    let is_backup = matches!(workspace.inventory, Inventory::Backup(_));
    let keys = String::from_iter(
        request.n_keys.filter(|_| is_backup && remark.is_empty()).map(|n| format!(", {n} keys")),
    );
    format!("{}{name} (revision {revision}{keys}{v2}{remark})", base.unwrap_or_default())
}

pub fn source_name(source: &SourceRequest) -> String {
    match source {
        SourceRequest::DataDir { path, .. } | SourceRequest::File { path, .. } => {
            path.display().to_string()
        }
        SourceRequest::Backup { id, until_revision: None, .. } => format!("backup {id}"),
        SourceRequest::Backup { id, .. } => format!("backup {id} and its deltas"),
    }
}

/// Replaces the lines `key K: DOUBT` that share a doubt by their number. One damaged page can cast
/// doubt on hundreds of keys, which would read as hundreds of losses.
fn count_keys(mut lines: Vec<String>) -> Vec<String> {
    let doubt_of = |line: &String| Some(line.strip_prefix("key ")?.rsplit_once(": ")?.1.to_owned());
    for doubt in BTreeSet::from_iter(lines.iter().filter_map(doubt_of)) {
        let has_doubt = |line: &String| doubt_of(line).as_ref() == Some(&doubt);
        if let n_keys @ 2.. = lines.iter().filter(|line| has_doubt(line)).count() {
            lines.retain(|line| !has_doubt(line));
            lines.push(format!("check {n_keys} keys, which -v and the report list: {doubt}"));
        }
    }
    lines
}

fn losses(workspace: &Workspace) -> Vec<String> {
    let mut lines = count_keys(known_losses(workspace));
    if lines.len() > LOSSES_SHOWN {
        let n_hidden = lines.drain(LOSSES_SHOWN - 1..).count();
        lines.push(format!("and {n_hidden} more, which -v and the report list"));
    }
    let is_damaged = workspace.request.exported.iter().any(|own| !own.damage.is_empty());
    if is_damaged && !lines.is_empty() && !workspace.request.has_store {
        let remedy = match workspace.request.mode() {
            Mode::Pods(_) => "set backup.store",
            _ => "add --store",
        };
        lines.push(format!("if you have backups, {remedy}: they may fill these gaps"));
    }
    if let Some(line) = unexamined(workspace) {
        lines.push(line);
        return lines;
    }
    let unknown = "writes that reached only the lost members cannot be recovered";
    if let Some(reason) = possible_loss(workspace).and(staleness(workspace)) {
        lines.push(format!("unknown: {reason}; later {unknown}"));
        return lines;
    }
    match (lines.is_empty(), possible_loss(workspace).is_some()) {
        (true, true) => lines.push(format!("none known; {unknown}")),
        (true, false) => lines.push("none".to_owned()),
        (false, true) => lines.push(unknown.to_owned()),
        (false, false) => {}
    }
    lines
}
