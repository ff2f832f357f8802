//! Disagreements between the sources of a member's [`Identity`], once it has data. Each names the source to change.

use quorate_advice::text::printable;
use quorate_advice::{Flag, Title};
use quorate_host::examination::tls::CLIENT_CA;
use quorate_host::examination::{
    CLIENT_LISTENERS, CLIENT_URLS, Fault, Identity, Next, PEER_LISTENERS, PEER_URLS, Socket, State,
    Weight,
};
use quorate_net::{MemberUrl, is_loopback};
use quorate_observe::{
    ClusterSnapshot, HostMember, MemberId, MemberSnapshot, MemberState, Port, Reach,
};

use super::fix::{about, lesser};
use crate::findings::quorum::public_endpoint;
use crate::findings::recovery::if_gone_for_good;
use crate::findings::step::{self, has_peers};
use crate::findings::{Finding, Nature, Remedy, Severity, Topic};
use crate::plan::{Etcdctl, Operation};

pub(super) const BORROWED_DATA: &str = "borrowed-data";

const DEFAULT_CLIENT_PORT: u16 = 2379;

fn list(urls: &[String]) -> String {
    printable(urls.join(",").as_bytes())
}

/// Two servers with one ID disturb each other.
pub(super) fn borrowed_data(cluster: &ClusterSnapshot, local: &HostMember) -> Option<Fault> {
    let table = &local.examined.identity;
    let owner = table.data_owner()?;
    let evidence = format!(
        "Its data is that of the member at {}, and its settings have {}",
        list(&owner.peer_urls),
        list(&table.settings.peer_urls)
    );
    let fault = Fault::new(BORROWED_DATA, "it has another member's data").evidence(evidence);
    // The original crashes once the leader expects the entries of it that the copy has acknowledged.
    let is_down = |url: &String| {
        cluster.audit.ports.peer_ports.get(url).is_some_and(|port| *port != Port::Open)
    };
    if local.examined.state == State::Running && owner.peer_urls.iter().all(is_down) {
        let fix = "That member is down, and this copy may vote in its place. Keep it running, and take a backup first. Do not \
                   start the original again: it would lack any write that the copy has acknowledged.";
        return Some(Fault { next: Next::Nothing, ..fault.fix(fix) });
    }
    let fix = "That happens when a disk or a virtual machine is cloned. If `--data-dir` is wrong, correct only that.";
    Some(Fault { next: Next::Replace, ..fault.fix(fix) })
}

/// Adds the steps for a running copy whose original is down. The quorum may need its vote, so it keeps running, and becomes
/// that member. The entry of this host's former member has to go first, because it has the same peer URL.
pub(super) fn take_originals_place(
    cluster: &ClusterSnapshot,
    local: &HostMember,
    finding: Finding,
) -> Finding {
    if cluster.reachability().quorum != Reach::Working {
        return if_gone_for_good(cluster, finding.and("Start the other members that are down."));
    }
    let table = &local.examined.identity;
    let Some(original) = table.data.as_ref().and_then(|own| cluster.member(MemberId(own.id?)))
    else {
        return finding;
    };
    let peer_urls = &table.settings.peer_urls;
    let is_displaced = |it: &&MemberSnapshot| {
        it.id != original.id && it.peer_urls.iter().any(|url| peer_urls.contains(url))
    };
    let tool = Etcdctl::of(cluster);
    let guarded = Flag::Guarded.as_ref();
    let remove = cluster.members.iter().find(is_displaced);
    let remove = remove.map(|it| tool.step(&["member", "remove", &it.id.to_string(), guarded]));
    let urls = format!("{}={}", Flag::PeerUrls, peer_urls.join(","));
    let update = tool.step(&["member", "update", &original.id.to_string(), &urls, guarded]);
    let register = Title::when("the original is stopped", "make the copy that member");
    let rejoin = step::rejoin(cluster, None, public_endpoint(cluster));
    finding.steps(cluster, register, remove.into_iter().chain([update])).steps(
        cluster,
        Title::then("join from the original's host, or a new one"),
        [rejoin],
    )
}

