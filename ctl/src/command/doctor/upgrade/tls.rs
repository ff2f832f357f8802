//! Rule about TLS settings that work with a member's etcd release, but not with Quorate. It loads and verifies the files
//! with the same functions as the server.

use super::local::Local;
use quorate_client::Tls;
use quorate_cluster::findings::{Finding, Severity};
use quorate_cluster::text::printable;
use quorate_host::{Revoked, Role, TrustedCas, certificates, describe_certificate_error, key_pair};
use quorate_installation::Installation;
use rustls::pki_types::{CertificateDer, UnixTime};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

pub(super) const RULE: &str = "upgrade-tls";

type Chain = Vec<CertificateDer<'static>>;

struct Audit<'a> {
    member: &'a Installation,
    faults: Vec<String>,
    /// The files that could not be checked.
    unread: Vec<String>,
}

/// Returns the finding, and the files that could not be checked. `own` is this program's TLS configuration, whose
/// certificate is the only client certificate that it can see.
pub(super) fn check(
    local: &Local<'_>,
    own: Option<&Tls>,
    has_peers: bool,
) -> (Option<Finding>, Vec<String>) {
    let mut audit = Audit { member: local.installation, faults: Vec::new(), unread: Vec::new() };
    let serves_tls = ["listen-client-urls", "listen-client-http-urls", "listen-metrics-urls"]
        .iter()
        .any(|urls| audit.uses_tls(urls));
    if serves_tls {
        audit.client_port(own.and_then(|tls| tls.cert.as_deref()));
    }
    if !audit.member.value("peer-cert-file").is_empty() {
        audit.peer_port(has_peers);
    }
    let finding = (!audit.faults.is_empty()).then(|| {
        let title = format!("Quorate rejects TLS settings of {}", local.member.label());
        Finding::new(RULE, Severity::Critical, title)
            .about([local.member.id])
            .evidence(printable(audit.faults.join("; ").as_bytes()))
            .advice("Correct each of these settings, or replace its file. Then restart the member.")
    });
    (finding, audit.unread)
}

impl Audit<'_> {
    fn uses_tls(&self, urls: &str) -> bool {
        let urls = self.member.value(urls).to_ascii_lowercase();
        urls.contains("https:") || urls.contains("unixs:")
    }

    fn client_port(&mut self, own_certificate: Option<&Path>) {
        self.pair("");
        self.pair("client-");
        self.load("client-crl-file", Revoked::read);
        if let Some(cas) = self.load("trusted-ca-file", TrustedCas::from_pem)
            && let Some(file) = own_certificate
            && let Some(chain) = std::fs::read(file).ok().and_then(|pem| certificates(&pem).ok())
        {
            self.verify(&format!("--cert {}", file.display()), &chain, &cas, Role::Client);
        }
    }

    /// Assumes that the other members have the same CA file.
    fn peer_port(&mut self, has_peers: bool) {
        let as_server = self.pair("peer-");
        let as_client = self.pair("peer-client-").or_else(|| as_server.clone());
        self.load("peer-crl-file", Revoked::read);
        let Some(cas) = self.load("peer-trusted-ca-file", TrustedCas::from_pem) else { return };
        if has_peers && self.uses_tls("listen-peer-urls") {
            for (pair, role) in [(as_server, Role::Server), (as_client, Role::Client)] {
                pair.inspect(|(file, chain)| self.verify(file, chain, &cas, role));
            }
        }
    }

    /// Returns the certificate's setting and its chain.
    fn pair(&mut self, prefix: &str) -> Option<(String, Chain)> {
        let setting = format!("{prefix}cert-file");
        let chain = self.load(&setting, certificates)?;
        self.load(&format!("{prefix}key-file"), |pem| key_pair(chain.clone(), pem));
        Some((self.label(&setting), chain))
    }

    fn verify(&mut self, file: &str, chain: &Chain, cas: &TrustedCas, role: Role) {
        if let Some((leaf, intermediates)) = chain.split_first()
            && let Err(error) = cas.verify(leaf, intermediates, role, UnixTime::now())
        {
            self.faults.push(format!("{file}: {}", describe_certificate_error(&error)));
            self.faults.dedup();
        }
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
