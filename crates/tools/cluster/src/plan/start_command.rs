//! Builds the command line that starts a new member with the settings of the existing ones.

use quorate_net::{MemberUrl, listen_urls};

use super::command::quote;
use quorate_observe::{ClusterSnapshot, MemberId, MemberSnapshot, is_same, runs_quorate};

const CLIENT_TLS: [&str; 3] = ["cert-file", "key-file", "trusted-ca-file"];
const PEER_TLS: [&str; 3] = ["peer-cert-file", "peer-key-file", "peer-trusted-ca-file"];
/// A placeholder for the operator to fill in.
const BALANCER_TARGET: &str = "URL_THAT_THE_BALANCER_FORWARDS_TO";

/// A member that is about to be added.
pub(super) struct NewMember<'a> {
    pub cluster: &'a ClusterSnapshot,
    /// The member that it replaces.
    pub replaces: Option<MemberId>,
    pub name: &'a str,
    pub peer_urls: &'a [String],
}

impl NewMember<'_> {
    /// Uses the same binary as the others, because etcd and Quorate members cannot form one cluster. Both accept the
    /// same flags.
    pub(super) fn start_command(&self) -> String {
        let name = self.name;
        let pairs = |name: &str, urls: &[String]| -> Vec<String> {
            urls.iter().map(|url| format!("{name}={url}")).collect()
        };
        let mut initial: Vec<String> =
            self.others().flat_map(|member| pairs(&member.name, &member.peer_urls)).collect();
        initial.extend(pairs(name, self.peer_urls));
        let client_urls = self.client_urls();
        let mut flags = vec![
            format!("--name={name}"),
            format!("--data-dir={}", self.data_dir()),
            format!("--initial-cluster={}", initial.join(",")),
            "--initial-cluster-state=existing".to_owned(),
            format!("--initial-advertise-peer-urls={}", self.peer_urls.join(",")),
            format!("--listen-peer-urls={}", listen_urls(self.peer_urls)),
            format!("--advertise-client-urls={}", client_urls.join(",")),
            format!("--listen-client-urls={}", self.listen_client_urls()),
        ];
        flags.extend(self.quota().map(|bytes| format!("--quota-backend-bytes={bytes}")));
        flags.extend(self.feature_gates().map(|gates| format!("--feature-gates={gates}")));
        for (urls, names) in [(&client_urls[..], CLIENT_TLS), (self.peer_urls, PEER_TLS)] {
            if uses_tls(urls) {
                flags.extend(names.map(|flag| format!("--{flag}=FILE")));
            }
        }
        let flags: Vec<String> = flags.iter().map(quote).collect();
        let program = self.cluster.members.iter().find_map(|member| member.program.last());
        format!("{} {}", program.map_or("etcd", String::as_str), flags.join(" "))
    }

    /// Tells the operator which settings the start command lacks.
    pub(super) fn unobservable_settings(&self) -> String {
        let mut settings = Vec::new();
        if self.listen_client_urls() == BALANCER_TARGET {
            settings.push("--listen-client-urls (with this member's address)");
        }
        if self.quota().is_none() {
            settings.push("--quota-backend-bytes");
        }
        if uses_tls(self.peer_urls) || uses_tls(&self.client_urls()) {
            settings.extend(["the TLS files", "--client-cert-auth", "--peer-client-cert-auth"]);
        }
        settings.extend([
            "--heartbeat-interval",
            "--election-timeout",
            "--auto-compaction-*",
            "--max-request-bytes",
            "--max-txn-ops",
            "--auth-token",
            "--listen-metrics-urls",
        ]);
        format!(
            "The start command omits settings that members do not report. Copy them from another member's \
             configuration: {}, and any other flag set there.",
            settings.join(", ")
        )
    }

    /// A placeholder if the member advertises a load balancer, whose address it cannot listen on.
    fn listen_client_urls(&self) -> String {
        let balanced =
            self.cluster.members.iter().filter(|member| self.cluster.is_behind_balancer(member));
        let (mut balancers, urls) =
            (balanced.filter_map(|member| member.endpoint.as_ref()), self.client_urls());
        match balancers.any(|balancer| urls.iter().any(|url| is_same(url, balancer))) {
            true => BALANCER_TARGET.to_owned(),
            false => listen_urls(&urls),
        }
    }

    fn others(&self) -> impl Iterator<Item = &MemberSnapshot> {
        self.cluster.members.iter().filter(|member| Some(member.id) != self.replaces)
    }

    /// The largest quota in the cluster. With a smaller quota, the new member would raise NOSPACE early, which stops
    /// writes on all members.
    fn quota(&self) -> Option<u64> {
        self.cluster.members.iter().filter_map(|member| member.db_quota.last().copied()).max()
    }

    /// The feature gates that are enabled on all other members. `None` for Quorate, which can behave more strictly when
    /// a gate is set explicitly.
    fn feature_gates(&self) -> Option<String> {
        let gates = self.others().next().filter(|first| !runs_quorate(first))?.features.last()?;
        let is_on_all = |gate: &&String| {
            self.others().all(|member| member.features.last().is_none_or(|on| on.contains(gate)))
        };
        let gates: Vec<String> =
            gates.iter().filter(is_on_all).map(|gate| format!("{gate}=true")).collect();
        (!gates.is_empty()).then(|| gates.join(","))
    }

    /// The new member's data directory. It is never the default directory of the replaced member, whose data has to
    /// stay untouched.
    fn data_dir(&self) -> String {
        match self.replaced().filter(|old| old.name == self.name || old.name.is_empty()) {
            Some(old) => format!("{}-replaces-{}.etcd", self.name, old.id),
            None => format!("{}.etcd", self.name),
        }
    }

    fn replaced(&self) -> Option<&MemberSnapshot> {
        self.cluster.member(self.replaces?)
    }

    /// The old member's client URLs if its peer URLs are reused. Otherwise the URL is built from the peer host, with
    /// the same offset between peer and client port as on the other members. That avoids port clashes between members
    /// on one host.
    fn client_urls(&self) -> Vec<String> {
        let is_in_place =
            |old: &&MemberSnapshot| old.peer_urls == self.peer_urls && !old.client_urls.is_empty();
        if let Some(old) = self.replaced().filter(is_in_place) {
            return old.client_urls.clone();
        }
        let scheme_and_offset = self.cluster.members.iter().find_map(|member| {
            let (scheme, _, client_port) = url_parts(member.client_urls.first()?)?;
            Some((scheme, client_port - url_parts(member.peer_urls.first()?)?.2))
        });
        let (scheme, offset) = scheme_and_offset.unwrap_or(("http", -1));
        let urls = self.peer_urls.iter().filter_map(|url| url_parts(url));
        urls.map(|(_, host, port)| format!("{scheme}://{host}:{}", port + offset)).collect()
    }
}

