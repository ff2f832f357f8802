//! Rule about TLS settings that work with a member's etcd release, but not with Quorate. It loads and verifies the files
//! with the same functions as the server.

use super::local::Local;
use quorate_client::Tls;
use quorate_cluster::findings::{Finding, Severity};
use quorate_cluster::text::printable;
use quorate_host::{Revoked, Role, TrustedCas, certificates, describe_certificate_error, key_pair};
use quorate_input::split_list;
use quorate_installation::Installation;
use rustls::pki_types::{CertificateDer, UnixTime};
use std::io::ErrorKind;
use std::path::PathBuf;

pub(super) const RULE: &str = "upgrade-tls";

type Chain = Vec<CertificateDer<'static>>;

/// What the rule found on one member.
pub(super) struct Checked {
    pub findings: Vec<Finding>,
    /// The files that could not be read.
    pub unread: Vec<String>,
    pub verifies_clients: bool,
    /// The configured cipher suites that Quorate does not offer. Only the clients know whether they need one.
    pub dropped_suites: Vec<String>,
}

struct Audit<'a> {
    member: &'a Installation,
    faults: Vec<String>,
    unread: Vec<String>,
}

/// `own` is this program's TLS configuration, whose certificate is the only client certificate that it can see.
pub(super) fn check(local: &Local<'_>, own: Option<&Tls>, has_peers: bool) -> Checked {
    let mut audit = Audit { member: local.installation, faults: Vec::new(), unread: Vec::new() };
    let serves_tls = ["listen-client-urls", "listen-client-http-urls", "listen-metrics-urls"]
        .iter()
        .any(|urls| audit.uses_tls(urls));
    let client_cas = serves_tls.then(|| audit.client_port()).flatten();
    if !audit.member.value("peer-cert-file").is_empty() {
        audit.peer_port(has_peers);
    }
    let finding = |severity, title: String, evidence: &str, advice: &str| {
        let finding = Finding::new(RULE, severity, title).about([local.member.id]);
        finding.evidence(printable(evidence.as_bytes())).advice(advice)
    };
    let (name, mut findings) = (local.member.label(), Vec::new());
    if !audit.faults.is_empty() {
        findings.push(finding(
            Severity::Critical,
            format!("Quorate rejects TLS settings of {name}"),
            &audit.faults.join("; "),
            "Correct each of these settings, or replace its file. Then restart the member.",
        ));
    }
    if let Some(fault) = client_cas.as_ref().zip(own).and_then(|(cas, own)| own_fault(cas, own)) {
        findings.push(finding(
            Severity::Critical,
            format!("Quorate on {name} would reject this client's certificate"),
            &fault,
            "Issue it again with extendedKeyUsage=clientAuth, and replace it wherever it is used.",
        ));
    }
    let suites = split_list(audit.member.value("cipher-suites"));
    let dropped = suites.filter(|suite| serves_tls && is_never_offered(suite));
    let dropped_suites = dropped.map(|suite| printable(suite.as_bytes())).collect();
    let verifies_clients = client_cas.is_some();
    Checked { findings, unread: audit.unread, verifies_clients, dropped_suites }
}

/// rustls has only suites with ECDHE, and with GCM or ChaCha20.
fn is_never_offered(suite: &str) -> bool {
    ["TLS_RSA_", "_CBC_", "_RC4_"].iter().any(|part| suite.contains(part))
}

fn own_fault(cas: &TrustedCas, own: &Tls) -> Option<String> {
    let file = own.cert.as_ref()?;
    let chain = certificates(&std::fs::read(file).ok()?).ok()?;
    fault(&format!("--cert {}", file.display()), &chain, cas, Role::Client)
}

/// Why the chain in `file` is rejected, if it is.
fn fault(file: &str, chain: &Chain, cas: &TrustedCas, role: Role) -> Option<String> {
    let (leaf, intermediates) = chain.split_first()?;
    let error = cas.verify(leaf, intermediates, role, UnixTime::now()).err()?;
    Some(format!("{file}: {}", describe_certificate_error(&error)))
}

impl Audit<'_> {
    fn uses_tls(&self, urls: &str) -> bool {
        let urls = self.member.value(urls).to_ascii_lowercase();
        urls.contains("https:") || urls.contains("unixs:")
    }

    /// Returns the CAs that clients need a certificate from.
    fn client_port(&mut self) -> Option<TrustedCas> {
        self.pair("");
        self.pair("client-");
        self.load("client-crl-file", Revoked::read);
        self.load("trusted-ca-file", TrustedCas::from_pem)
    }

    /// Assumes that the other members have the same CA file.
    fn peer_port(&mut self, has_peers: bool) {
        let as_server = self.pair("peer-");
        let as_client = self.pair("peer-client-").or_else(|| as_server.clone());
        self.load("peer-crl-file", Revoked::read);
        let Some(cas) = self.load("peer-trusted-ca-file", TrustedCas::from_pem) else { return };
        if has_peers && self.uses_tls("listen-peer-urls") {
            for (pair, role) in [(as_server, Role::Server), (as_client, Role::Client)] {
                self.faults.extend(pair.and_then(|(file, chain)| fault(&file, &chain, &cas, role)));
            }
            self.faults.dedup();
        }
    }

    /// Returns the certificate's setting and its chain.
    fn pair(&mut self, prefix: &str) -> Option<(String, Chain)> {
        let setting = format!("{prefix}cert-file");
        let chain = self.load(&setting, certificates)?;
        self.load(&format!("{prefix}key-file"), |pem| key_pair(chain.clone(), pem));
        Some((self.label(&setting), chain))
    }

    /// Parses the file that a setting names. `None` if it is unset, unreadable or faulty.
    fn load<T, E: ToString>(
        &mut self,
        setting: &str,
        parse: impl FnOnce(&[u8]) -> Result<T, E>,
    ) -> Option<T> {
        let value = Some(self.member.value(setting)).filter(|value| !value.is_empty())?;
        let label = self.label(setting);
        let read = self.locate(value).map(std::fs::read);
        let is_visible = |read: &std::io::Result<_>| {
            !read.as_ref().is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
        };
        let Some(read) = read.filter(is_visible) else {
            self.unread.push(printable(format!("{label} of {}", self.member.name).as_bytes()));
            return None;
        };
        read.map_err(|error| error.to_string())
            .and_then(|bytes| parse(&bytes).map_err(|error| error.to_string()))
            .map_err(|cause| self.faults.push(format!("{label}: {cause}")))
            .ok()
    }

    /// A relative path, and a file inside an image, can be reached only through the running process.
    fn locate(&self, path: &str) -> Option<PathBuf> {
        self.member.host_path(path).or_else(|| {
            let base = if path.starts_with('/') { "root" } else { "cwd" };
            Some(format!("/proc/{}/{base}/{path}", self.member.pid?).into())
        })
    }

    fn label(&self, setting: &str) -> String {
        format!("--{setting} {}", self.member.value(setting))
    }
}