/// For a member that runs.
pub(super) fn findings(cluster: &ClusterSnapshot, local: &HostMember) -> Vec<Finding> {
    let peers = unregistered(cluster, local).or_else(|| {
        let fault = closed_peer_url(cluster, local)?;
        let finding = with_registration(cluster, local, lesser(cluster, local, &fault));
        Some(Finding { nature: Nature::Cause, ..finding })
    });
    let peers = peers.or_else(|| Some(lesser(cluster, local, &unfinished_tls(cluster, local)?)));
    let clients = overwritten(cluster, local).or_else(|| closed_client_url(cluster, local));
    let clients = clients.map(|fault| lesser(cluster, local, &fault));
    peers.into_iter().chain(clients).collect()
}

/// A member works with an outdated peer URL, over the connections that it opens itself. But no new member can join it.
fn unregistered(cluster: &ClusterSnapshot, local: &HostMember) -> Option<Finding> {
    let listed = cluster.member(local.id?).filter(|_| local.has_moved)?;
    let table = &local.examined.identity;
    // A listener alone may be mistyped, and is put back as easily as a URL is registered.
    let adds_tls = has_tls(&table.settings.peer_urls) && !has_tls(&listed.peer_urls);
    let is_meant = table.has_peer_url_setting || adds_tls || !is_dead_end(table, &listed.peer_urls);
    if !is_meant || cluster.reachability().quorum != Reach::Working {
        return None;
    }
    let peer_urls = local.examined.peer_urls.clone();
    let severity = if cluster.members.len() > 1 { Severity::Warning } else { Severity::Info };
    let change = if adds_tls { "now uses TLS" } else { "has moved" };
    let title = &format!(" {change}, but is still registered at its old peer URL");
    let finding = about(local, "peer-url", severity, title)
        .evidence(format!(
            "{} is unreachable, and its settings have {}",
            list(&listed.peer_urls),
            list(&peer_urls)
        ))
        .advice("Register the new URL. Until then, no member can be added or replaced.")
        .remedy(Remedy::by_plan(
            cluster,
            "register it",
            Operation::UpdatePeerUrls { member: listed.id, peer_urls },
        ));
    Some(Finding { nature: Nature::Cause, topic: Some(Topic::WrongAddress), ..finding })
}

fn has_tls(urls: &[String]) -> bool {
    urls.iter().any(|url| MemberUrl::new(url).is_tls())
}

fn with_tls(urls: &[String]) -> String {
    urls.join(",").replace("http://", "https://")
}

fn is_dead_end(table: &Identity, urls: &[String]) -> bool {
    table.socket(urls).is_some_and(Socket::is_dead_end)
}

/// This host has the address at which its peers dial it, so it can listen there without any change of the cluster.
pub(super) fn closed_peer_url(cluster: &ClusterSnapshot, local: &HostMember) -> Option<Fault> {
    let found = &local.examined;
    let table = &found.identity;
    let registered = &table.registered()?.peer_urls;
    // The loopback URL of a package's first start is registered anew instead.
    let is_default =
        registered.iter().all(|url| is_loopback(url)) && table.working_peer_urls() != registered;
    let url = registered.first().filter(|_| is_dead_end(table, registered) && !is_default)?;
    let fault = Fault::new(PEER_LISTENERS, "it does not listen at its peer URL").evidence(format!(
        "It is registered at {}, and listens at {}",
        list(registered),
        list(&table.peer_listeners)
    ));
    if tls_registration(cluster, local).is_some() {
        let cause = "it now uses TLS, but is still registered at its old peer URL".to_owned();
        let next = if found.state == State::Running { Next::Nothing } else { Next::Start };
        return Some(Fault { cause, next, ..fault.fix("Register the URL in its settings.") });
    }
    let fault =
        fault.fix(keeping_tls(cluster, local, registered, table.advice_to_listen.get(url)?));
    let weight = if has_peers(cluster, found) { Weight::Warning } else { Weight::Note };
    Some(Fault { next: Next::Edit(PEER_LISTENERS.to_owned()), weight, ..fault })
}

