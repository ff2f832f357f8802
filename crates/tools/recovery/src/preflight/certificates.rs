//! Checks, without a running member, that the agent can connect to the members and that they can connect to each other.

use std::time::Duration;

use quorate_advice::{Hint, Tip};
use quorate_client::{Config, Tls, http_get};
use quorate_host::examination::tls::{CLIENT_CA, Chain, PEER, PEER_CA, PEER_CLIENT, SERVER};
use quorate_net::{Role, TrustedCas, host_of};

use crate::access::Access;
use crate::error::{RecoveryError, Result};
use crate::host::MemberSurvey;
use crate::member::certificates::{advice_for, own, rejected};
use crate::prober::resolves;

const PEER_TIMEOUT: Duration = Duration::from_secs(5);

/// The first member is on this host.
pub fn check_certificates(members: &[&MemberSurvey], access: &Access) -> Result<()> {
    own(access)?;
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

/// A warning for a replacement host that has the old host's certificate at a new address. The recovery itself connects
/// over loopback, and would not notice.
pub fn uncovered_address(member: &MemberSurvey) -> Option<String> {
    let own = &member.setup.installation;
    let mut ports = [(SERVER, &own.advertised_client_urls), (PEER, &own.peer_urls)].into_iter();
    ports.find_map(|(setting, urls)| {
        let chain = member.certificates.get(setting)?;
        let is_valid_for = |host| chain.verify(&[Role::Server], host, None).is_ok();
        let mut secure = urls.iter().filter(|url| url.starts_with("https:"));
        let url = secure.find(|url| is_valid_for(None) && !is_valid_for(Some(host_of(url))))?;
        Some(format!(
            "{} is not valid for {}, so other hosts cannot connect to {url}. Issue a certificate \
             that has this address, or use the old address",
            chain.path.display(),
            host_of(url)
        ))
    })
}

/// Checks the certificate of members that all share it with the agent, as servers and as clients.
pub fn check_shared_certificate(access: &Access, url: &str) -> Result<()> {
    let (cas, Some(chain)) = own(access)? else { return Ok(()) };
    verify_as_agent(&chain, &[Role::Server, Role::Client], url, cas.as_ref())
        .map_err(|reason| rejected(format!("{} {reason}", chain.path.display())))
}

fn check_client_port(member: &MemberSurvey, url: Option<&String>, access: &Access) -> Result<()> {
    let name = member.setup.name();
    let Some(url) = url.filter(|url| url.starts_with("https:")) else {
        return Ok(());
    };
    if member.setup.setting(SERVER).is_none() {
        return Err(match member.setup.setting("auto-tls") {
            Some("true") => rejected(format!("{name} uses --auto-tls, so it cannot be verified")),
            _ => RecoveryError::refused(
                format!("{name} listens on {url}, but has no certificate"),
                "Add --cert-file, --key-file and --trusted-ca-file to its settings, and the same with --peer- for its peer URL.",
            ),
        });
    }
    let (own_cas, own_chain) = own(access)?;
    if let Some(chain) = member.certificates.get(SERVER) {
        verify_as_agent(chain, &[Role::Server], url, own_cas.as_ref())
            .map_err(|reason| rejected(format!("{} of {name} {reason}", chain.path.display())))?;
    }
    let Some(cas) = member.certificates.get(CLIENT_CA) else { return Ok(()) };
    let Some(chain) = own_chain else {
        let what = format!("{name} requires a client certificate, and none was found");
        return Err(RecoveryError::refused(what, Tip::PassCertificate));
    };
    chain.verify(&[Role::Client], None, Some(cas)).map_err(|reason| {
        rejected(format!(
            "the client certificate {} {reason}, so {name} rejects it",
            chain.path.display()
        ))
    })
}

fn check_peer_port(member: &MemberSurvey, verifier: &MemberSurvey) -> Result<()> {
    let (Some(chain), Some(cas)) =
        (member.certificates.get(PEER), verifier.certificates.get(PEER_CA))
    else {
        return Ok(());
    };
    let mut urls =
        member.setup.installation.peer_urls.iter().filter(|url| url.starts_with("https:"));
    let is_client_too = member.setup.setting(PEER_CLIENT).is_none();
    let roles: &[Role] =
        if is_client_too { &[Role::Server, Role::Client] } else { &[Role::Server] };
    urls.try_for_each(|url| chain.verify(roles, Some(host_of(url)), Some(cas))).map_err(|reason| {
        let (name, other) = (member.setup.name(), verifier.setup.name());
        let judge = if name == other { String::new() } else { format!(", so {other} rejects it") };
        rejected(format!("{} of {name} {reason}{judge}", chain.path.display()))
    })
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
        // A file that only the member's process can see has no key at a known path.
        let is_on_host = |chain: &&Chain| !chain.path.starts_with("/proc");
        let Some(chain) = member.certificates.get(PEER).filter(is_on_host) else { return Ok(()) };
        tls = Some(Tls {
            ca: member.certificates.get(PEER_CA).map(|cas| cas.path.clone()),
            cert: setup.setting_path(PEER_CLIENT).or(Some(chain.path.clone())),
            key: setup.setting_path("peer-client-key-file").or(setup.setting_path("peer-key-file")),
            ..Tls::default()
        });
    }
    let config = Config { tls, ..Config::default() };
    match http_get(&config, peer_url, "/version", PEER_TIMEOUT).await {
        Ok(_) => Ok(()),
        Err(error) => Err(RecoveryError::refused(
            format!("{} cannot connect to the peer port {peer_url}: {error}", setup.name()),
            Hint::from("Check the firewall and the peer certificate. ")
                .then(Tip::ReplaceCertificate),
        )),
    }
}

/// Without CAs of its own, the agent trusts the system's.
fn verify_as_agent(
    chain: &Chain,
    roles: &[Role],
    url: &str,
    cas: Option<&Chain>,
) -> Result<(), String> {
    chain.verify(roles, Some(host_of(url)), cas).map_err(|reason| reason.to_string())?;
    let is_trusted = cas.is_some() || TrustedCas::from_system().may_have_issued(&chain.list());
    is_trusted.then_some(()).ok_or_else(|| "was not issued by the system's CAs".to_owned())
}
