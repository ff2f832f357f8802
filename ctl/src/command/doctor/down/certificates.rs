//! Checks the TLS files that a member and its known clients name, without a connection.

use super::fault::Fault;
use super::reasons::{KEY, MISSING_FILE, PEER_TLS};
use jiff::Timestamp;
use quorate_cluster::connection::includes;
use quorate_host::{
    CertificateInfo, KeyError, MemberUrl, Role, TrustedCas, certificates, check_certificate,
    key_pair,
};
use quorate_installation::{ClientFiles, Installation, Kind};
use rustls::pki_types::CertificateDer;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// The ID of the faults that keep clients out, but do not keep the member from starting.
pub(super) const CLIENTS: &str = "client-certificate";

/// A certificate's first fault ends its check.
type Check<T> = Result<T, Box<Fault>>;

/// A certificate and what it is used for.
struct Usage<'a> {
    /// Such as `its peer certificate`.
    label: String,
    /// The ID of a fault that makes the other side reject it.
    rejection: &'static str,
    /// Whether the member loads these files, and so exits if it cannot.
    is_own: bool,
    cert: Option<PathBuf>,
    key: Option<PathBuf>,
    /// The CAs that the other side checks it with, if they are known.
    cas: Option<PathBuf>,
    roles: &'a [Role],
    /// It must be valid for one of these.
    urls: &'a [String],
}

#[derive(Default)]
pub(super) struct Checked {
    pub faults: Vec<Fault>,
    /// The files that this user may not read.
    pub denied: Vec<PathBuf>,
}

pub(super) fn check(member: &Installation, clients: &[ClientFiles]) -> Checked {
    let mut checked = Checked::default();
    for usage in usages(member, clients) {
        let fault = checked.usage(&usage, member).err().map(|fault| *fault);
        // One file often has several uses.
        let is_new = |new: &Fault| {
            let is_same = |known: &Fault| {
                known.cause == new.cause
                    || (known.evidence == new.evidence && !new.evidence.is_empty())
            };
            !checked.faults.iter().any(is_same)
        };
        let fault = fault.filter(is_new);
        checked.faults.extend(fault);
    }
    checked
}

fn usages<'a>(member: &'a Installation, clients: &[ClientFiles]) -> Vec<Usage<'a>> {
    let file = |name: &str| member.host_path(member.value(name));
    let own = |label: &str, prefix: &str, rejection, cas, roles, urls| Usage {
        label: format!("its {label} certificate"),
        rejection,
        is_own: true,
        cert: file(&format!("{prefix}cert-file")),
        key: file(&format!("{prefix}key-file")),
        cas,
        roles,
        urls,
    };
    let mut usages = Vec::new();
    if member.value("listen-peer-urls").contains("https:") {
        let cas = || file("peer-trusted-ca-file");
        let is_client_too = member.value("peer-client-cert-file").is_empty() && cas().is_some();
        let roles: &[Role] =
            if is_client_too { &[Role::Server, Role::Client] } else { &[Role::Server] };
        usages.push(own("peer", "peer-", PEER_TLS.id, cas(), roles, &member.peer_urls));
        usages.push(own("peer client", "peer-client-", PEER_TLS.id, cas(), &[Role::Client], &[]));
    }
    if member.tls.is_none() {
        return usages;
    }
    let urls = &member.advertised_client_urls;
    usages.push(own("server", "", CLIENTS, None, &[Role::Server], urls));
    usages.push(own("client", "client-", CLIENTS, file("trusted-ca-file"), &[Role::Client], &[]));
    let is_own_url = |url: &String| includes(&member.endpoints, url) || includes(urls, url);
    for ClientFiles { name, tls, .. } in
        clients.iter().filter(|client| client.endpoints.iter().any(is_own_url))
    {
        let as_seen = own("server", "", CLIENTS, tls.ca.clone(), &[], &[]);
        let presented = own("", "", CLIENTS, file("trusted-ca-file"), &[Role::Client], &[]);
        let (label, cert, key) =
            (format!("the client certificate of {name}"), tls.cert.clone(), tls.key.clone());
        usages.push(Usage { label, cert, key, is_own: false, ..presented });
        usages.push(Usage { is_own: false, key: None, ..as_seen });
    }
    usages
}

