//! What recovery knows about k3s and RKE2: their reset procedure, and their own snapshots.
//!
//! The reset is written from k3s's source (`pkg/cli/server`, `pkg/cluster`, `pkg/etcd`), which RKE2 shares.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};

use quorate_advice::shell::quote;
use quorate_host::installation::{Control, Installation, Product, ProductSettings, host_root};
use quorate_net::{MemberUrl, is_loopback};

/// Unit flags that the reset omits: they join a cluster, hold a secret, or have no effect on it.
const OMITTED_FLAGS: [&str; 5] = ["server", "cluster-init", "token", "agent-token", "vpn-auth"];
const OMITTED_PREFIXES: [&str; 3] = ["etcd-s3", "datastore-", "kube-"];

/// The product's reset procedure as unnumbered steps of one or two lines. Empty for other
/// installations. Runs on the host itself.
pub fn reset_procedure(installation: &Installation, snapshot: &Path, id: &str) -> Vec<String> {
    let Control::Embedded { product, unit, data_dir } = &installation.control else {
        return Vec::new();
    };
    let settings = ProductSettings::read(&host_root(), *product, unit);
    let port = match product {
        Product::K3s => settings.get("https-listen-port").unwrap_or("6443"),
        Product::Rke2 => "9345",
    };
    let database = data_dir.join("server/db");
    let unit = quote(unit.trim_end_matches(".service"));
    let stop = match product {
        Product::K3s => format!("systemctl stop {unit}"),
        // RKE2's etcd is a static pod, which outlives the unit.
        Product::Rke2 => "rke2-killall.sh".to_owned(),
    };
    let mut steps = vec![format!("On every other server that is still up: {stop}")];
    let mut reset = reset_command(&settings, snapshot);
    // The restore checks that this file exists, even if --token-file names another.
    let token = data_dir.join("server/token");
    if !token.exists() {
        steps.push(format!(
            "On this host, install the old cluster's token. The unit must not set another one:\n\
             install -D -m 600 OLD_TOKEN_FILE {}",
            quote(&token)
        ));
        reset += &format!(" --token-file={}", quote(&token));
    }
    steps.extend([
        format!("On this host, reset the cluster and start it:\n{reset} && systemctl start {unit}"),
        // A server with neither data nor a server URL founds a new cluster.
        format!(
            "On every other server, set --server ({}_URL, `server:`) to https://{}:{port}.\n\
             The first server needs it and the token too, or it starts a second cluster.",
            settings.program.to_uppercase(),
            address(installation, &settings)
        ),
        format!(
            "Only then, on each of those in turn, and never on this host:\n\
             mv {} {} && systemctl daemon-reload && systemctl start {unit}",
            quote(&database),
            quote(database.with_extension(format!("before-{id}")))
        ),
    ]);
    steps
}

/// The reset is rejected while a server URL is set. The empty `--server=` overrides the variable
/// and the config files, so nothing has to be edited.
fn reset_command(settings: &ProductSettings, snapshot: &Path) -> String {
    let kept = settings.flags.iter().filter(|(name, _)| {
        !OMITTED_FLAGS.contains(&name.as_str())
            && !OMITTED_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
    });
    let kept = kept.map(|(name, value)| quote(format!("--{name}={value}")) + " ");
    format!(
        "{} server {}--server= --etcd-s3=false --cluster-reset --cluster-reset-restore-path={}",
        settings.program,
        String::from_iter(kept),
        quote(snapshot)
    )
}

/// How the other servers reach this host. The server's certificate covers its node IPs and name.
fn address(installation: &Installation, settings: &ProductSettings) -> String {
    let advertised = installation.advertised_client_urls.iter().find(|url| !is_loopback(url));
    let advertised = advertised.and_then(|url| Some(MemberUrl::new(url).http_parts()?.1));
    match (advertised, settings.get("node-ip").and_then(|ips| ips.split(',').next())) {
        (None, Some(ip)) if ip.contains(':') => format!("[{ip}]"),
        (advertised, ip) => advertised.or(ip).unwrap_or(&installation.name).to_owned(),
    }
}

/// The product's own snapshot files, newest first. Those that end in `.zip` are compressed. Empty
/// for other installations.
pub fn snapshots(installation: &Installation) -> Vec<PathBuf> {
    let Control::Embedded { product, unit, data_dir } = &installation.control else {
        return Vec::new();
    };
    let settings = ProductSettings::read(&host_root(), *product, unit);
    let directory = match settings.get("etcd-snapshot-dir") {
        Some(directory) => host_root().join(directory.trim_start_matches('/')),
        None => data_dir.join("server/db/snapshots"),
    };
    let entries = directory.read_dir().into_iter().flatten().flatten();
    let mut files: Vec<_> = entries.map(|entry| entry.path()).collect();
    // etcd's client writes to NAME.part until the snapshot is complete.
    files.retain(|file| file.is_file() && file.extension().is_none_or(|end| end != "part"));
    files.sort_by_cached_key(|file| Reverse(file.metadata().and_then(|data| data.modified()).ok()));
    files
}
