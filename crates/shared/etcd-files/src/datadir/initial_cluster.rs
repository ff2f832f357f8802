//! Parses `--initial-cluster` and derives member and cluster IDs. Error messages match etcd's
//! (`etcd:server/config/config.go`).

use std::collections::BTreeMap;

use quorate_proto::raftpb;

use super::url::{ListenUrl, parse_url_list};
use crate::error::{Error, Result};
use crate::ids;
use crate::rows::Member;

/// Sorted peer URLs by member name.
pub type InitialUrls = BTreeMap<String, Vec<String>>;

/// The members of a new cluster with their ids.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialCluster {
    /// Sorted by ID.
    pub members: Vec<Member>,
    pub cluster_id: u64,
}

fn refused(text: String) -> Error {
    Error::Refused(text)
}

/// A comma-separated list of peer or client URLs, as the member list shows it.
pub fn parse_urls(list: &str) -> Result<Vec<String>> {
    let urls = parse_url_list(list).map_err(|error| refused(error.to_string()))?;
    Ok(urls.iter().map(ToString::to_string).collect())
}

impl InitialCluster {
    /// Parses `name=url,name=url,…`. Repeat a name to give it several URLs.
    pub fn parse(text: &str) -> Result<InitialUrls> {
        let mut by_name = InitialUrls::new();
        for part in quorate_input::split_list(text) {
            let (name, url) = part.split_once('=').unwrap_or((part, ""));
            let (name, url) = (name.trim(), url.trim());
            if url.is_empty() {
                let hint = match name.contains("://") {
                    true => ": write each member as name=URL, for example m1=http://10.0.0.1:2380",
                    false => "",
                };
                return Err(refused(format!("empty URL given for \"{name}\"{hint}")));
            }
            let url = ListenUrl::parse(url).map_err(|error| refused(error.to_string()))?;
            by_name.entry(name.to_owned()).or_default().push(url.to_string());
        }
        for urls in by_name.values_mut() {
            urls.sort_unstable();
        }
        Ok(by_name)
    }

    /// Derives the IDs. Fails if two members would get the same one.
    pub fn new(urls: &InitialUrls, token: &str) -> Result<InitialCluster> {
        let mut members = Vec::with_capacity(urls.len());
        for (name, urls) in urls {
            let id = ids::member_id(urls, token);
            members.push(Member {
                id,
                peer_urls: urls.clone(),
                name: name.clone(),
                ..Member::default()
            });
        }
        members.sort_by_key(|member| member.id);
        if let Some(pair) = members.windows(2).find(|pair| pair[0].id == pair[1].id) {
            let text =
                format!("member exists with identical ID {:x} ({})", pair[0].id, pair[1].name);
            return Err(refused(text));
        }
        let ids: Vec<u64> = members.iter().map(|member| member.id).collect();
        Ok(InitialCluster { cluster_id: ids::cluster_id(&ids), members })
    }

    pub fn member_named(&self, name: &str) -> Option<&Member> {
        self.members.iter().find(|member| member.name == name)
    }

    /// All members as voters.
    pub fn conf_state(&self) -> raftpb::ConfState {
        raftpb::ConfState {
            voters: self.members.iter().map(|member| member.id).collect(),
            auto_leave: Some(false),
            ..Default::default()
        }
    }
}

/// Checks that `name` is in the cluster with its advertised URLs, and that no URL is duplicated
/// (`VerifyBootstrap`).
///
/// etcd also accepts different URLs that resolve to the same addresses. This crate does no DNS
/// lookups, so the text must match.
pub fn check_local_member(cluster: &InitialUrls, name: &str, advertised: &[String]) -> Result<()> {
    let Some(urls) = cluster.get(name) else {
        let text =
            format!("couldn't find local name {name:?} in the initial cluster configuration");
        return Err(refused(text));
    };
    let named = |urls: Vec<&String>| {
        urls.into_iter().map(|url| format!("{name}={url}")).collect::<Vec<_>>().join(",")
    };
    let missing: Vec<&String> = urls.iter().filter(|url| !advertised.contains(url)).collect();
    if !missing.is_empty() {
        return Err(refused(format!(
            "--initial-cluster has {} but missing from --initial-advertise-peer-urls={}",
            named(missing),
            advertised.join(",")
        )));
    }
    let missing: Vec<&String> = advertised.iter().filter(|url| !urls.contains(url)).collect();
    if !missing.is_empty() {
        let text = missing.into_iter().cloned().collect::<Vec<_>>().join(",");
        return Err(refused(format!(
            "--initial-advertise-peer-urls has {text} but missing from --initial-cluster={}",
            named(advertised.iter().collect())
        )));
    }
    let mut seen = std::collections::BTreeSet::new();
    if cluster.values().flatten().any(|url| !seen.insert(url)) {
        let all = cluster
            .iter()
            .flat_map(|(name, urls)| urls.iter().map(move |url| format!("{name}={url}")));
        let all = all.collect::<Vec<_>>().join(",");
        return Err(refused(format!("initial cluster {all} has duplicate url")));
    }
    Ok(())
}