impl Checked {
    fn usage(&mut self, usage: &Usage<'_>, member: &Installation) -> Check<()> {
        let Some((cert, chain)) = self.chain(usage, usage.cert.as_deref())? else { return Ok(()) };
        if let Some((key, pem)) = self.read(usage, usage.key.as_deref())? {
            check_key(&chain, &pem).map_err(|problem| {
                let evidence =
                    format!("The key is {}, and the certificate {}", key.display(), cert.display());
                usage.unusable(format!("the key of {} {problem}", usage.label), evidence)
            })?;
        }
        let rejected = |problem: String, evidence: String| {
            let fault = Fault::new(usage.rejection, format!("{} {problem}", usage.label));
            Box::new(reissue(fault.evidence(evidence), member, &cert, problem.contains("expired")))
        };
        let hosts = usage
            .urls
            .iter()
            .filter(|url| url.starts_with("https:"))
            .map(|url| MemberUrl::new(url));
        let hosts = hosts.filter(|url| url.ip().is_none_or(|ip| !ip.is_unspecified()));
        let hosts = Vec::from_iter(hosts.map(|url| url.host));
        let info = CertificateInfo::read(&chain[0]).unwrap_or_default();
        let host = hosts.iter().find(|host| info.is_valid_for(host)).or(hosts.first());
        for role in usage.roles {
            check_certificate(&chain, *role, host.copied())
                .map_err(|problem| rejected(problem, describe(&cert, &info)))?;
        }
        // Its server certificate may have another CA than its clients', but that file must be usable too.
        let client_ca = member.host_path(member.value("trusted-ca-file"));
        let is_server = usage.cas.is_none() && usage.is_own && usage.rejection == CLIENTS;
        let ca_file = if is_server { client_ca.as_deref() } else { usage.cas.as_deref() };
        let Some((ca_file, mut cas)) = self.chain(usage, ca_file)? else { return Ok(()) };
        let may_have_issued = |ca: &CertificateDer<'static>| {
            TrustedCas::new(std::slice::from_ref(ca)).map_or(true, |ca| ca.may_have_issued(&chain))
        };
        cas.retain(|ca| is_server || may_have_issued(ca));
        let infos = cas.iter().filter_map(|ca| CertificateInfo::read(ca).ok());
        match infos.max_by_key(|ca| ca.not_after) {
            None if cas.is_empty() => {
                let evidence =
                    format!("{} was not issued by a CA in {}", cert.display(), ca_file.display());
                Err(rejected("is from another CA".to_owned(), evidence))
            }
            Some(ca) if ca.not_after < Timestamp::now().as_second() => {
                let fault = Fault::new(
                    usage.rejection,
                    format!("the CA {} has expired", ca_file.display()),
                );
                let fix = "Renew the CA certificate with its existing key, and install it for all members and clients.";
                Err(fault.evidence(describe(&ca_file, &ca)).fix(fix).into())
            }
            _ => Ok(()),
        }
    }

    fn chain(
        &mut self,
        usage: &Usage<'_>,
        file: Option<&Path>,
    ) -> Check<Option<(PathBuf, Vec<CertificateDer<'static>>)>> {
        let Some((file, pem)) = self.read(usage, file)? else { return Ok(None) };
        match certificates(&pem) {
            Ok(chain) => Ok(Some((file, chain))),
            Err(error) => Err(usage.unusable(
                format!("{} has no certificate", file.display()),
                format!("{}: {error}", file.display()),
            )),
        }
    }

    /// `None` if nothing can be said about the file.
    fn read(
        &mut self,
        usage: &Usage<'_>,
        file: Option<&Path>,
    ) -> Check<Option<(PathBuf, Vec<u8>)>> {
        // A unit's credentials and runtime files exist only while it runs.
        let Some(file) = file.filter(|file| !file.starts_with("/run") || file.exists()) else {
            return Ok(None);
        };
        let read = file.symlink_metadata().and_then(|_| match file.is_file() {
            true => std::fs::read(file).map(Some),
            false => Ok(None),
        });
        match read {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                let fault =
                    Fault::of(&MISSING_FILE).cause(format!("{} is missing", file.display()));
                Err(usage.cannot_load(fault))
            }
            Err(_) => {
                self.denied.push(file.to_owned());
                Ok(None)
            }
            Ok(pem) => Ok(pem.map(|pem| (file.to_owned(), pem))),
        }
    }
}

impl Usage<'_> {
    fn unusable(&self, cause: String, evidence: String) -> Box<Fault> {
        self.cannot_load(Fault::of(&KEY).cause(cause).evidence(evidence))
    }

    fn cannot_load(&self, fault: Fault) -> Box<Fault> {
        Box::new(Fault { id: if self.is_own { fault.id } else { CLIENTS }, ..fault })
    }
}

/// Older etcd releases accept keys that are unsupported here, so those do not count.
fn check_key(chain: &[CertificateDer<'static>], pem: &[u8]) -> Result<(), &'static str> {
    match key_pair(chain.to_vec(), pem) {
        Err(KeyError::NotFound) => Err("is not an unencrypted private key"),
        Err(KeyError::Mismatch) => Err("does not match it"),
        _ => Ok(()),
    }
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
fn reissue(fault: Fault, member: &Installation, cert: &Path, has_expired: bool) -> Fault {
    let stem = cert.file_stem().and_then(|stem| stem.to_str()).unwrap_or_default();
    let prefix = match stem {
        "server" | "peer" => Some("etcd-"),
        "apiserver-etcd-client" => Some(""),
        _ => None,
    };
    match (member.kind, prefix) {
        (Kind::Kubeadm, Some(prefix)) if has_expired => {
            let commands = vec![format!("sudo kubeadm certs renew {prefix}{stem}")];
            Fault { commands, ..fault.fix("Renew it.") }
        }
        (Kind::K3s | Kind::Rke2, _) if has_expired => {
            fault.fix(format!("{} renews it when it starts.", member.kind))
        }
        _ if has_expired => fault.fix("Check this host's clock, and renew the certificate."),
        _ => fault.fix(
            "Check that the CA file is the cluster's. If it is, issue the certificate again from that CA, with the \
             names and usages that it needs.",
        ),
    }
}
