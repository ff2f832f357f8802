//! Tells the operator what to install on a host that has no member, from what a backup has recorded.

use std::path::Path;

use quorate_advice::{Call, Place, Step, Supervisor};
use quorate_backup::format::installation_facts::{GENERAL, InstallationFacts, TLS_FILES};
use quorate_backup::format::manifest::Manifest;
use quorate_backup::policy::quota::QUOTA_DEFAULT;
use quorate_context::ui::wrap_at;
use quorate_host::installation::{Kind, Server};

use super::included::{encryption_advice, is_encryption_config};

const WIDTH: usize = 80;
const WARNING: &str = "This host has no member to restore into. Install one, but DO NOT START IT: \
    it would begin an empty cluster at the addresses that your clients use.";
const KUBEADM_CONFIG: &str = "/registry/configmaps/kube-system/kubeadm-config";
const QUOTA: &str = "quota-backend-bytes";

/// What to install, with which settings, and what to run then. `backup` is the one that would be restored.
pub fn install_text(backup: Option<&Manifest>, place: &Place) -> String {
    let facts = backup.and_then(|backup| backup.installation.as_deref());
    let included = backup.and_then(|backup| backup.included.as_ref());
    let included = included.map_or(&[][..], |included| &included.paths);
    let has_files = !included.is_empty() && included.iter().all(|path| Path::new(path).exists());
    let is_encryption = |path: &&Path| {
        path.is_file() && std::fs::read(path).is_ok_and(|text| is_encryption_config(&text))
    };
    let rows = [
        ("Install", Some(program(backup, facts, place))),
        ("Addresses", Some(addresses(backup, facts))),
        ("Settings", settings(backup, facts)),
        ("TLS files", tls_files(backup, facts, has_files)),
        ("Secrets", included.iter().map(Path::new).find(is_encryption).map(encryption_advice)),
    ];
    let mut text = wrap_at(WIDTH, "", WARNING) + "\n";
    for (label, row) in rows {
        text.extend(row.map(|row| wrap_at(WIDTH, &format!("{label:11}"), &row)));
    }
    let again = Call::new(["recover"]).as_root().with_store();
    format!("{text}Then run: {}\n", again.line(place))
}

/// The server that the cluster ran.
pub fn release(backup: &Manifest) -> String {
    etcd_and_server(Some(backup), backup.installation.as_deref()).1
}

fn etcd_and_server(
    backup: Option<&Manifest>,
    facts: Option<&InstallationFacts>,
) -> (String, String) {
    let of_source = backup.map(|backup| backup.source.server_version.as_str());
    let version = facts.and_then(|facts| facts.version.as_deref()).or(of_source);
    let etcd = format!("etcd {}", version.unwrap_or_default()).trim_end().to_owned();
    let server = match facts.map(|facts| facts.server) {
        Some(Server::Etcd) => etcd.clone(),
        Some(Server::Quorate) => "Quorate".to_owned(),
        Some(Server::Unknown) | None => format!("{etcd} or Quorate"),
    };
    (etcd, server)
}

fn program(backup: Option<&Manifest>, facts: Option<&InstallationFacts>, place: &Place) -> String {
    let (etcd, server) = etcd_and_server(backup, facts);
    let stop = Step::Stop(Supervisor::unit("etcd")).line(place).unwrap_or_default();
    let stop = format!("Debian's etcd package starts it at once, so then run: {stop}");
    let Some(facts) = facts else { return format!("{server}, as the cluster had it. {stop}") };
    let image = facts.image.as_ref().map(|image| format!(" (image {image})")).unwrap_or_default();
    match facts.kind {
        Kind::K3s => format!(
            "the cluster's release of k3s, which has {etcd}, as a server with its old config and \
             token. Set INSTALL_K3S_SKIP_START=true for the installer."
        ),
        Kind::Rke2 => format!(
            "the cluster's release of RKE2, which has {etcd}, as a server with its old config and token."
        ),
        Kind::Kubeadm => format!(
            "kubeadm, the kubelet and a container runtime, for {server}{image}. With the kubelet \
             stopped and your kubeadm config, run only these phases of `kubeadm init`: certs all, \
             kubeconfig all, etcd local, control-plane all. The backup has a copy of that config: {}",
            Call::new(["backup", "get", KUBEADM_CONFIG]).as_root().with_store().line(place)
        ),
        Kind::Container => format!(
            "{server} in a container{image}, with its data on a volume. Only create the container."
        ),
        Kind::QuoratePackage => format!("{server}, from its package."),
        Kind::Rhel => format!("{server}, from the RHEL package."),
        Kind::Debian => format!("{server}, from the package. {stop}"),
        Kind::Kubespray | Kind::Systemd | Kind::Process => {
            let unit = facts.unit.as_ref().map(|unit| format!(" ({unit})")).unwrap_or_default();
            let stop = if facts.server == Server::Quorate { "" } else { &stop };
            format!("{server}, as a systemd unit{unit}. {stop}")
        }
    }
}

