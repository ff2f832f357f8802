//! Turns the TLS files that cannot be loaded into refusals.

use quorate_advice::Tip;
use quorate_client::Tls;
use quorate_control::MemberSetup;
use quorate_host::examination::tls::{Certificates, Chain, Files, Unusable, is_needed_to_start};
use quorate_host::installation::Kind;
use rustls::pki_types::CertificateDer;

use crate::access::Access;
use crate::error::{RecoveryError, Result};

const KUBEADM_HINT: &str = "With the cluster's ca.crt and ca.key in /etc/kubernetes/pki/etcd, `kubeadm \
    init phase certs all` issues a certificate again once you have moved it and its key away.";

/// Runs on the member's host. Also checks that each key belongs to its certificate.
pub fn read(member: &MemberSetup) -> Result<Certificates> {
    let Files { certificates, unusable, .. } = Files::read(&member.installation);
    match unusable.into_iter().find(|(setting, _)| is_needed_to_start(setting)) {
        Some((_, file)) => Err(advice_for(member)(rejected(file.to_string()))),
        None => Ok(certificates),
    }
}

pub fn rejected(what: String) -> RecoveryError {
    RecoveryError::refused(what, Tip::ReplaceCertificate)
}

/// Adds the installation's own way to issue a certificate.
pub fn advice_for(member: &MemberSetup) -> impl Fn(RecoveryError) -> RecoveryError {
    let is_kubeadm = member.installation.kind == Kind::Kubeadm;
    move |error| match error {
        RecoveryError::Refused { what, hint } if is_kubeadm => {
            RecoveryError::refused(what, hint.then(" ").then(KUBEADM_HINT))
        }
        other => other,
    }
}

/// The agent's own CAs and certificate, if it has them.
pub fn own(access: &Access) -> Result<(Option<Chain>, Option<Chain>)> {
    let Some(Tls { ca, cert, key, .. }) = &access.tls else { return Ok((None, None)) };
    let refusal = |file: Unusable| RecoveryError::refused(file.to_string(), Tip::PassCertificate);
    let cas = ca.as_deref().map(Chain::read).transpose().map_err(refusal)?;
    let chain = cert.as_deref().map(Chain::read).transpose().map_err(refusal)?;
    chain.iter().zip(key).try_for_each(|(chain, key)| chain.check_key(key)).map_err(refusal)?;
    Ok((cas, chain))
}

/// The agent's own certificate. Empty if it has none.
pub fn client_chain(access: &Access) -> Result<Vec<CertificateDer<'static>>> {
    Ok(own(access)?.1.map(|chain| chain.list()).unwrap_or_default())
}