/// The update that is all that a member lacks to use TLS with its peers.
fn tls_registration(cluster: &ClusterSnapshot, local: &HostMember) -> Option<Operation> {
    let table = &local.examined.identity;
    let listed = cluster.member(local.id?)?;
    let peer_urls = table.settings.peer_urls.clone();
    let is_ready = advertises_tls(table)
        && !has_tls(&listed.peer_urls)
        && table.socket(&peer_urls).is_some_and(|socket| socket <= Socket::Forwarded)
        && cluster.reachability().quorum == Reach::Working;
    is_ready.then_some(Operation::UpdatePeerUrls { member: listed.id, peer_urls })
}

/// Adds the step that the fault of [`closed_peer_url`] may call for. It comes before any start.
pub(super) fn with_registration(
    cluster: &ClusterSnapshot,
    local: &HostMember,
    mut finding: Finding,
) -> Finding {
    if let Some(update) = tls_registration(cluster, local) {
        finding.remedies.insert(0, Remedy::by_plan(cluster, "register it", update));
    }
    finding
}

fn advertises_tls(table: &Identity) -> bool {
    table.has_peer_url_setting && has_tls(&table.settings.peer_urls)
}

/// `listen` would turn TLS off if the operator has just turned it on. Only a cluster without a quorum needs that, and the
/// advertised URL then keeps the change on record for [`unfinished_tls`].
fn keeping_tls(
    cluster: &ClusterSnapshot,
    local: &HostMember,
    registered: &[String],
    listen: &str,
) -> String {
    let found = &local.examined;
    let table = &found.identity;
    if has_tls(registered) || !has_tls(&table.peer_listeners) {
        return listen.to_owned();
    }
    let advertise = found.places.edits(&[(PEER_URLS, with_tls(registered))]);
    if cluster.reachability().quorum == Reach::Working {
        let secure = table.settings.peer_urls.first().filter(|url| MemberUrl::new(url).is_tls());
        let edit = match secure.and_then(|url| table.advice_to_listen.get(url)) {
            Some(listen_securely) if table.has_peer_url_setting => listen_securely,
            _ => &advertise,
        };
        return format!("{edit} After the restart, `doctor` shows how to register that URL.");
    }
    let advertise = if advertises_tls(table) { "" } else { advertise.as_str() };
    format!(
        "Registering an https URL needs a quorum, so its peer traffic has to be unencrypted once more. {listen} {advertise} \
         Once the cluster serves, `doctor` shows how to turn TLS on, for one member at a time."
    )
}

/// The second half of [`keeping_tls`].
fn unfinished_tls(cluster: &ClusterSnapshot, local: &HostMember) -> Option<Fault> {
    let found = &local.examined;
    let table = &found.identity;
    let registered = &table.listed.as_ref()?.peer_urls;
    let is_unfinished =
        advertises_tls(table) && !has_tls(registered) && !has_tls(&table.peer_listeners);
    if !is_unfinished
        || !has_peers(cluster, found)
        || cluster.reachability().quorum != Reach::Working
    {
        return None;
    }
    let listen = table.advice_to_listen.get(table.settings.peer_urls.first()?)?;
    let fault = Fault::new("peer-tls", "its peer traffic is not encrypted, although its settings advertise TLS")
        .evidence(format!("It is registered at {}, and its settings have {}", list(registered), list(&table.settings.peer_urls)))
        .fix(format!("{listen} After the restart, run `doctor` here to register that URL, before you change another member."));
    Some(Fault { next: Next::Edit(PEER_LISTENERS.to_owned()), ..fault })
}

/// A member publishes its name and its client URLs once at each start. So does a server with a copy of its data.
fn overwritten(cluster: &ClusterSnapshot, local: &HostMember) -> Option<Fault> {
    let table = &local.examined.identity;
    let listed = table.listed.as_ref()?;
    if listed.name.is_empty() || listed.name == table.settings.name {
        return None;
    }
    let has_same_name =
        |other: &&MemberSnapshot| other.name == listed.name && Some(other.id) != local.id;
    cluster.members.iter().find(has_same_name)?;
    let fault = Fault::new("overwritten", "the cluster lists it with another member's name")
        .evidence(format!("It is listed as {} at {}", printable(listed.name.as_bytes()), list(&listed.client_urls)))
        .fix("A server with a copy of its data has done that. Once that server is stopped or has rejoined, restart this member.");
    Some(fault)
}