fn addresses(backup: Option<&Manifest>, facts: Option<&InstallationFacts>) -> String {
    let own = "this host's own name and URLs, which may be new.";
    let members = backup.map_or(&[][..], |backup| &backup.members);
    let recorded =
        members.iter().find(|member| facts.is_some_and(|facts| facts.member_name == member.name));
    let Some(member) = recorded.or(members.first()) else { return own.to_owned() };
    let clients = member.client_urls.join(",");
    let peers = member.peer_urls.join(",");
    format!("{own} {} had {clients} for clients, and {peers} for peers.", member.name)
}

fn settings(backup: Option<&Manifest>, facts: Option<&InstallationFacts>) -> Option<String> {
    let mut words = Vec::new();
    if let Some(facts) = facts {
        let names = GENERAL.into_iter().filter(|name| !is_generated(facts.kind, name));
        words.extend(
            names.filter_map(|name| Some(format!("--{name}={}", facts.settings.get(name)?))),
        );
    }
    if !facts.is_some_and(|facts| facts.settings.contains_key(QUOTA)) {
        let quota = backup?.quota_bytes.filter(|quota| *quota != QUOTA_DEFAULT);
        words.extend(quota.map(|quota| format!("--{QUOTA}={quota}")));
    }
    if let Some(saved_at) = facts.and_then(|facts| facts.saved_at) {
        words.push(format!("(recorded on {})", saved_at.strftime("%Y-%m-%d")));
    }
    (!words.is_empty()).then(|| words.join(" "))
}

/// Whether the product sets this itself.
fn is_generated(kind: Kind, name: &str) -> bool {
    matches!(kind, Kind::Kubeadm | Kind::K3s | Kind::Rke2)
        && ["data-dir", "client-cert-auth", "peer-client-cert-auth", "snapshot-count"]
            .contains(&name)
}

/// `has_files` if this host has all that the backup includes.
fn tls_files(
    backup: Option<&Manifest>,
    facts: Option<&InstallationFacts>,
    has_files: bool,
) -> Option<String> {
    let has_included = backup.is_some_and(|backup| backup.included.is_some());
    let absent = if has_included {
        "`recover` offers those in the backup once the member is installed"
    } else {
        "not in the backup"
    };
    let Some(facts) = facts else {
        let uses_tls = |backup: &Manifest| {
            let mut urls = backup
                .members
                .iter()
                .flat_map(|member| member.client_urls.iter().chain(&member.peer_urls));
            urls.any(|url| url.starts_with("https"))
        };
        let text =
            format!("{absent}. With TLS, the member needs certificates from the cluster's CA.");
        return backup.is_none_or(uses_tls).then_some(text);
    };
    match facts.kind {
        // They keep their CAs in the data, encrypted with the token.
        Kind::K3s | Kind::Rke2 => None,
        Kind::Kubeadm if has_files => None,
        Kind::Kubeadm => {
            Some(format!("{absent}. First restore the CAs and sa.* to /etc/kubernetes/pki."))
        }
        _ if TLS_FILES
            .iter()
            .filter_map(|name| facts.settings.get(*name))
            .all(|file| Path::new(file).exists()) =>
        {
            Some(format!(
                "a new address needs new certificates. The old ones are here{}",
                file_flags(facts)?
            ))
        }
        _ => {
            Some(format!("{absent}. They must exist, from the cluster's CA{}", file_flags(facts)?))
        }
    }
}

