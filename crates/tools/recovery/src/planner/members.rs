//! The members that a recovery restores: from the flags, else from the earlier run, else from the source.

use quorate_backup::format::manifest::MemberFacts;
use quorate_backup::restore::data_dir::parse_initial_cluster;
use quorate_etcd_files::datadir::InitialUrls;
use quorate_net::moved_client_url;

use crate::error::{RecoveryError, Result};
use crate::inventory::Inventory;
use crate::member::MemberTarget;
use crate::options::Options;
use crate::request::RecoverRequest;

/// The member that is restored comes first. The others keep the order of the earlier run, so that those that have
/// joined precede the rest.
pub fn members(
    options: &Options,
    inventory: &Inventory,
    resumed: Option<&RecoverRequest>,
) -> Result<Vec<MemberTarget>> {
    let earlier = resumed.map_or(&[][..], |resumed| &resumed.members);
    let peer_urls = match (&options.manual.initial_cluster, earlier) {
        (Some(text), _) => parse_initial_cluster(text)?,
        (None, []) => voters(inventory),
        (None, _) => earlier.iter().map(|old| (old.name.clone(), old.peer_urls.clone())).collect(),
    };
    let first = first_name(options, inventory, earlier, &peer_urls)?;
    let given = options.manual.client_urls.as_deref().map(parse_initial_cluster).transpose()?;
    let original = inventory.members().iter().map(|member| MemberTarget {
        name: member.name.clone(),
        peer_urls: member.peer_urls.clone(),
        client_url: member.client_urls.first().cloned(),
    });
    let known: Vec<_> = earlier.iter().cloned().chain(original).collect();
    let mut members = Vec::new();
    for (name, peer_urls) in peer_urls {
        let mut member = MemberTarget { name, peer_urls, client_url: None };
        member.client_url = match given.as_ref().and_then(|urls| urls.get(&member.name)) {
            Some(urls) => urls.first().cloned(),
            None => client_url(&member, &known, resumed.is_some_and(RecoverRequest::is_online))?,
        };
        members.push(member);
    }
    members.sort_by_key(|member| {
        let position = counterpart(member, earlier).unwrap_or(usize::MAX);
        (member.name != first, position)
    });
    Ok(members)
}

fn first_name(
    options: &Options,
    inventory: &Inventory,
    earlier: &[MemberTarget],
    peer_urls: &InitialUrls,
) -> Result<String> {
    let Some(fallback) = peer_urls.keys().next() else {
        return Err(RecoveryError::configuration(
            "the source does not record the member names",
            "Add --initial-cluster NAME=PEER-URL with the member's original values.",
        ));
    };
    let default =
        [earlier.first().map(|old| &old.name), inventory.source_member().map(|old| &old.name)];
    let default = default.into_iter().flatten().find(|name| peer_urls.contains_key(*name));
    let first = options.manual.name.as_ref().or(default).unwrap_or(fallback);
    if !peer_urls.contains_key(first) {
        return Err(RecoveryError::configuration(
            format!("member \"{first}\" is not in the new cluster"),
            "Set --name to one of the names in --initial-cluster.",
        ));
    }
    Ok(first.clone())
}

/// A surviving learner becomes a voter, because its host is the one that is available.
fn voters(inventory: &Inventory) -> InitialUrls {
    let source_id = inventory.source_member().map(|member| member.id.as_str());
    let is_selected = |member: &&MemberFacts| {
        !member.name.is_empty() && (!member.is_learner || source_id == Some(&*member.id))
    };
    let selected = inventory.members().iter().filter(is_selected);
    selected.map(|member| (member.name.clone(), member.peer_urls.clone())).collect()
}

/// The position of the member at the same address, else of the one with the same name.
fn counterpart(member: &MemberTarget, known: &[MemberTarget]) -> Option<usize> {
    let by_address = known.iter().position(|old| old.has_peer_urls(&member.peer_urls));
    by_address.or_else(|| known.iter().position(|old| old.name == member.name))
}

/// The member's client URL. It is optional for a new recovery, which then stops after writing the first data directory.
/// A recovery that is already past that step requires the URL (`is_needed`).
fn client_url(
    member: &MemberTarget,
    known: &[MemberTarget],
    is_needed: bool,
) -> Result<Option<String>> {
    let before = counterpart(member, known).map(|position| &known[position]);
    let url = match before.and_then(|old| Some((old.client_url.as_ref()?, &old.peer_urls))) {
        Some((url, peer_urls)) => moved_client_url(url, peer_urls, &member.peer_urls),
        None if is_needed => None,
        None => return Ok(None),
    };
    let name = &member.name;
    url.map(Some).ok_or_else(|| {
        RecoveryError::configuration(
            format!("the client URL of {name} at its new address is not known"),
            format!("Add --client-urls {name}=URL."),
        )
    })
}
