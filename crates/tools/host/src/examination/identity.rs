//! The table of who a member is: its name, its ID and its URLs, according to each source.
//!
//! | Source | Counts |
//! |---|---|
//! | its settings | for the peer URLs and the member list, only at its first start. For its name and its client URLs, at every start |
//! | its data | from then on |
//! | its sockets | always: they decide which of the URLs work |
//! | its peers | for a member that has yet to join, and for one whose data is behind |
//!
//! `doctor` reports the disagreements. `recover` and `rejoin` register [`Identity::working_peer_urls`].

use std::collections::BTreeMap;
use std::path::PathBuf;

use quorate_etcd_files::rows::Member;
use quorate_net::{host_of, is_loopback};
use serde::{Deserialize, Serialize};

use crate::examination::data;
use crate::examination::listeners::{self, CLIENT_LISTENERS, PEER_LISTENERS, Socket, socket_at};
use crate::installation::Installation;

pub const PEER_URLS: &str = "initial-advertise-peer-urls";
pub const CLIENT_URLS: &str = "advertise-client-urls";

/// What one source says about a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Entry {
    /// Settings have none.
    pub id: Option<u64>,
    /// Empty in a member list until an added member has served.
    pub name: String,
    pub peer_urls: Vec<String>,
    /// Empty in a member list until the member has served.
    pub client_urls: Vec<String>,
}

impl Entry {
    pub fn shares_peer_url(&self, urls: &[String]) -> bool {
        self.peer_urls.iter().any(|url| urls.contains(url))
    }
}

