//! Reads a member's TLS files, and checks one certificate for one use.
//!
//! The callers differ only in which uses matter to them: a diagnosis, an upgrade, or a recovery across several hosts.

use crate::installation::{Installation, host_root};
use jiff::Timestamp;
use quorate_net::{
    CertificateInfo, KeyError, Revoked, Role, TrustedCas, certificates, check_certificate, key_pair,
};
use rustls::pki_types::CertificateDer;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

pub const SERVER: &str = "cert-file";
pub const CLIENT_CA: &str = "trusted-ca-file";
pub const PEER: &str = "peer-cert-file";
pub const PEER_CLIENT: &str = "peer-client-cert-file";
pub const PEER_CA: &str = "peer-trusted-ca-file";

/// The certificates in one file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Chain {
    pub path: PathBuf,
    der: Vec<Vec<u8>>,
}

/// A file that cannot be loaded.
#[derive(Debug)]
pub struct Unusable {
    pub path: PathBuf,
    pub defect: Defect,
}

#[derive(Debug, thiserror::Error)]
pub enum Defect {
    #[error("{0}")]
    Unreadable(io::Error),
    #[error("{0}")]
    Invalid(String),
    #[error("{error}")]
    Key { error: KeyError, certificate: PathBuf },
}

/// Why the other side would not accept a certificate. Its text completes a sentence about that certificate.
#[derive(Debug, thiserror::Error)]
pub enum Rejection<'a> {
    /// Its own dates, names or usages.
    #[error("{0}")]
    Leaf(String),
    #[error("was not issued by a CA in {}", .0.display())]
    OtherCa(&'a Path),
    #[error("is from the CA {}, which has expired", .0.display())]
    ExpiredCa(&'a Path, Box<CertificateInfo>),
}

/// A member's certificates and CAs, by setting. Private keys never leave their host.
pub type Certificates = BTreeMap<String, Chain>;

/// The files of the ports that have TLS.
#[derive(Debug, Default)]
pub struct Files {
    pub certificates: Certificates,
    /// Each with its setting.
    pub unusable: Vec<(String, Unusable)>,
    /// The settings whose files are out of this host's sight, such as in the image of a stopped container.
    pub hidden: Vec<String>,
}

impl Files {
    pub fn read(member: &Installation) -> Self {
        let mut files = Self::default();
        if !member.value(PEER).is_empty() {
            files.read_port(member, "peer-", "peer-crl-file");
        }
        if serves_clients(member) {
            files.read_port(member, "", "client-crl-file");
        }
        files
    }

    fn read_port(&mut self, member: &Installation, prefix: &str, revocations: &str) {
        for (name, key) in [
            ("cert-file", Some("key-file")),
            ("client-cert-file", Some("client-key-file")),
            (CLIENT_CA, None),
        ] {
            let setting = format!("{prefix}{name}");
            let Some(chain) = self.load(member, &setting, Chain::read) else { continue };
            if let Some(key) = key {
                self.load(member, &format!("{prefix}{key}"), |key| chain.check_key(key));
            }
            self.certificates.insert(setting, chain);
        }
        self.load(member, revocations, |path| {
            parse(path, |bytes| {
                Revoked::read(bytes).map_err(|error| Defect::Invalid(error.to_string()))
            })
        });
    }

    fn load<T>(
        &mut self,
        member: &Installation,
        setting: &str,
        read: impl FnOnce(&Path) -> Result<T, Unusable>,
    ) -> Option<T> {
        let value = Some(member.value(setting)).filter(|value| !value.is_empty())?;
        let Some(path) = locate(member, value) else {
            self.hidden.push(setting.to_owned());
            return None;
        };
        read(&path).map_err(|unusable| self.unusable.push((setting.to_owned(), unusable))).ok()
    }
}

/// Whether a port for clients or metrics has TLS.
pub fn serves_clients(member: &Installation) -> bool {
    let settings = ["listen-client-urls", "listen-client-http-urls", "listen-metrics-urls"];
    settings.iter().any(|urls| is_secure(member, urls))
}

pub fn serves_peers(member: &Installation) -> bool {
    is_secure(member, "listen-peer-urls")
}

fn is_secure(member: &Installation, setting: &str) -> bool {
    let urls = member.value(setting).to_ascii_lowercase();
    urls.contains("https:") || urls.contains("unixs:")
}

/// A relative path, a file in an image, and one in a private mount can be reached only through the running process.
fn locate(member: &Installation, value: &str) -> Option<PathBuf> {
    let base = if value.starts_with('/') { "root" } else { "cwd" };
    let base = member.pid.map(|pid| host_root().join(format!("proc/{pid}/{base}")));
    let inside =
        base.filter(|base| base.is_dir()).map(|base| base.join(value.trim_start_matches('/')));
    let path = match member.host_path(value) {
        Some(path) if path.exists() => path,
        // A unit's credentials and runtime files exist only while it runs.
        Some(path) if !path.starts_with("/run") => inside.filter(|it| it.exists()).unwrap_or(path),
        _ => inside?,
    };
    // A link may lead to a file that only the member's container has.
    (path.exists() || !path.is_symlink()).then_some(path)
}

fn parse<T>(path: &Path, parse: impl FnOnce(&[u8]) -> Result<T, Defect>) -> Result<T, Unusable> {
    // Opening a named pipe would block.
    let bytes = path.metadata().and_then(|metadata| match metadata.is_file() {
        true => std::fs::read(path),
        false => Err(io::Error::other("not a regular file")),
    });
    let parsed = bytes.map_err(Defect::Unreadable).and_then(|bytes| parse(&bytes));
    parsed.map_err(|defect| Unusable { path: path.to_owned(), defect })
}

impl Chain {
    pub fn read(path: &Path) -> Result<Self, Unusable> {
        let list = parse(path, |pem| certificates(pem).map_err(Defect::Invalid))?;
        Ok(Self { path: path.to_owned(), der: list.iter().map(|der| der.to_vec()).collect() })
    }

    pub fn list(&self) -> Vec<CertificateDer<'static>> {
        self.der.iter().cloned().map(CertificateDer::from).collect()
    }

    pub(crate) fn leaf(&self) -> CertificateInfo {
        self.list().first().and_then(|der| CertificateInfo::read(der).ok()).unwrap_or_default()
    }

    pub fn check_key(&self, key: &Path) -> Result<(), Unusable> {
        let defect = |error| Defect::Key { error, certificate: self.path.clone() };
        parse(key, |pem| key_pair(self.list(), pem).map(drop).map_err(defect))
    }

    /// Finds only what every release of etcd rejects. `cas` are those of the other side, if they are known.
    pub fn verify<'a>(
        &self,
        roles: &[Role],
        host: Option<&str>,
        cas: Option<&'a Chain>,
    ) -> Result<(), Rejection<'a>> {
        let chain = self.list();
        if let Some(cas) = cas {
            let mut issuers = cas.list();
            issuers.retain(|ca| {
                TrustedCas::new(std::slice::from_ref(ca))
                    .map_or(true, |ca| ca.may_have_issued(&chain))
            });
            if issuers.is_empty() {
                return Err(Rejection::OtherCa(&cas.path));
            }
            if let Some(last) = last_if_expired(&issuers) {
                return Err(Rejection::ExpiredCa(&cas.path, Box::new(last)));
            }
        }
        roles
            .iter()
            .try_for_each(|role| check_certificate(&chain, *role, host).map_err(Rejection::Leaf))
    }
}

/// The certificate that expired last, if all have.
pub(crate) fn last_if_expired(list: &[CertificateDer<'_>]) -> Option<CertificateInfo> {
    let infos = list.iter().filter_map(|der| CertificateInfo::read(der).ok());
    infos.max_by_key(|info| info.not_after).filter(has_expired)
}

pub(crate) fn has_expired(info: &CertificateInfo) -> bool {
    info.not_after < Timestamp::now().as_second()
}

impl Defect {
    /// Whether it says more about this user than about the file.
    pub fn is_denial(&self) -> bool {
        matches!(self, Self::Unreadable(error) if error.kind() == ErrorKind::PermissionDenied)
    }
}

impl fmt::Display for Unusable {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (path, defect) = (self.path.display(), &self.defect);
        match defect {
            Defect::Key { certificate, .. } => {
                write!(out, "cannot use {} with {path}: {defect}", certificate.display())
            }
            _ => write!(out, "cannot read {path}: {defect}"),
        }
    }
}

/// etcd opens a revocation list only for a connection, so a fault in one does not keep it from starting.
pub fn is_needed_to_start(setting: &str) -> bool {
    !setting.ends_with("crl-file")
}
