//! Checks, without a running member, that the agent can connect to the members and that they can connect to each other.

use std::time::Duration;

use quorate_client::{Config, Tls, http_get};
use quorate_host::{Role, TrustedCas, check_certificate, host_of};
use rustls::pki_types::CertificateDer;

use crate::advice::REPLACE_CERTIFICATE;
use crate::error::{AgentError, Result};
use crate::recover::access::{Access, resolves};
use crate::recover::host::MemberSurvey;
use crate::recover::member::certificates::{
    CLIENT_CA, PEER, PEER_CA, SERVER, advice_for, check_key, read_chain, rejected,
};

const PEER_CLIENT: &str = "peer-client-cert-file";
const PEER_TIMEOUT: Duration = Duration::from_secs(5);

/// The first member is on this host.
pub fn check_certificates(members: &[&MemberSurvey], access: &Access) -> Result<()> {
    access.tls.iter().try_for_each(check_key)?;
    for (index, member) in members.iter().enumerate() {
        let url = if index == 0 { member.setup.local_url() } else { member.setup.client_url() };
        check_client_port(member, url, access).map_err(advice_for(&member.setup))?;
        let others = members.iter().filter(|other| other.setup.name() != member.setup.name());
        // A single member's peer certificate is not used until another member joins.
        for verifier in others {
            check_peer_port(member, verifier).map_err(advice_for(&member.setup))?;
        }
    }
    Ok(())
}

/// Checks the certificate of members that all share it with the agent, as servers and as clients.
pub fn check_shared_certificate(access: &Access, url: &str) -> Result<()> {
    access.tls.iter().try_for_each(check_key)?;
    let Some(path) = access.tls.as_ref().and_then(|tls| tls.cert.as_deref()) else { return Ok(()) };
    let (chain, (cas, issuer)) = (read_chain(path)?, trusted_by_agent(access)?);
    verify(&chain, Role::Server, Some(host_of(url)), (&cas, &issuer))
        .and_then(|()| verify(&chain, Role::Client, None, (&cas, &issuer)))
        .map_err(|reason| rejected(format!("{} {reason}", path.display())))
}

fn check_client_port(member: &MemberSurvey, url: Option<&String>, access: &Access) -> Result<()> {
    let name = member.setup.name();
    let Some(url) = url.filter(|url| url.starts_with("https:")) else {
        return Ok(());
    };
    if member.setup.setting(SERVER).is_none() {
        return Err(rejected(format!("{name} uses --auto-tls, so it cannot be verified")));
    }
    if let Some((path, chain)) = member.certificates.get(SERVER) {
        let (cas, issuer) = trusted_by_agent(access)?;
        verify(&chain, Role::Server, Some(host_of(url)), (&cas, &issuer))
            .map_err(|reason| rejected(format!("{} of {name} {reason}", path.display())))?;
    }
    let Some((cas, issuer)) = trusted(member, CLIENT_CA) else { return Ok(()) };
    let Some(path) = access.tls.as_ref().and_then(|tls| tls.cert.as_deref()) else {
        return Err(rejected(format!("{name} requires a client certificate, and none was found")));
    };
    verify(&read_chain(path)?, Role::Client, None, (&cas, &issuer))
        .map_err(|reason| rejected(format!("the client certificate {} {reason}", path.display())))
}

fn check_peer_port(member: &MemberSurvey, verifier: &MemberSurvey) -> Result<()> {
    let (Some((path, chain)), Some((cas, issuer))) =
        (member.certificates.get(PEER), trusted(verifier, PEER_CA))
    else {
        return Ok(());
    };
    let urls = member.setup.installation.peer_urls.iter().filter(|url| url.starts_with("https:"));
    let is_client_too = member.setup.setting(PEER_CLIENT).is_none();
    for url in urls {
        for role in [Role::Server].into_iter().chain(is_client_too.then_some(Role::Client)) {
            verify(&chain, role, Some(host_of(url)), (&cas, &issuer)).map_err(|reason| {
                rejected(format!("{} of {} {reason}", path.display(), member.setup.name()))
            })?;
        }
    }
    Ok(())
}

/// Connects to a live member's peer port as `member` would, which also tests that member's CA and allowed names.
pub async fn check_peer_connection(member: &MemberSurvey, peer_url: &str) -> Result<()> {
    check_peer_port(member, member).map_err(advice_for(&member.setup))?;
    let setup = &member.setup;
    // A container may have names that this host lacks.
    if setup.installation.container.is_some() && !resolves(peer_url).await {
        return Ok(());
    }
    let mut tls = None;
    if peer_url.starts_with("https:") {
        let Some((cert, _)) = member.certificates.get(PEER) else { return Ok(()) };
        tls = Some(Tls {
            ca: member.certificates.get(PEER_CA).map(|(path, _)| path.to_owned()),
            cert: setup.setting_path(PEER_CLIENT).or(Some(cert.to_owned())),
            key: setup.setting_path("peer-client-key-file").or(setup.setting_path("peer-key-file")),
            ..Tls::default()
        });
    }
    let config = Config { tls, ..Config::default() };
    match http_get(&config, peer_url, "/version", PEER_TIMEOUT).await {
        Ok(_) => Ok(()),
        Err(error) => Err(AgentError::refused(
            format!("{} cannot connect to the peer port {peer_url}: {error}", setup.name()),
            format!("Check the firewall and the peer certificate. {REPLACE_CERTIFICATE}"),
        )),
    }
}

/// The CAs in the file that `setting` names, and a description of that file for error messages.
fn trusted(member: &MemberSurvey, setting: &str) -> Option<(TrustedCas, String)> {
    let (path, list) = member.certificates.get(setting)?;
    Some((TrustedCas::new(&list).ok()?, format!("{} of {}", path.display(), member.setup.name())))
}

/// Like [`trusted`], for the agent's own connections.
fn trusted_by_agent(access: &Access) -> Result<(TrustedCas, String)> {
    let ca = access.tls.as_ref().and_then(|tls| tls.ca.as_deref());
    let cas = ca.map(read_chain).transpose()?.and_then(|list| TrustedCas::new(&list).ok());
    let issuer = ca.map_or("the system's CAs".to_owned(), |path| path.display().to_string());
    Ok((cas.unwrap_or_else(TrustedCas::from_system), issuer))
}

fn verify(
    chain: &[CertificateDer<'_>],
    role: Role,
    host: Option<&str>,
    (cas, issuer): (&TrustedCas, &str),
) -> Result<(), String> {
    check_certificate(chain, role, host)?;
    cas.may_have_issued(chain).then_some(()).ok_or_else(|| format!("was not issued by {issuer}"))
}
