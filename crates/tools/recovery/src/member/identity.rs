//! Gives a member the name and the URLs that its table of sources yields.

use quorate_backup::format::manifest::MemberFacts;
use quorate_control::MemberSetup;
use quorate_host::examination::{Entry, Identity, Socket};

use crate::inventory::SurvivorFacts;

/// `facts` have the members as of the end of the log, which the database may not have reached.
pub fn identify(member: &mut MemberSetup, facts: &mut SurvivorFacts) {
    let entry = |stored: &MemberFacts| Entry {
        id: Some(stored.member_id().0),
        name: stored.name.clone(),
        peer_urls: stored.peer_urls.clone(),
        client_urls: stored.client_urls.clone(),
    };
    let config = &mut *member.installation;
    let own_id = facts.own().map(|own| own.member_id().0);
    let table = Identity::new(config, own_id, facts.members.iter().map(entry).collect());
    config.peer_urls = table.working_peer_urls().to_vec();
    let Some(stored) = table.data.clone() else { return };
    let is_dead_end = table.socket(&stored.peer_urls).is_some_and(Socket::is_dead_end);
    if is_dead_end && stored.peer_urls != config.peer_urls {
        member.former_peer_urls = stored.peer_urls;
    }
    facts.member_id = stored.id.map(quorate_observe::MemberId);
    if config.name.is_empty() {
        config.name = stored.name;
    }
    if config.advertised_client_urls.is_empty() {
        config.advertised_client_urls = stored.client_urls;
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
        let here = "http://0.0.0.0:9";
        let elsewhere = "http://192.0.2.1:9";
        let setting = |name| (name, here, SettingSource::Flag { file: None });
        let flags = [setting("listen-peer-urls"), setting("initial-advertise-peer-urls")];
        for (settings, recorded, expected) in [
            (&flags[..1], elsewhere, elsewhere),
            (&flags[..1], "http://localhost:9", here),
            (&flags[..], "http://0.0.0.0:19", here),
            (&flags[..], elsewhere, here),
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
