//! The faults in the TLS files of a member and of its known clients.

use crate::examination::fault::Fault;
use crate::examination::files::not_mounted;
use crate::examination::reasons::{KEY, MISSING_FILE, Next, PEER_TLS};
use crate::examination::system::{changed_at, process_start};
use crate::examination::tls::{
    self, CLIENT_CA, Chain, Defect, Files, PEER, PEER_CA, PEER_CLIENT, Rejection, SERVER, Unusable,
};
use crate::installation::{ClientFiles, Installation, Kind, client_files};
use jiff::Timestamp;
use quorate_advice::Repair;
use quorate_advice::text::short_duration;
use quorate_net::{CertificateInfo, KeyError, MemberUrl, Role, host_of, is_local, is_loopback};
use serde::{Deserialize, Serialize};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The ID of the faults that keep clients out, but do not keep the member from starting.
pub(crate) const CLIENTS: &str = "client-certificate";

/// kubeadm's name for each certificate of etcd's CA, and its file, from the directory of the server's.
const KUBEADM_CERTIFICATES: [(&str, &str); 4] = [
    ("etcd-server", "server.crt"),
    ("etcd-peer", "peer.crt"),
    ("etcd-healthcheck-client", "healthcheck-client.crt"),
    ("apiserver-etcd-client", "../apiserver-etcd-client.crt"),
];
/// A certificate is due for renewal this long before it expires, or in the last tenth of a short life.
const RENEWAL_SECONDS: i64 = 30 * 86_400;

/// Why a running member accepts no client with TLS.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lockout {
    pub fault: Fault,
    /// It is about the CA, so the other members will have it too.
    pub is_shared: bool,
}

pub(crate) struct Checker<'a> {
    member: &'a Installation,
    pub files: Files,
}

impl<'a> Checker<'a> {
    pub(crate) fn new(member: &'a Installation) -> Self {
        Self { member, files: Files::read(member) }
    }

    fn get(&self, setting: &str) -> Option<&Chain> {
        self.files.certificates.get(setting)
    }

    /// Everything that could keep the member from its peers or its clients.
    pub(crate) fn all_faults(&self) -> Vec<Fault> {
        let member = self.member;
        let is_client_too = member.value(PEER_CLIENT).is_empty() && self.get(PEER_CA).is_some();
        let roles: &[Role] =
            if is_client_too { &[Role::Server, Role::Client] } else { &[Role::Server] };
        let with_peers = [
            self.own(PEER, roles, &member.peer_urls, Some(PEER_CA)),
            self.own(PEER_CLIENT, &[Role::Client], &[], Some(PEER_CA)),
        ];
        let with_clients = [
            self.expired_ca(),
            self.as_server(),
            self.own("client-cert-file", &[Role::Client], &[], Some(CLIENT_CA)),
        ];
        let rejected =
            with_peers.into_iter().filter(|_| tls::serves_peers(member)).chain(with_clients);
        distinct(self.unloadable().chain(rejected.flatten()).chain(self.of_clients()))
    }

    /// Of a member that serves, the ports show the certificates. These are the faults that they do not show.
    pub(crate) fn hidden_faults(&self) -> Vec<Fault> {
        let unloadable = self.unloadable().map(without_restart);
        let moved = self.as_server().filter(|_| self.is_for_another_address());
        distinct(unloadable.chain(self.expired_ca()).chain(moved).chain(self.of_clients()))
    }

    /// For a member that has been running since `started`, and has failed a handshake with the certificate `presented`.
    pub(crate) fn lockout(
        &self,
        started: Option<Timestamp>,
        presented: Option<&Path>,
    ) -> Option<Lockout> {
        let own = || {
            let has_expired = tls::has_expired(&self.get(SERVER)?.leaf());
            let fault = self.as_server().filter(|_| has_expired)?;
            Some(Lockout { fault, is_shared: false })
        };
        let shared = |fault| Lockout { fault, is_shared: true };
        let stale = || self.stale_ca(started?, presented?).map(shared);
        self.expired_ca().map(shared).or_else(own).or_else(stale)
    }

    /// The files that this user may not read.
    pub(crate) fn denied(&self) -> impl Iterator<Item = &PathBuf> {
        let files = self.files.unusable.iter().map(|(_, file)| file);
        files.filter(|file| file.defect.is_denial()).map(|file| &file.path)
    }

    pub(crate) fn unloadable(&self) -> impl Iterator<Item = Fault> {
        let is_used = |setting: &str| {
            tls::is_needed_to_start(setting)
                && (!setting.starts_with("peer-") || tls::serves_peers(self.member))
        };
        let files = self.files.unusable.iter().filter(move |(setting, _)| is_used(setting));
        files.filter_map(|(setting, file)| {
            let fault = cannot_load(&label(setting), file)?;
            let is_missing = fault.id == MISSING_FILE.id;
            is_missing
                .then(|| not_mounted(self.member, self.member.value(setting)))
                .flatten()
                .or(Some(fault))
        })
    }