/// Clients that follow the member list dial the advertised URL.
fn closed_client_url(cluster: &ClusterSnapshot, local: &HostMember) -> Option<Fault> {
    let found = &local.examined;
    let table = &found.identity;
    let advertised = &table.settings.client_urls;
    let remote = Vec::from_iter(advertised.iter().filter(|url| !is_loopback(url)).cloned());
    let url = remote.first().filter(|_| is_dead_end(table, &remote))?;
    let (setting, fix) = match advertised_instead(cluster, local, url) {
        Some(right) => {
            let corrected = advertised.iter().map(|old| if old == url { &right } else { old });
            let value = Vec::from_iter(corrected.cloned()).join(",");
            (CLIENT_URLS, found.places.edits(&[(CLIENT_URLS, value)]))
        }
        None if may_open(cluster, local, url) => {
            (CLIENT_LISTENERS, table.advice_to_listen.get(url)?.clone())
        }
        None => return Some(local_clients(local)),
    };
    let fault =
        Fault::new(CLIENT_LISTENERS, "it does not listen at the URL that it advertises to clients")
            .evidence(format!(
                "It advertises {}, and listens at {}",
                list(advertised),
                list(&table.client_listeners)
            ))
            .fix(fix);
    // The only member's clients are told its address, and may all be on its host.
    let weight = if has_peers(cluster, found) { Weight::Warning } else { Weight::Note };
    Some(Fault { next: Next::Edit(setting.to_owned()), weight, ..fault })
}

/// Whether a listener at `url` lets nobody in whom the cluster keeps out now. A closed port may be the only protection.
fn may_open(cluster: &ClusterSnapshot, local: &HostMember, url: &str) -> bool {
    let found = &local.examined;
    if MemberUrl::new(url).is_tls() && found.certificates.contains_key(CLIENT_CA) {
        return true;
    }
    let is_as_open = |other: &MemberSnapshot| {
        let is_remote =
            |endpoint: &String| !is_loopback(endpoint) && !MemberUrl::new(endpoint).is_tls();
        Some(other.id) != local.id
            && other.state == MemberState::Healthy
            && other.endpoint.as_ref().is_some_and(is_remote)
    };
    cluster.members.iter().any(is_as_open)
}

/// A note, because that may be meant.
fn local_clients(local: &HostMember) -> Fault {
    let found = &local.examined;
    let listeners = &found.identity.client_listeners;
    let place = found.places.get(CLIENT_LISTENERS);
    let fix = format!(
        "If other hosts need it, set up TLS with client certificates, and give {} and {} in {} the same URL of this host.",
        place.form.name(CLIENT_LISTENERS),
        place.form.name(CLIENT_URLS),
        place.text
    );
    let cause = if listeners.iter().all(|url| is_loopback(url)) {
        "it accepts clients only from its own host"
    } else {
        "it accepts no clients at the URL that it advertises"
    };
    let fault = Fault::new("local-clients", cause)
        .evidence(format!("It listens at {}", list(listeners)))
        .fix(fix);
    Fault { next: Next::Edit(CLIENT_LISTENERS.to_owned()), weight: Weight::Note, ..fault }
}

/// The URL of its listener at that address, if that has the same port, or the port that the other members advertise.
fn advertised_instead(cluster: &ClusterSnapshot, local: &HostMember, url: &str) -> Option<String> {
    let wrong = MemberUrl::new(url);
    let others = cluster.members.iter().filter(|it| Some(it.id) != local.id);
    let urls = others.flat_map(|other| &other.client_urls);
    let mut usual = Vec::from_iter(urls.filter_map(|url| MemberUrl::new(url).port));
    if usual.is_empty() {
        usual.push(DEFAULT_CLIENT_PORT);
    }
    let listeners = &local.examined.identity.client_listeners;
    listeners.iter().find_map(|listener| {
        let (scheme, host, port) = MemberUrl::new(listener).http_parts()?;
        let is_there = host == wrong.host || quorate_net::is_wildcard(listener);
        let is_right = Some(port) == wrong.port || usual.contains(&port);
        (is_there && is_right).then(|| format!("{scheme}://{}:{port}", wrong.host))
    })
}
