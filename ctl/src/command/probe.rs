//! `probe`: the image's health check. It is `endpoint health` for the member in the same container.
//! Hidden, because only the image uses it.
//!
//! `--local` would not do: it ignores `ETCDCTL_ENDPOINTS`, needs a CA and a certificate that names
//! the listener, and ignores mounted certificates that belong to a user of the container's host.

use super::endpoint;
use crate::cli::Global;
use crate::connect::Session;
use crate::failure::Outcome;
use quorate_client::EtcdError;
use quorate_context::Context;
use quorate_context::connection::{ConnectionFlags, Intent};
use quorate_host::installation::Installation;
use quorate_net::MemberUrl;
use std::net::SocketAddr;
use std::path::PathBuf;

/// Checks the health of the member in this container
#[derive(clap::Args, Debug)]
pub struct Args {}

pub async fn run(global: &Global, context: &Context, program: &'static str) -> Outcome {
    let mut context = context.clone();
    if !context.connection.is_named() {
        let found = quorate_host::installation::detect();
        match &found.installations[..] {
            [member] => {
                let flags = flags_for(member, &context.connection.flags());
                context.connection = context.connection.with_flags(flags);
            }
            _ => found.problems.iter().for_each(|problem| context.ui.note(problem)),
        }
    }
    let session = Session::open(global, &context, Intent::Use, program).await?;
    // The server checks a read's credentials only after a quorum has confirmed the read.
    let refusals = [EtcdError::PermissionDenied, EtcdError::UserNameIsEmpty];
    endpoint::health(&session.endpoints(), &session, &refusals).await
}

fn flags_for(member: &Installation, given: &ConnectionFlags) -> ConnectionFlags {
    let mut flags = ConnectionFlags::default();
    let Some(url) = best_listener(member.value("listen-client-urls")) else { return flags };
    if MemberUrl::new(&url).is_tls() {
        // This is the member's own socket, so there is no identity to verify.
        flags.etcdctl.insecure_skip_tls_verify = Some(true);
        flags.etcdctl.insecure_transport = Some(false);
        if given.etcdctl.cert.is_none() {
            (flags.etcdctl.cert, flags.etcdctl.key) = client_pair(member).unzip();
        }
    }
    flags.etcdctl.endpoints = vec![url];
    flags
}

/// Prefers a listener that needs no certificate.
fn best_listener(urls: &str) -> Option<String> {
    let best = quorate_input::split_list(urls).min_by_key(|url| MemberUrl::new(url).is_tls())?;
    let url = MemberUrl::new(best);
    let is_wildcard = url.host.is_empty() || url.ip().is_some_and(|ip| ip.is_unspecified());
    Some(match url.http_parts() {
        Some((scheme, _, port)) if is_wildcard => {
            format!("{scheme}://{}", SocketAddr::new(quorate_net::loopback_address(), port))
        }
        _ => best.to_owned(),
    })
}

/// The detected client certificate and key, or else the member's own.
fn client_pair(member: &Installation) -> Option<(PathBuf, PathBuf)> {
    let detected = member
        .tls
        .as_ref()
        .and_then(|tls| Some((tls.cert.as_ref()?.to_str()?, tls.key.as_ref()?.to_str()?)));
    let own = [("client-cert-file", "client-key-file"), ("cert-file", "key-file")];
    let own = own.map(|(cert, key)| (member.value(cert), member.value(key)));
    let (cert, key) = detected.into_iter().chain(own).find(|(cert, _)| !cert.is_empty())?;
    Some((cert.into(), key.into()))
}