    /// A member reads its CAs only when it starts, so it still has the old ones.
    pub(crate) fn replaced_peer_ca(&self) -> Option<Fault> {
        let cas = self.get(PEER_CA).filter(|_| tls::serves_peers(self.member))?;
        changed_at(&cas.path).filter(|at| Some(*at) > self.member.pid.and_then(process_start))?;
        let chain = self.get(PEER)?;
        let rejection = chain.verify(&[], None, Some(cas)).err();
        let rejection = rejection.filter(|it| matches!(it, Rejection::OtherCa(_)))?;
        Some(Fault {
            needs_peers: true,
            ..self.rejected(PEER_TLS.id, &label(PEER), chain, &rejection)
        })
    }

    /// The connections that it has open were made with an earlier certificate.
    pub(crate) fn lacks_client_usage(&self) -> Option<Fault> {
        let is_client_too =
            self.member.value(PEER_CLIENT).is_empty() && self.get(PEER_CA).is_some();
        let chain = self.get(PEER).filter(|_| is_client_too && tls::serves_peers(self.member))?;
        let info =
            Some(chain.leaf()).filter(|info| info.usage.is_some_and(|it| !it.client_auth))?;
        let cause = "after a restart, its peers would reject it: its peer certificate does not allow clientAuth";
        let fault = Fault::new(PEER_TLS.id, cause)
            .evidence(describe(&chain.path, &info))
            .fix("Reissue it with both serverAuth and clientAuth. Replace the files of --peer-cert-file and --peer-key-file.");
        Some(Fault { needs_peers: true, ..without_restart(fault) })
    }

    /// The command that renews every certificate of etcd's CA that is due on this host, if its installer has one.
    pub(crate) fn renewal(&self) -> Option<Repair> {
        let dir = self.get(SERVER)?.path.parent().filter(|_| self.member.kind == Kind::Kubeadm)?;
        let is_due = |(_, file): &(&str, &str)| {
            Chain::read(&dir.join(file)).is_ok_and(|chain| is_due(&chain.leaf()))
        };
        let name = match Vec::from_iter(KUBEADM_CERTIFICATES.into_iter().filter(is_due))[..] {
            [] => return None,
            [(name, _)] => name,
            // kubeadm has issued the others of the node on the same day.
            _ => "all",
        };
        Some(Repair::KubeadmRenew(name.to_owned()))
    }

    /// Its server certificate may have another CA than its clients'.
    fn as_server(&self) -> Option<Fault> {
        self.own(SERVER, &[Role::Server], &self.member.advertised_client_urls, None)
    }

    /// Whether it advertises an address of this host, with a certificate for an address of another.
    fn is_for_another_address(&self) -> bool {
        let Some(info) = self.get(SERVER).map(Chain::leaf) else { return false };
        let is_lacking = |url: &String| {
            MemberUrl::new(url).ip().is_some()
                && !is_loopback(url)
                && is_local(url)
                && !info.is_valid_for(host_of(url))
        };
        let is_elsewhere =
            |ip: std::net::IpAddr| !ip.is_loopback() && std::net::UdpSocket::bind((ip, 0)).is_err();
        self.member.advertised_client_urls.iter().all(is_lacking)
            && info.names().iter().any(|name| name.parse().is_ok_and(is_elsewhere))
    }

    fn expired_ca(&self) -> Option<Fault> {
        let cas = self.get(CLIENT_CA)?;
        Some(renew_ca(CLIENTS, &cas.path, &tls::last_if_expired(&cas.list())?))
    }

    /// etcd reads its certificates for each connection, but its CAs only once.
    fn stale_ca(&self, started: Timestamp, presented: &Path) -> Option<Fault> {
        let cas = self.get(CLIENT_CA)?;
        // These reject valid certificates too.
        if ["client-crl-file", "client-cert-allowed-hostname"]
            .iter()
            .any(|it| !self.member.value(it).is_empty())
        {
            return None;
        }
        let changed = changed_at(&cas.path).filter(|changed| *changed > started)?;
        Chain::read(presented).ok()?.verify(&[Role::Client], None, Some(cas)).ok()?;
        let fault =
            Fault::new("stale-ca", format!("it has not loaded the new {}", cas.path.display()));
        let evidence = format!(
            "That file changed at {changed:.0}, after the member started. {} is valid for it",
            presented.display()
        );
        Some(
            fault
                .evidence(evidence)
                .fix("Restart the member: it reads its CA only when it starts."),
        )
    }