/// The flags that name TLS files. A directory that they all share is named only once.
fn file_flags(facts: &InstallationFacts) -> Option<String> {
    let file = |name: &'static str| Some((name, Path::new(facts.settings.get(name)?)));
    let files = Vec::from_iter(TLS_FILES.into_iter().filter_map(file));
    let shared = files.first()?.1.parent().filter(|directory| {
        directory.is_absolute() && files.iter().all(|(_, file)| file.starts_with(directory))
    });
    let flags = files.iter().map(|(name, file)| {
        let short = shared.and_then(|directory| file.strip_prefix(directory).ok());
        format!("--{name}={}", short.unwrap_or(file).display())
    });
    let location = shared.map(|directory| format!(", in {}", directory.display()));
    Some(format!("{}: {}", location.unwrap_or_default(), Vec::from_iter(flags).join(" ")))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn backup(installation: &Value) -> Manifest {
        let manifest = json!({
            "id": "20261121T085857Z-7-0123abcd", "cluster_id": "cdf818194e3a8c32",
            "source": {
                "endpoint": "", "member_id": "1", "member_name": "cp1", "is_leader": false,
                "server_version": "3.5.20", "cluster_version": "3.5.0", "storage_version": "",
            },
            "snapshot": {
                "object": "", "size_bytes": 1, "sha256": "", "database_sha256": "", "revision": 7,
                "compact_revision": -1, "total_keys": 3, "status_hash": 1, "hash_kv": 2,
            },
            "proof": { "verdict": "confirmed", "answers": [] },
            "members": [{
                "id": "1", "name": "cp1", "is_learner": false,
                "peer_urls": ["https://10.0.0.1:2380"], "client_urls": ["https://10.0.0.1:2379"],
            }],
            "alarms": [], "quota_bytes": 8_u64 << 30, "tool_version": "0.3.0",
            "started_at": "2026-11-21T08:58:57Z", "finished_at": "2026-11-21T08:58:59Z",
            "installation": installation,
        });
        serde_json::from_str(&manifest.to_string()).expect("a manifest")
    }

    fn installed(kind: &str, server: &str) -> Manifest {
        backup(&json!({
            "member_name": "cp1", "kind": kind, "server": server, "version": "3.5.21",
            "image": "registry.k8s.io/etcd:3.5.21-0", "saved_at": "2026-10-01T00:00:00Z",
            "settings": {
                "data-dir": "/var/lib/etcd", "client-cert-auth": "true",
                "trusted-ca-file": "/etc/etcd/ca.pem", "peer-trusted-ca-file": "/etc/etcd/ca.pem",
                "cert-file": "/etc/etcd/server.pem", "key-file": "/etc/etcd/server-key.pem",
                "peer-cert-file": "/etc/etcd/peer.pem", "peer-key-file": "/etc/etcd/peer-key.pem",
            },
        }))
    }

    /// Checks what every text has, and returns it without line breaks.
    fn text_of(backup: Option<&Manifest>) -> String {
        let text = install_text(backup, &Place::default());
        println!("{text}");
        assert!(text.lines().count() <= 16, "{text}");
        assert!(text.lines().all(|line| line.chars().count() <= WIDTH), "{text}");
        assert!(text.lines().next().is_some_and(|line| line.contains("DO NOT START IT")), "{text}");
        assert!(text.ends_with(" recover\n"), "{text}");
        Vec::from_iter(text.split_whitespace()).join(" ")
    }

    #[test]
    fn each_kind_has_its_own_instructions() {
        for (kind, server, expected) in [
            ("debian", "etcd", "systemctl stop etcd"),
            ("systemd", "etcd", "etcd 3.5.21, as a systemd unit"),
            ("systemd", "etcd", "in /etc/etcd: --trusted-ca-file=ca.pem --cert-file=server.pem"),
            ("systemd", "etcd", "--data-dir=/var/lib/etcd"),
            ("quorate_package", "quorate", "Install Quorate, from its package"),
            ("container", "etcd", "(image registry.k8s.io/etcd:3.5.21-0)"),
            ("container", "etcd", "on 2026-10-01"),
            ("kubeadm", "etcd", "/etc/kubernetes/pki"),
            ("k3s", "etcd", "INSTALL_K3S_SKIP_START"),
            ("rke2", "etcd", "token"),
        ] {
            let text = text_of(Some(&installed(kind, server)));
            assert!(text.contains(expected), "no {expected:?} in {text}");
        }
    }

    #[test]
    fn an_older_backup_still_names_the_version_the_addresses_and_the_quota() {
        let text = text_of(Some(&backup(&Value::Null)));
        for expected in
            ["etcd 3.5.20 or Quorate", "10.0.0.1:2380", "bytes=8589934592", "cluster's CA"]
        {
            assert!(text.contains(expected), "no {expected:?} in {text}");
        }
    }

    #[test]
    fn without_a_backup_the_advice_has_no_details() {
        let text = text_of(None);
        assert!(text.contains("etcd or Quorate") && text.contains("systemctl stop etcd"), "{text}");
        assert!(!text.contains("Settings"), "{text}");
    }
}
