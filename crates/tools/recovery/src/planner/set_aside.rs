//! Says which hosts have writes that the new cluster will lack, how many, and where they stay.

use quorate_advice::text::short_id;
use quorate_backup::format::timeline_name::cluster_of;
use quorate_backup::restore::data_dir::BUMP;
use quorate_control::MemberSetup;
use quorate_control::state::detect_members;
use quorate_etcd_files::datadir::DataDir;
use quorate_host::installation::Installation;

use crate::decision::is_raised;
use crate::examined::WithData;
use crate::host::kept_path;
use crate::in_place::SetAside;
use crate::sources::Choice;
use crate::survivor::read_live;

/// One entry for each history, about the host that has the most of it. `id` is the recovery's.
pub fn set_aside<'a>(
    id: &str,
    choice: &Choice,
    hosts: impl Iterator<Item = WithData<'a>>,
    is_stray: impl Fn(&WithData<'_>) -> bool,
) -> Vec<SetAside> {
    let mut hosts = Vec::from_iter(hosts.filter(|data| !data.member.is_empty));
    hosts.sort_by_key(|data| std::cmp::Reverse(data.facts.revision_max()));
    let mut histories = Vec::new();
    let mut lines = Vec::new();
    for data in hosts {
        let history = (&data.facts.cluster_id, is_stray(&data));
        let Some(writes) = lacking(choice, &data, history.1) else { continue };
        if !histories.contains(&history) {
            histories.push(history);
            let setup = &data.member.setup;
            let place = if setup.is_embedded() {
                setup.real_data_dir.clone()
            } else {
                kept_path(id, setup)
            };
            lines.push(SetAside { writes, member: setup.name().to_owned(), path: place });
        }
    }
    lines
}

/// One entry for each other member on this host that is of the source's cluster, and has a newer log. A recovery does not
/// touch those.
pub fn newer_siblings(choice: &Choice, own: &MemberSetup) -> Vec<SetAside> {
    let source = &choice.source;
    let describe = |member: Installation| {
        let (facts, _) =
            read_live(&DataDir::new(&member.data_dir, member.wal_dir.as_deref())).ok()?;
        let n_later = facts.revision_max() - source.revision_max;
        let is_newer = facts.cluster_id == cluster_of(&source.cluster_id)
            && n_later > 0
            && Some(facts.log_end()) > source.log_end;
        let writes = format!(
            "up to {} after that state (--member {} has them)",
            writes(n_later),
            member.name
        );
        is_newer.then_some(SetAside { writes, member: member.name, path: member.data_dir })
    };
    let others = detect_members().installations.into_iter();
    others
        .filter(|member| member.data_dir != own.installation.data_dir)
        .filter_map(describe)
        .collect()
}

/// A revision is one write, or one transaction. The counts are upper bounds, because not every log entry makes one.
fn lacking(choice: &Choice, data: &WithData<'_>, is_stray: bool) -> Option<String> {
    let source = &choice.source;
    let facts = data.facts;
    let bump = BUMP.cast_signed();
    // A recovery raises the revision by a multiple of the bump, which are no writes.
    let n_later = facts.revision_max() % bump - source.revision_max % bump;
    let is_replaced = is_raised(source.revision_max, facts.revision_max());
    let all_writes = writes(facts.revision_max() % bump - 1);
    if is_replaced && facts.members.len() > 1 {
        let old = &facts.cluster_id;
        return Some(format!(
            "what the replaced cluster {} has accepted since (up to {all_writes})",
            short_id(&old)
        ));
    }
    let is_alone_and_behind = facts.members.len() == 1 && facts.revision_max() < source.revision;
    let has_other_id = facts.cluster_id != cluster_of(&source.cluster_id);
    if is_stray || (is_alone_and_behind && has_other_id) {
        return Some(format!("up to {all_writes} to a cluster that was started empty"));
    }
    // A sole member gets its old ID again, so this may also be an old copy of its data.
    if is_alone_and_behind && data.member.problem.is_none() {
        return Some(format!("up to {all_writes} (if the member was started empty)"));
    }
    if n_later <= 0 && is_raised(facts.revision_max(), source.revision_max) {
        return Some("any writes since the last recovery".to_owned());
    }
    // A log that is not newer than the source's has no acknowledged write that the source lacks.
    let is_within = source.log_end.is_some_and(|end| facts.log_end() <= end);
    (n_later > 0 && !is_within).then(|| format!("up to {} after that state", writes(n_later)))
}

fn writes(n: i64) -> String {
    if n == 1 { "1 write".to_owned() } else { format!("{n} writes") }
}