    /// The certificate must be valid for one of `urls`.
    fn own(
        &self,
        setting: &str,
        roles: &[Role],
        urls: &[String],
        cas: Option<&str>,
    ) -> Option<Fault> {
        let chain = self.get(setting)?;
        let urls =
            urls.iter().filter(|url| url.starts_with("https:")).map(|url| MemberUrl::new(url));
        let hosts = Vec::from_iter(
            urls.filter(|url| url.ip().is_none_or(|ip| !ip.is_unspecified())).map(|url| url.host),
        );
        let host = hosts.iter().find(|host| chain.leaf().is_valid_for(host)).or(hosts.first());
        let rejection =
            chain.verify(roles, host.copied(), cas.and_then(|cas| self.get(cas))).err()?;
        let id = if setting.starts_with("peer-") { PEER_TLS.id } else { CLIENTS };
        Some(self.rejected(id, &label(setting), chain, &rejection))
    }

    fn of_clients(&self) -> Vec<Fault> {
        let Installation { endpoints, advertised_client_urls, .. } = self.member;
        let is_own = |url: &String| {
            endpoints.iter().chain(advertised_client_urls).any(|own| is_same_tls_port(own, url))
        };
        let clients = self.member.tls.iter().flat_map(|_| client_files());
        let clients = clients.filter(|client| client.endpoints.iter().any(is_own));
        let mut faults = Vec::from_iter(clients.filter_map(|client| self.of_client(&client)));
        faults.extend(self.of_health_check());
        faults
    }

    /// `kubectl quorate` and the agent's DaemonSet connect with it. If this program does, it is checked as that.
    fn of_health_check(&self) -> Option<Fault> {
        let cas = self.get(CLIENT_CA).filter(|_| self.member.kind == Kind::Kubeadm)?;
        let file = cas.path.with_file_name(KUBEADM_CERTIFICATES[2].1);
        let is_used_here =
            self.member.tls.as_ref().is_some_and(|tls| tls.cert.as_ref() == Some(&file));
        let chain = Chain::read(&file).ok().filter(|_| !is_used_here)?;
        self.as_client("the client certificate for health checks and backups", &chain)
    }

    /// Without a CA, the member asks for no certificate.
    fn as_client(&self, label: &str, chain: &Chain) -> Option<Fault> {
        if let Err(rejection) = chain.verify(&[Role::Client], None, Some(self.get(CLIENT_CA)?)) {
            return Some(self.rejected(CLIENTS, label, chain, &rejection));
        }
        let info = Some(chain.leaf()).filter(is_due)?;
        let left =
            Duration::from_secs((info.not_after - Timestamp::now().as_second()).unsigned_abs());
        let fault = Fault::new(CLIENTS, format!("{label} expires in {}", short_duration(left)));
        let repairs = Vec::from_iter(self.renewal_of(&chain.path));
        Some(without_restart(Fault {
            repairs,
            is_forecast: true,
            ..fault.evidence(describe(&chain.path, &info)).fix("Renew it.")
        }))
    }

    fn renewal_of(&self, certificate: &Path) -> Option<Repair> {
        let is_kubeadms = KUBEADM_CERTIFICATES
            .iter()
            .any(|(_, file)| Path::new(file).file_name() == certificate.file_name());
        self.renewal().filter(|_| is_kubeadms)
    }

    fn of_client(&self, ClientFiles { name, tls, .. }: &ClientFiles) -> Option<Fault> {
        let own = format!("the client certificate of {name}");
        let check = || {
            let read = |path: &Option<PathBuf>| path.as_deref().map(Chain::read).transpose();
            let (presented, cas) = (read(&tls.cert)?, read(&tls.ca)?);
            if let Some(chain) = &presented {
                tls.key.iter().try_for_each(|key| chain.check_key(key))?;
                if let Some(fault) = self.as_client(&own, chain) {
                    return Ok(Some(fault));
                }
            }
            Ok(self.get(SERVER).and_then(|chain| {
                Some(self.rejected(
                    CLIENTS,
                    &label(SERVER),
                    chain,
                    &chain.verify(&[], None, cas.as_ref()).err()?,
                ))
            }))
        };
        check().unwrap_or_else(|file: Unusable| {
            let fault = cannot_load(&own, &file).filter(|_| !file.path.starts_with("/run"))?;
            Some(Fault { id: CLIENTS.to_owned(), ..without_restart(fault) })
        })
    }

