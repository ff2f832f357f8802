//! The files that a rebuilt cluster needs besides its data: certificates, and the keys of Kubernetes.

use std::path::{Path, PathBuf};

use quorate_net::{MemberUrl, is_local, is_loopback};
use serde_yaml_ng::Value;

use crate::installation::clients::{
    api_server_args, api_server_manifest, client_files, client_units,
};
use crate::installation::host::Host;
use crate::installation::installed::{Control, Installation, Kind};
use crate::installation::root::host_root;
use crate::installation::syntax::parse_flags;

const MEMBER_FLAGS: [(&str, FileRole); 12] = [
    ("trusted-ca-file", FileRole::Ca),
    ("peer-trusted-ca-file", FileRole::Ca),
    ("cert-file", FileRole::Leaf),
    ("key-file", FileRole::Leaf),
    ("peer-cert-file", FileRole::Leaf),
    ("peer-key-file", FileRole::Leaf),
    ("client-cert-file", FileRole::Leaf),
    ("client-key-file", FileRole::Leaf),
    ("peer-client-cert-file", FileRole::Leaf),
    ("peer-client-key-file", FileRole::Leaf),
    ("client-crl-file", FileRole::Leaf),
    ("peer-crl-file", FileRole::Leaf),
];
const API_SERVER_FLAGS: [(&str, FileRole); 8] = [
    ("client-ca-file", FileRole::Ca),
    ("requestheader-client-ca-file", FileRole::Ca),
    ("etcd-cafile", FileRole::Ca),
    ("etcd-certfile", FileRole::Leaf),
    ("etcd-keyfile", FileRole::Leaf),
    ("service-account-key-file", FileRole::ServiceAccountKey),
    ("service-account-signing-key-file", FileRole::ServiceAccountKey),
    ("encryption-provider-config", FileRole::Encryption),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileRole {
    /// A CA's certificate or key.
    Ca,
    /// A certificate or key that may be this host's alone.
    Leaf,
    ServiceAccountKey,
    /// The keys with which the API server encrypts Secrets.
    Encryption,
    /// k3s and RKE2 keep their CAs and keys in the data, encrypted with this token.
    Token,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterFile {
    pub path: PathBuf,
    pub role: FileRole,
}

/// The files that `members` and this host's Kubernetes are configured to use, sorted by path. They may not exist.
pub fn cluster_files(members: &[Installation]) -> Vec<ClusterFile> {
    cluster_files_in(&host_root(), members)
}

/// Like [`cluster_files`], for a host whose root directory is `root`.
pub fn cluster_files_in(root: &Path, members: &[Installation]) -> Vec<ClusterFile> {
    let host = &Host::new(root);
    let mut files = Vec::from_iter(members.iter().flat_map(member_files));
    files.extend(api_server_manifest(host).iter().flat_map(|pod| pod_files(host, pod)));
    for unit in client_units(host) {
        match unit.product {
            Some(settings) => files.push(token_in(&host.path(settings.data_dir()))),
            None => files.extend(api_server_files(&unit.launch.args, |path| Some(host.path(path)))),
        }
    }
    // kubeadm issues these from the CAs, and rejects those of another host.
    if members.iter().any(|member| member.kind == Kind::Kubeadm) {
        files.retain(|file| file.role != FileRole::Leaf);
    }
    with_ca_keys(files)
}

/// Like [`cluster_files`], without the files of Kubernetes.
pub fn member_certificates(member: &Installation) -> Vec<PathBuf> {
    with_ca_keys(member_files(member)).into_iter().map(|file| file.path).collect()
}

fn with_ca_keys(mut files: Vec<ClusterFile>) -> Vec<ClusterFile> {
    let cas = files.iter().filter(|file| file.role == FileRole::Ca);
    let keys = Vec::from_iter(cas.filter_map(|ca| key_beside(&ca.path)));
    files.extend(keys.into_iter().map(|path| ClusterFile { path, role: FileRole::Ca }));
    files.sort_by(|a, b| a.path.cmp(&b.path));
    files.dedup_by(|a, b| a.path == b.path);
    files
}

/// Like [`cluster_files`] for a kubeadm node, from the spec of its API server's pod. The CAs' keys may be kept elsewhere.
pub fn kubeadm_files(api_server: &Value) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for ClusterFile { path, role } in pod_files(&Host::new(Path::new("/")), api_server) {
        paths.extend((role == FileRole::Ca).then(|| path.with_extension("key")));
        paths.extend((role != FileRole::Leaf).then_some(path));
    }
    paths.sort();
    paths.dedup();
    paths
}

/// The encryption configuration of the kube-apiserver on this host, if it uses the etcd cluster at `endpoints`.
pub fn api_server_encryption_file(endpoints: &[String]) -> Option<PathBuf> {
    let mut servers = client_files();
    servers.retain(|client| client.name == "kube-apiserver");
    // With several, it is unknown which file belongs to which.
    let [server] = servers.as_slice() else { return None };
    let file = cluster_files(&[]).into_iter().find(|file| file.role == FileRole::Encryption)?;
    let is_shared = |url: &String| endpoints.iter().any(|endpoint| is_same_member(url, endpoint));
    server.endpoints.iter().any(is_shared).then_some(file.path)
}

/// kubeadm's API server connects through loopback, while other clients may use the member's advertised URL.
fn is_same_member(api_server_url: &str, endpoint: &str) -> bool {
    let used = MemberUrl::new(api_server_url);
    let other = MemberUrl::new(endpoint);
    used.address == other.address
        || (used.port == other.port && is_loopback(api_server_url) && is_local(endpoint))
}

fn member_files(member: &Installation) -> Vec<ClusterFile> {
    if let Control::Embedded { data_dir, .. } = &member.control {
        return vec![token_in(data_dir)];
    }
    let file =
        |(flag, role)| Some(ClusterFile { path: member.host_path(member.value(flag))?, role });
    let mut files = Vec::from_iter(MEMBER_FLAGS.into_iter().filter_map(file));
    let options = member.value("auth-token").split(',').filter_map(|option| option.split_once('='));
    let token_keys = options.filter(|(name, _)| ["pub-key", "priv-key"].contains(name));
    let token_keys = token_keys.filter_map(|(_, path)| member.host_path(path));
    // A recovery connects with these, and the member's own certificate may be only for servers.
    let client = member.tls.iter().flat_map(|tls| [&tls.cert, &tls.key]).flatten().cloned();
    files.extend(token_keys.chain(client).map(|path| ClusterFile { path, role: FileRole::Leaf }));
    files
}

fn token_in(data_dir: &Path) -> ClusterFile {
    ClusterFile { path: data_dir.join("server/token"), role: FileRole::Token }
}

fn pod_files(host: &Host, pod: &Value) -> Vec<ClusterFile> {
    let sequence = |value: &'_ Value| value.as_sequence().cloned().unwrap_or_default();
    let volumes = sequence(&pod["spec"]["volumes"]);
    let mounts = sequence(&pod["spec"]["containers"][0]["volumeMounts"]);
    let on_host = |path: &Path| {
        let inside = mounts.iter().filter_map(|mount| {
            Some((path.strip_prefix(mount["mountPath"].as_str()?).ok()?, &mount["name"]))
        });
        let (rest, name) = inside.min_by_key(|(rest, _)| rest.components().count())?;
        let volume = volumes.iter().find(|volume| volume["name"] == *name)?;
        Some(host.path(Path::new(volume["hostPath"]["path"].as_str()?).join(rest)))
    };
    api_server_files(&api_server_args(pod), on_host)
}

fn api_server_files(
    args: &[String],
    on_host: impl Fn(&Path) -> Option<PathBuf>,
) -> Vec<ClusterFile> {
    let file = |name: &str, path: &Path| {
        let (_, role) = API_SERVER_FLAGS.into_iter().find(|(flag, _)| *flag == name)?;
        Some(ClusterFile { path: on_host(path).filter(|_| path.is_absolute())?, role })
    };
    parse_flags(args).iter().filter_map(|flag| file(&flag.name, Path::new(&flag.value))).collect()
}

/// A CA's key, under the name that kubeadm, OpenSSL's guides or cfssl give it.
fn key_beside(certificate: &Path) -> Option<PathBuf> {
    let stem = certificate.file_stem()?.to_string_lossy();
    let names = [format!("{stem}.key"), format!("{stem}-key.pem")];
    names.into_iter().map(|name| certificate.with_file_name(name)).find(|key| key.is_file())
}
