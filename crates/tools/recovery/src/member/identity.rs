//! Matches a member's settings with the member list in its data.

use quorate_backup::format::manifest::MemberFacts;
use quorate_control::MemberSetup;
use quorate_net::{is_local, is_loopback};

use crate::inventory::SurvivorFacts;

/// Takes the member's identity from its data. Once a member has data, the server ignores the
/// settings that name its peer URLs, so they may be stale or missing.
pub fn identify(member: &mut MemberSetup, facts: &mut SurvivorFacts) {
    let has_peer_url_setting = member.setting("initial-advertise-peer-urls").is_some();
    let config = &mut *member.installation;
    // The member's ID is recorded only in its log, which may be lost.
    let is_own = |member: &&MemberFacts| {
        member.name == config.name
            || member.peer_urls.iter().any(|url| config.peer_urls.contains(url))
    };
    let Some(stored) = facts.own().or(facts.members.iter().find(is_own)).cloned() else {
        return;
    };
    facts.member_id = stored.id.parse().ok();
    if config.name.is_empty() {
        config.name.clone_from(&stored.name);
    }
    if config.advertised_client_urls.is_empty() {
        config.advertised_client_urls = stored.client_urls;
    }
    let any = |urls: &[String], test: fn(&str) -> bool| urls.iter().any(|url| test(url));
    let is_reachable = |urls| any(urls, |url| !is_loopback(url));
    // A package starts its member on loopback before the operator has configured it.
    let is_package_default = !is_reachable(&stored.peer_urls) && is_reachable(&config.peer_urls);
    // The data was moved here from another host: the configured peer URLs are local, and the
    // recorded ones are not.
    let has_changed_hosts = stored.peer_urls != config.peer_urls
        && (has_peer_url_setting || stored.name != config.name)
        && any(&config.peer_urls, is_local)
        && !any(&stored.peer_urls, is_local);
    if !is_package_default && !has_changed_hosts {
        config.peer_urls = stored.peer_urls;
    }
}

#[cfg(test)]
mod tests {
    use quorate_host::installation::{Control, SettingSource};
    use serde_json::json;

    use super::*;

    /// 192.0.2.0/24 is reserved, and 0.0.0.0 can be bound on any host.
    #[test]
    fn the_data_names_the_peer_url_unless_it_cannot_be_this_hosts() {
        let flag = [("initial-advertise-peer-urls", "set", SettingSource::Flag { file: None })];
        let (here, elsewhere) = ("http://0.0.0.0:2380", "http://192.0.2.1:2380");
        for (settings, recorded, expected) in [
            (&[][..], elsewhere, elsewhere),
            (&[][..], "http://localhost:2380", here),
            (&flag[..], "http://0.0.0.0:12380", "http://0.0.0.0:12380"),
            (&flag[..], elsewhere, here),
        ] {
            let mut member = MemberSetup::example(Control::Unmanaged, settings);
            member.installation.peer_urls = vec![here.to_owned()];
            let facts = json!({
                "server": "etcd", "cluster_id": "", "member_id": "", "commit_index": 0, "last_index": 0,
                "tail": [], "size_bytes": 0, "last_term": 0, "n_writes": 0, "corrupt_members": [],
                "has_nospace_alarm": false, "members": [
                    {"id": "a", "name": "m1", "peer_urls": [recorded], "client_urls": [], "is_learner": false},
                ],
            });
            let mut facts: SurvivorFacts = serde_json::from_value(facts).expect("facts");
            assert_eq!(json!(facts)["member_id"], "");
            identify(&mut member, &mut facts);
            assert_eq!(member.installation.peer_urls[0], expected);
            assert_eq!(json!(facts)["member_id"], "a");
        }
    }
}