fn uses_tls(urls: &[String]) -> bool {
    urls.iter().any(|url| url.starts_with("https://"))
}

/// The scheme, host and port. The port is signed, because the offset between two ports can be negative.
fn url_parts(url: &str) -> Option<(&str, &str, i32)> {
    let url = MemberUrl::new(url);
    Some((url.scheme?, url.host, url.port?.into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_observe::{Value, samples};

    fn new_member<'a>(cluster: &'a ClusterSnapshot, peer_urls: &'a [String]) -> NewMember<'a> {
        NewMember { cluster, replaces: None, name: "n4", peer_urls }
    }

    /// When members share a host, the new member gets its own client port.
    #[test]
    fn new_member_avoids_used_ports() {
        let mut cluster = samples::healthy();
        for (at, member) in (1..).zip(&mut cluster.members) {
            member.client_urls = vec![format!("https://127.0.0.1:{at}2379/")];
            member.peer_urls = vec![format!("https://127.0.0.1:{at}2380")];
        }
        let peer_urls = ["https://127.0.0.1:42380".to_owned()];
        assert_eq!(new_member(&cluster, &peer_urls).client_urls(), ["https://127.0.0.1:42379"]);
    }

    /// `--cluster` would compare one member's hash with itself, and the balancer's port is taken.
    #[test]
    fn a_repair_does_not_take_an_advertised_balancer_for_a_member() {
        let (mut cluster, balancer) = (samples::healthy(), "http://10.0.0.100:2379");
        for member in &mut cluster.members {
            (member.client_urls, member.endpoint) = (vec![balancer.into()], Some(balancer.into()));
        }
        let plan = super::super::repair::repair(&cluster, cluster.members[2].id, None, &[]);
        let last_with = |word| {
            let mut commands = plan.steps.iter().map(|step| &step.command);
            commands.rfind(|command| command.contains(word)).expect(word)
        };
        let start = last_with("--initial-cluster-state");
        assert!(start.contains(&format!("--listen-client-urls={BALANCER_TARGET}")), "{start}");
        let own = "=http://10.0.0.1:2379,http://10.0.0.2:2379,URL_OF_NEW_MEMBER ";
        assert!(last_with("hashkv").contains(own), "{}", last_with("hashkv"));
    }

    #[test]
    fn settings_are_carried_over_or_reported_as_unknown() {
        let (mut cluster, peer_urls) = (samples::healthy(), ["http://n4.example:2380".to_owned()]);
        cluster.members[1].db_quota = Value::Known(8 << 30);
        let gates = Value::Known(vec!["LeaseCheckpoint".to_owned()]);
        cluster.members.iter_mut().for_each(|member| member.features = gates.clone());
        let new = new_member(&cluster, &peer_urls);
        assert!(new.start_command().contains(" --feature-gates=LeaseCheckpoint=true"));
        assert!(new.start_command().contains(" --quota-backend-bytes=8589934592"));
        assert!(new.start_command().contains(" --listen-peer-urls=http://0.0.0.0:2380 "));
        assert!(!new.unobservable_settings().contains("--quota"));
        let unknown = Value::unknown("no metrics");
        cluster.members.iter_mut().for_each(|member| member.db_quota = unknown.clone());
        let new = new_member(&cluster, &peer_urls);
        assert!(!new.start_command().contains("--quota"));
        assert!(new.unobservable_settings().contains("--quota-backend-bytes"));
    }
}