impl From<Member> for Entry {
    fn from(Member { id, name, peer_urls, client_urls, .. }: Member) -> Self {
        Self { id: Some(id), name, peer_urls, client_urls }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Identity {
    pub settings: Entry,
    /// If not, the peer URLs of `settings` follow from its listeners.
    pub has_peer_url_setting: bool,
    /// Its own record in its data.
    pub data: Option<Entry>,
    /// The other members in its data.
    pub others: Vec<Entry>,
    /// Its entry in the cluster's member list.
    pub listed: Option<Entry>,
    pub peer_listeners: Vec<String>,
    pub client_listeners: Vec<String>,
    /// For its peer URLs in every source, and for the client URLs in its settings.
    pub sockets: BTreeMap<String, Socket>,
    /// For each of those that is a dead end, the advice that makes it listen there.
    pub advice_to_listen: BTreeMap<String, String>,
    /// The directories of its data, if that holds nothing but the list of founders.
    pub unused_dirs: Vec<PathBuf>,
}

impl Identity {
    /// Reads the member's settings and its data.
    pub fn read(member: &Installation) -> Self {
        let own_id = data::stored_ids(member).map(|(_, id)| id);
        let stored = data::stored_members(member).into_iter().map(Entry::from);
        Self {
            unused_dirs: data::unused_dirs(member),
            ..Self::new(member, own_id, stored.collect())
        }
    }

    /// `stored` are the members in its data, and `own_id` is the ID in its log.
    pub fn new(member: &Installation, own_id: Option<u64>, mut stored: Vec<Entry>) -> Self {
        let settings = Entry {
            id: None,
            name: member.name.clone(),
            peer_urls: member.peer_urls.clone(),
            client_urls: member.advertised_client_urls.clone(),
        };
        // The log may be lost.
        let is_alike =
            |it: &Entry| it.name == settings.name || it.shares_peer_url(&settings.peer_urls);
        let own = match own_id {
            Some(_) => stored.iter().position(|it| it.id == own_id),
            None => stored.iter().position(is_alike),
        };
        let listeners =
            |setting| listeners::of(member, setting).into_iter().map(str::to_owned).collect();
        let mut table = Self {
            has_peer_url_setting: !member.value(PEER_URLS).is_empty(),
            data: own.map(|at| stored.remove(at)),
            others: stored,
            peer_listeners: listeners(PEER_LISTENERS),
            client_listeners: listeners(CLIENT_LISTENERS),
            settings,
            ..Self::default()
        };
        if !member.value(CLIENT_URLS).is_empty() {
            table.try_urls(member, CLIENT_LISTENERS, &member.advertised_client_urls);
        }
        let stored_urls = table.data.clone().unwrap_or_default().peer_urls;
        table.try_urls(member, PEER_LISTENERS, &[&member.peer_urls[..], &stored_urls].concat());
        table
    }

    /// Adds its entry in the cluster's member list.
    pub fn add_listed(&mut self, member: &Installation, listed: Entry) {
        self.try_urls(member, PEER_LISTENERS, &listed.peer_urls);
        self.listed = Some(listed);
    }

    fn try_urls(&mut self, member: &Installation, setting: &'static str, urls: &[String]) {
        for url in urls {
            if self.sockets.contains_key(url) {
                continue;
            }
            let socket = socket_at(member, setting, url);
            self.sockets.insert(url.clone(), socket);
            if socket.is_dead_end() {
                let advice = listeners::advice_to_listen(member, setting, url);
                self.advice_to_listen.extend(advice.map(|advice| (url.clone(), advice)));
            }
        }
    }

    /// The best socket behind these URLs. `None` if none of them was tried.
    pub fn socket(&self, urls: &[String]) -> Option<Socket> {
        urls.iter().filter_map(|url| self.sockets.get(url).copied()).min()
    }

    /// The entry by which its peers dial it.
    pub fn registered(&self) -> Option<&Entry> {
        self.listed.as_ref().or(self.data.as_ref())
    }

    /// The peer URLs that it should be registered with. The server ignores those in its settings once it has data, so they
    /// may be stale, and count only if the registered ones cannot be right.
    pub fn working_peer_urls(&self) -> &[String] {
        match self.registered() {
            Some(registered) if !self.has_left(registered) => &registered.peer_urls,
            _ => &self.settings.peer_urls,
        }
    }

    fn has_left(&self, registered: &Entry) -> bool {
        let is_reachable = |entry: &Entry| entry.peer_urls.iter().any(|url| !is_loopback(url));
        // A package starts its member on loopback before the operator has configured it.
        if is_reachable(&self.settings) && !is_reachable(registered) {
            return true;
        }
        let Some(configured) = self.socket(&self.settings.peer_urls) else { return false };
        match self.socket(&registered.peer_urls) {
            None | Some(Socket::Own | Socket::Forwarded) => false,
            // A firewall rule may forward one port to another.
            Some(Socket::OtherScheme | Socket::Closed) => {
                let has_same_host = |url: &String| {
                    registered.peer_urls.iter().any(|old| host_of(old) == host_of(url))
                };
                configured == Socket::Own
                    && is_reachable(&self.settings) == is_reachable(registered)
                    && (self.has_peer_url_setting
                        || !self.settings.peer_urls.iter().any(has_same_host))
            }
            // It may be behind NAT, unless more than its listener has changed.
            Some(Socket::Foreign) => {
                configured != Socket::Foreign
                    && (self.has_peer_url_setting
                        || registered.name != self.settings.name
                        || self.has_left_client_address(registered))
            }
        }
    }

    /// Whether it has served clients at the address of its peer URL, and no longer advertises that.
    fn has_left_client_address(&self, registered: &Entry) -> bool {
        let hosts = Vec::from_iter(registered.peer_urls.iter().map(|url| host_of(url)));
        let is_there =
            |entry: &Entry| entry.client_urls.iter().any(|url| hosts.contains(&host_of(url)));
        let is_advertised = self.settings.client_urls.iter().any(|url| !is_loopback(url));
        is_there(registered) && is_advertised && !is_there(&self.settings)
    }

    /// The member whose data it has, as after a disk or a virtual machine was cloned. Its data then lists this host's peer
    /// URL for another member than itself.
    pub fn data_owner(&self) -> Option<&Entry> {
        let is_other =
            self.others.iter().any(|other| other.shares_peer_url(&self.settings.peer_urls));
        self.data.as_ref().filter(|own| is_other && self.has_left(own))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::examination::samples::member;

    fn entry(id: u64, name: &str, host: &str) -> Entry {
        Entry {
            id: Some(id),
            name: name.to_owned(),
            peer_urls: vec![format!("http://{host}:9")],
            client_urls: vec![format!("http://{host}:13")],
        }
    }

    /// A wildcard is local on any host, without being a loopback address. 192.0.2.0/24 is reserved.
    #[test]
    fn the_data_names_the_peer_url_unless_that_cannot_work() {
        let here = "http://0.0.0.0:19";
        for (has_setting, listener, stored, has_left) in [
            (true, "http://0.0.0.0:19", "0.0.0.0", true),
            (false, "http://0.0.0.0:19", "0.0.0.0", false),
            (true, "http://0.0.0.0:9", "0.0.0.0", false),
            (true, "http://0.0.0.0:37", "0.0.0.0", false),
            (true, "http://0.0.0.0:19", "192.0.2.1", true),
            (false, "http://0.0.0.0:19", "192.0.2.1", false),
            (false, "http://0.0.0.0:19", "localhost", true),
        ] {
            let mut member = member(&[
                (PEER_LISTENERS, listener),
                (PEER_URLS, if has_setting { here } else { "" }),
            ]);
            member.peer_urls = vec![here.to_owned()];
            let table = Identity::new(&member, Some(1), vec![entry(1, "m1", stored)]);
            assert_eq!(table.working_peer_urls() == [here], has_left, "{table:#?}");
        }
    }

    #[test]
    fn a_member_without_initial_flags_has_moved_with_its_client_url() {
        for (clients, has_left) in [("http://0.0.0.0:13", true), ("http://192.0.2.1:13", false)] {
            let mut member =
                member(&[(PEER_LISTENERS, "http://0.0.0.0:9"), (CLIENT_URLS, clients)]);
            member.peer_urls = vec!["http://0.0.0.0:9".to_owned()];
            let table = Identity::new(&member, Some(1), vec![entry(1, "m1", "192.0.2.1")]);
            assert_eq!(table.working_peer_urls() == member.peer_urls, has_left);
        }
    }

    #[test]
    fn another_hosts_url_never_replaces_one_of_this_host() {
        let member =
            member(&[(PEER_LISTENERS, "http://0.0.0.0:19"), (PEER_URLS, "http://192.0.2.2:9")]);
        let stored = vec![entry(1, "m1", "0.0.0.0"), entry(2, "m2", "192.0.2.2")];
        let table = Identity::new(&member, Some(1), stored);
        assert_eq!(table.working_peer_urls(), ["http://0.0.0.0:9"]);
        assert_eq!(table.data_owner(), None);
    }

    #[test]
    fn cloned_data_is_told_from_cloned_settings() {
        let stored = vec![entry(1, "m1", "0.0.0.0"), entry(2, "m2", "192.0.2.2")];
        for (own_id, url, owner) in [
            (1, "http://0.0.0.0:9", None),
            (2, "http://0.0.0.0:9", Some("m2")),
            (1, "http://192.0.2.2:9", None),
        ] {
            let member = member(&[(PEER_LISTENERS, "http://0.0.0.0:9"), (PEER_URLS, url)]);
            let table = Identity::new(&member, Some(own_id), stored.clone());
            assert_eq!(table.data_owner().map(|it| it.name.as_str()), owner);
        }
    }
}