    fn rejected(&self, id: &str, label: &str, chain: &Chain, rejection: &Rejection<'_>) -> Fault {
        let (path, info) = (&chain.path, chain.leaf());
        let fault = match rejection {
            Rejection::ExpiredCa(cas, last) => return renew_ca(id, cas, last),
            Rejection::OtherCa(_) => Fault::new(id, format!("{label} is from another CA"))
                .evidence(format!("{} {rejection}", path.display())),
            Rejection::Leaf(problem) => {
                Fault::new(id, format!("{label} {problem}")).evidence(describe(path, &info))
            }
        };
        if info.not_before > Timestamp::now().as_second() {
            return without_restart(fault.fix(
                "Correct the clock of this host, or of the one that has issued it. In the latter case, issue it again.",
            ));
        }
        let has_expired = tls::has_expired(&info);
        let fault = reissue(fault, self.member, self.renewal_of(path), has_expired);
        let renews_at_start = has_expired && matches!(self.member.kind, Kind::K3s | Kind::Rke2);
        if id == CLIENTS && !renews_at_start { without_restart(fault) } else { fault }
    }
}

fn is_due(info: &CertificateInfo) -> bool {
    let notice = RENEWAL_SECONDS.min((info.not_after - info.not_before) / 10);
    info.not_after - Timestamp::now().as_second() < notice.max(0)
}

/// Certificates are read again for each connection.
fn without_restart(fault: Fault) -> Fault {
    Fault { next: Next::Nothing, ..fault }
}

/// One file often has several uses.
fn distinct(faults: impl Iterator<Item = Fault>) -> Vec<Fault> {
    let mut kept: Vec<Fault> = Vec::new();
    for new in faults {
        let is_same = |known: &Fault| {
            known.cause == new.cause || (known.evidence == new.evidence && !new.evidence.is_empty())
        };
        if !kept.iter().any(is_same) {
            kept.push(new);
        }
    }
    kept
}

/// `its peer certificate` for `peer-cert-file` or `peer-key-file`.
fn label(setting: &str) -> String {
    let kind = setting.rsplitn(3, '-').nth(2).unwrap_or("server");
    format!("its {} certificate", kind.replace('-', " "))
}

fn is_same_tls_port(one: &str, other: &str) -> bool {
    let is_same_host = host_of(one) == host_of(other) || (is_loopback(one) && is_loopback(other));
    one.starts_with("https:")
        && is_same_host
        && MemberUrl::new(one).port == MemberUrl::new(other).port
}

/// `None` if the server may be able to load it all the same. Older etcd releases accept more kinds of keys.
fn cannot_load(label: &str, Unusable { path, defect }: &Unusable) -> Option<Fault> {
    let path = path.display();
    let (problem, certificate) = match defect {
        Defect::Unreadable(error) if error.kind() == ErrorKind::NotFound => {
            return Some(Fault::of(&MISSING_FILE).cause(format!("{path} is missing")));
        }
        Defect::Invalid(reason) => {
            return Some(
                Fault::of(&KEY)
                    .cause(format!("{path} has no certificate"))
                    .evidence(format!("{path}: {reason}")),
            );
        }
        Defect::Key { error: KeyError::NotFound, certificate } => {
            ("is not an unencrypted private key", certificate)
        }
        Defect::Key { error: KeyError::Mismatch, certificate } => {
            ("does not match it", certificate)
        }
        Defect::Unreadable(_) | Defect::Key { .. } => return None,
    };
    let evidence = format!("The key is {path}, and the certificate {}", certificate.display());
    Some(Fault::of(&KEY).cause(format!("the key of {label} {problem}")).evidence(evidence))
}

fn renew_ca(id: &str, file: &Path, last: &CertificateInfo) -> Fault {
    Fault::new(id, format!("the CA {} has expired", file.display())).evidence(describe(file, last)).fix(
        "Renew the CA certificate with its existing key (`openssl x509 -in OLD -signkey KEY -days 3650 -out NEW`), and install it \
         for all members and clients.",
    )
}

fn describe(file: &Path, info: &CertificateInfo) -> String {
    let [from, until] = [info.not_before, info.not_after].map(|second| {
        Timestamp::from_second(second).unwrap_or(Timestamp::MAX).strftime("%Y-%m-%d")
    });
    let names = info.names().join(", ");
    let names = if names.is_empty() { names } else { format!(", for {names}") };
    format!("{} is valid from {from} until {until}{names}", file.display())
}

/// Adds the advice for a certificate that the other side rejects.
fn reissue(
    fault: Fault,
    member: &Installation,
    renewal: Option<Repair>,
    has_expired: bool,
) -> Fault {
    match (member.kind, renewal) {
        (_, Some(renewal)) if has_expired => Fault { repairs: vec![renewal], ..fault.fix("Renew it.") },
        (Kind::K3s | Kind::Rke2, _) if has_expired => {
            fault.fix(format!("{} renews it when it starts.", member.kind))
        }
        _ if has_expired => fault.fix("Check this host's clock, and renew the certificate."),
        _ => fault.fix(
            "Check that the CA file is the cluster's. If it is, issue the certificate again from that CA, with the \
             names of its URLs, and the usages serverAuth and clientAuth.",
        ),
    }
}
