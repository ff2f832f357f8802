//! Where a member is expected, and who says so.

use quorate_net::{host_of, is_loopback, is_wildcard, lookup_host_blocking};

use crate::address::client_addresses;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// Empty if only a URL is known.
    pub name: String,
    pub peer_urls: Vec<String>,
    pub client_urls: Vec<String>,
    pub listed_by: ListedBy,
}

/// From the most to the least reliable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ListedBy {
    /// The operator has named its host, or is logged in to it.
    Operator,
    /// A member's data.
    Data,
    /// A recovery on this host, which did not reach it.
    Recovery,
    /// A backup. The member may have been removed since.
    Backup,
    /// A member's settings, which etcd ignores once it has data. They may be years out of date.
    Settings,
}

impl Address {
    /// The URLs to try from another host. The client URLs come first.
    pub fn urls(&self) -> Vec<String> {
        let mut urls = self.endpoints();
        urls.extend(self.peer_urls.iter().cloned());
        urls.retain(|url| !is_wildcard(url));
        // A loopback URL would reach this host instead of the member.
        if !urls.iter().all(|url| is_loopback(url)) {
            urls.retain(|url| !is_loopback(url));
        }
        urls
    }

    pub fn endpoints(&self) -> Vec<String> {
        client_addresses(&self.client_urls, &self.peer_urls)
    }

    /// The name or IP address of its host.
    pub fn host(&self) -> &str {
        let urls = || self.peer_urls.iter().chain(&self.client_urls);
        urls().find(|url| !is_loopback(url)).or(urls().next()).map_or("", |url| host_of(url))
    }

    /// People log in by name, and their ssh config and known hosts follow that. So a member's name is preferred if it leads to
    /// the member's address. Blocks.
    pub fn login_host(&self) -> &str {
        let lookup = |name: &str| lookup_host_blocking(name, 0).unwrap_or_default();
        let own = lookup(self.host());
        let is_host_name =
            !self.name.is_empty() && lookup(&self.name).iter().any(|found| own.contains(found));
        if is_host_name { &self.name } else { self.host() }
    }

    pub fn label(&self) -> &str {
        if self.name.is_empty() { self.host() } else { &self.name }
    }

    /// Names are not compared, because a replacement often takes the name of a host that may return.
    /// Nor are client URLs if it can be avoided, because members may all advertise their load balancer's.
    pub fn is_same(&self, other: &Self) -> bool {
        if self.peer_urls.is_empty() || other.peer_urls.is_empty() {
            return self.urls().iter().any(|url| other.urls().contains(url));
        }
        self.peer_urls.iter().any(|url| other.peer_urls.contains(url))
    }
}
