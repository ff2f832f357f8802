//! Turns a candidate into an [`Installation`], filling in etcd's defaults.

use quorate_input::split_list;
use quorate_net::MemberUrl;

use crate::installation::candidate::Candidate;
use crate::installation::host::Host;
use crate::installation::installed::{Installation, Mount, SettingSource};
use crate::installation::problem::ProblemKind;
use crate::installation::{credentials, endpoints};

const DEFAULT_CLIENT_URL: &str = "http://localhost:2379";
const DEFAULT_PEER_URL: &str = "http://localhost:2380";

pub(crate) fn describe(host: &Host, member: Candidate) -> Installation {
    let urls = |name, default| -> Vec<String> {
        split_list(member.value_or(name, default)).map(str::to_owned).collect()
    };
    let advertised = urls("advertise-client-urls", DEFAULT_CLIENT_URL);
    let listening = urls("listen-client-urls", DEFAULT_CLIENT_URL);
    let certificate = credentials::server_certificate(host, &member);
    let reachable = |listening: &[String]| {
        endpoints::reachable(host, &member, listening, &advertised, certificate.as_ref())
    };
    let endpoints = reachable(&listening);
    // With separate HTTP listeners, the client port serves only gRPC.
    let metrics = [urls("listen-metrics-urls", ""), urls("listen-client-http-urls", "")];
    let uses_tls = listening.iter().any(|url| MemberUrl::new(url).is_tls());
    report_warnings(host, &member, &endpoints);
    let peer_listeners = urls("listen-peer-urls", DEFAULT_PEER_URL);
    let mut peer_urls = urls("initial-advertise-peer-urls", "");
    if peer_urls.is_empty() {
        peer_urls = endpoints::peer_urls(&peer_listeners, &advertised);
    }
    let quota = member.value("quota-backend-bytes").map(quorate_input::parse_int);
    Installation {
        kind: member.kind,
        server: member.server,
        evidence: evidence(&member),
        name: member.name().to_owned(),
        metrics_urls: metrics.iter().flat_map(|urls| reachable(urls)).collect(),
        endpoints,
        exposed_urls: endpoints::exposed(&listening, &member.network),
        peer_endpoints: endpoints::reachable(host, &member, &peer_listeners, &[], None),
        peer_urls,
        advertised_client_urls: advertised,
        tls: uses_tls.then(|| credentials::client_tls(host, &member)),
        data_dir: member.data_dir(host),
        wal_dir: member.file(host, "wal-dir"),
        owner: member.launch.owner,
        quota_bytes: quota.and_then(Result::ok).filter(|quota| *quota != 0),
        pid: member.pid,
        mounts: used_mounts(&member),
        container: member.container_facts,
        image: member.launch.image,
        control: member.control,
        parked_manifest: member.parked_manifest,
        start_script: member.launch.script,
        has_unknown_settings: member.has_unknown_settings,
        settings: member.settings,
    }
}

fn report_warnings(host: &Host, member: &Candidate, endpoints: &[String]) {
    let warn = |reason: &str| host.report(ProblemKind::Warning, member.origin(), reason);
    let conflicts = member.launch.conflicts().join(", ");
    if member.pid.is_none() && !conflicts.is_empty() && member.value("config-file").is_none() {
        warn(&format!(
            "both a flag and a variable set {conflicts}; Quorate and etcd 3.4 or later will not start"
        ));
    }
    if endpoints.is_empty() && !member.has_unknown_settings {
        warn("no client URL is reachable from this host");
    }
    let mount = member.launch.mount_of(&member.data_dir_setting());
    if mount.is_some_and(|mount| mount.container.parent().is_none()) {
        warn("the data directory is not on a volume, so removing the container deletes it");
    }
}

fn evidence(member: &Candidate) -> Vec<String> {
    let mut evidence = member.evidence.clone();
    for setting in member.settings.values() {
        let SettingSource::ConfigFile { file } = &setting.source else { continue };
        let file = file.display().to_string();
        if !evidence.contains(&file) {
            evidence.push(file);
        }
    }
    evidence
}

/// The mounts that hold the server's files. A container has many others.
fn used_mounts(member: &Candidate) -> Vec<Mount> {
    let names =
        member.settings.keys().filter(|name| name.ends_with("-file") || name.ends_with("-dir"));
    let data_dir = member.data_dir_setting();
    let paths = names.filter_map(|name| member.value(name)).chain([data_dir.as_str()]);
    let used: Vec<_> = paths.filter_map(|path| member.launch.mount_of(path)).collect();
    member.launch.mounts.iter().filter(|mount| used.contains(mount)).cloned().collect()
}
