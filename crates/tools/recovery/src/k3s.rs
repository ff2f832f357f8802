//! What recovery knows about k3s and RKE2: their reset procedure, and their own snapshots.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};

use quorate_advice::Reset;
use quorate_host::installation::{Control, Installation, Product, ProductSettings, host_root};
use quorate_net::{MemberUrl, is_loopback};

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
    let reset = Reset {
        program: settings.program,
        unit,
        has_static_pod: *product == Product::Rke2,
        flags: settings.flags.clone(),
        snapshot,
        missing_token: Some(data_dir.join("server/token")).filter(|token| !token.exists()),
        server_url: format!("https://{}:{port}", address(installation, &settings)),
        kept_database: database.with_extension(format!("before-{id}")),
        database,
    };
    reset.procedure()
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
