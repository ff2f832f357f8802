//! Finds the CA that signed the server's certificate, and a client certificate that the server accepts.

use std::path::{Path, PathBuf};

use quorate_net::{CertificateInfo, Role, TrustedCas, certificates, check_certificate};
use rustls::pki_types::CertificateDer;

use crate::installation::candidate::Candidate;
use crate::installation::host::{Host, ReadError};
use crate::installation::installed::ClientTls;
use crate::installation::problem::ProblemKind;

type Chain = Vec<CertificateDer<'static>>;

/// Client certificates that installers put next to the CA: kubeadm's two, k3s's and RKE2's, and the name in Quorate's guide.
const USUAL_NAMES: [&str; 4] = ["healthcheck-client", "../apiserver-etcd-client", "client", "root"];

pub(crate) fn server_certificate(host: &Host, member: &Candidate) -> Option<CertificateInfo> {
    let chain = read_chain(host, member, &server_certificate_file(host, member)).ok()?;
    CertificateInfo::read(chain.first()?).ok()
}

/// Without `--cert-file`, a TLS listener uses the certificate that `--auto-tls` generates.
fn server_certificate_file(host: &Host, member: &Candidate) -> PathBuf {
    let generated = || member.data_dir(host).join("fixtures/client/cert.pem");
    member.file(host, "cert-file").unwrap_or_else(generated)
}

pub(crate) fn client_tls(host: &Host, member: &Candidate) -> ClientTls {
    // A server asks for a client certificate whenever it has a CA to check it with.
    let client_ca = member.file(host, "trusted-ca-file");
    let (cert, key) = client_ca.and_then(|ca| client_pair(host, member, &ca)).unzip();
    ClientTls { ca: server_ca(host, member), cert, key }
}

/// `--trusted-ca-file` is for checking clients. It usually signed the server's certificate too, but not always.
fn server_ca(host: &Host, member: &Candidate) -> Option<PathBuf> {
    let file = server_certificate_file(host, member);
    let chain = read_chain(host, member, &file).unwrap_or_default();
    let configured =
        ["trusted-ca-file", "peer-trusted-ca-file"].map(|name| member.file(host, name));
    let beside = ["ca.crt", "ca.pem"].map(|name| file.with_file_name(name));
    let mut files = configured.into_iter().flatten().chain(beside).chain([file.clone()]);
    files.find(|ca| match read_chain(host, member, ca) {
        Ok(roots) => TrustedCas::new(&roots).is_ok_and(|cas| cas.may_have_issued(&chain)),
        Err(error) => is_only_denied(host, ca, &error),
    })
}

/// The first certificate that the server would accept, preferring one whose key this user can read.
fn client_pair(host: &Host, member: &Candidate, ca: &Path) -> Option<(PathBuf, PathBuf)> {
    let cas = read_chain(host, member, ca).ok().and_then(|roots| TrustedCas::new(&roots).ok());
    // `denied` is the first pair that this user may not read: (unreadable file, certificate, key).
    // `rejected` is the first invalid certificate, with the reason.
    let (mut denied, mut rejected) = (None, None);
    for (cert, key) in client_pairs(host, member, ca) {
        let verdict = read_chain(host, member, &cert).map(|chain| verify(cas.as_ref(), &chain));
        let key_access = host.trusted(&key, member.launch.owner);
        let key_access = key_access.and_then(|key| Ok(std::fs::File::open(key)?));
        match (verdict, key_access) {
            (Err(ReadError::Missing), _) | (_, Err(ReadError::Missing)) => {}
            (Ok(Ok(())), Ok(_)) => return Some((cert, key)),
            (Ok(Err(reason)), _) => _ = rejected.get_or_insert((cert, reason)),
            (Err(ReadError::Denied), _) => _ = denied.get_or_insert((cert.clone(), cert, key)),
            (_, Err(ReadError::Denied)) => _ = denied.get_or_insert((key.clone(), cert, key)),
            (Err(error), _) => host.report(ProblemKind::Ignored, cert.display(), error),
            (_, Err(error)) => host.report(ProblemKind::Ignored, key.display(), error),
        }
    }
    if let Some((file, cert, key)) = denied {
        host.report_file(&file, &ReadError::Denied);
        return Some((cert, key));
    }
    let detail = rejected.map(|(cert, reason)| format!(" ({} {reason})", cert.display()));
    let reason = format!(
        "the member requires a client certificate, and no valid one was found{}",
        detail.unwrap_or_default()
    );
    host.report(ProblemKind::Warning, member.origin(), reason);
    None
}

/// Certificate and key files to try. Those meant for clients come before the server's own.
fn client_pairs(host: &Host, member: &Candidate, ca: &Path) -> Vec<(PathBuf, PathBuf)> {
    let variable = |name: &str| {
        let setting = member.launch.environment.get(name)?;
        Some(member.launch.host_path(host, &setting.value))
    };
    let beside = |name: String| crate::installation::host::normalize(&ca.with_file_name(name));
    let mut pairs = Vec::from_iter(variable("ETCDCTL_CERT").zip(variable("ETCDCTL_KEY")));
    let admin = format!("admin-{}", host.name());
    for name in USUAL_NAMES.into_iter().chain([admin.as_str()]) {
        pairs.push((beside(format!("{name}.crt")), beside(format!("{name}.key"))));
        pairs.push((beside(format!("{name}.pem")), beside(format!("{name}-key.pem"))));
    }
    for prefix in ["client-", "", "peer-client-", "peer-"] {
        let file = |name| member.file(host, &format!("{prefix}{name}"));
        pairs.extend(file("cert-file").zip(file("key-file")));
    }
    pairs
}

/// Checks a client certificate as the server would. The error completes a sentence about the file.
fn verify(cas: Option<&TrustedCas>, chain: &[CertificateDer<'_>]) -> Result<(), String> {
    check_certificate(chain, Role::Client, None)?;
    let is_trusted = cas.is_none_or(|cas| cas.may_have_issued(chain));
    is_trusted.then_some(()).ok_or_else(|| "is not signed by the member's trusted CA".to_owned())
}

fn read_chain(host: &Host, member: &Candidate, file: &Path) -> Result<Chain, ReadError> {
    certificates(host.read(file, member.launch.owner)?.as_bytes()).map_err(ReadError::Invalid)
}

/// Reports the error, unless the file is missing. Returns true for a permission error, because root could still use the file.
fn is_only_denied(host: &Host, file: &Path, error: &ReadError) -> bool {
    match error {
        ReadError::Missing => {}
        ReadError::Denied => host.report_file(file, error),
        _ => host.report(ProblemKind::Ignored, file.display(), error),
    }
    matches!(error, ReadError::Denied)
}
