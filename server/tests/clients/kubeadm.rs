//! Runs kubeadm with the configuration from `docs/server.md`, and checks that it and the API server it configures can
//! reach the members.

use std::fs;
use std::path::PathBuf;

use testbed::{Client, docs};

use super::guide::{GUIDE, Hosts};

/// A control plane host.
struct ControlPlane<'a> {
    nodes: &'a Hosts,
    /// Replaces `/etc/kubernetes`.
    dir: PathBuf,
}

impl<'a> ControlPlane<'a> {
    /// Puts the client certificates where the guide says.
    fn new(nodes: &'a Hosts) -> Self {
        let dir = nodes.dir.path().join("kubernetes");
        fs::create_dir_all(dir.join("pki/etcd")).unwrap();
        let files = ["ca.crt", "apiserver-etcd-client.crt", "apiserver-etcd-client.key"];
        for (from, to) in files.iter().zip(["etcd/ca.crt", files[1], files[2]]) {
            let from = nodes.dir.path().join("certs").join(from);
            fs::copy(from, dir.join("pki").join(to)).unwrap();
        }
        let plane = Self { nodes, dir };
        fs::write(plane.dir.join("config.yaml"), plane.configuration()).unwrap();
        plane
    }

    /// The guide's configuration, plus settings that stop kubeadm from querying the Internet for the latest version, DNS for the
    /// host name, and containerd for its version.
    fn configuration(&self) -> String {
        let page = docs::read(GUIDE);
        let (_, rest) = page.split_once("```yaml\n").unwrap();
        let (manual, _) = rest.split_once("```").unwrap();
        let (network, dir) = (self.nodes.hosts[0].strip_suffix('1').unwrap(), self.dir.display());
        let manual =
            manual.replace("10.0.0.", network).replace("/etc/kubernetes", &dir.to_string());
        format!(
            "{manual}kubernetesVersion: v1.37.2\n---\napiVersion: kubeadm.k8s.io/v1beta4\nkind: InitConfiguration\n\
             localAPIEndpoint: {{advertiseAddress: 10.0.0.9}}\n\
             nodeRegistration: {{name: localhost, criSocket: 'unix://{dir}/none.sock'}}\n"
        )
    }

    /// Runs one phase of `kubeadm init` and returns its output. A full run would need a kubelet.
    fn phase(&self, words: &[&str]) -> String {
        let mut kubeadm = Client::Kubeadm.command();
        kubeadm.args(["init", "phase"]).args(words).arg("--dry-run");
        kubeadm.arg("--config").arg(self.dir.join("config.yaml"));
        let output = kubeadm.env("KUBEADM_INIT_DRYRUN_DIR", &self.dir).output().unwrap();
        [output.stdout, output.stderr].map(|part| String::from_utf8(part).unwrap()).concat()
    }

    /// The API server's etcd flags, converted to etcdctl's.
    fn store_flags(&self) -> String {
        self.phase(&["control-plane", "apiserver"]);
        let manifest = fs::read_to_string(self.dir.join("kube-apiserver.yaml")).unwrap();
        let flags = manifest.lines().filter_map(|line| line.trim().strip_prefix("- --etcd-"));
        let names = [
            ("cafile", "cacert"),
            ("certfile", "cert"),
            ("keyfile", "key"),
            ("servers", "endpoints"),
        ];
        let flags = flags.map(|flag| {
            let (name, value) = flag.split_once('=').unwrap();
            let (_, name) = names.iter().find(|(theirs, _)| *theirs == name).unwrap();
            format!("--{name}={value}")
        });
        flags.collect::<Vec<_>>().join(" ")
    }
}

#[test]
#[ignore = "long"]
fn kubeadm_uses_the_cluster() {
    let nodes = Hosts::new();
    nodes.install();
    let plane = ControlPlane::new(&nodes);
    let printed = plane.phase(&["preflight", "-v=1"]);
    let was_checked = printed.contains("validating the external etcd version");
    assert!(was_checked && !printed.contains("ERROR ExternalEtcdVersion"), "{printed}");

    let flags = plane.store_flags();
    let healthy = nodes.run(1, &format!("etcdctl {flags} endpoint health 2>&1"));
    assert_eq!(healthy.matches("is healthy").count(), 3, "{flags}: {healthy}");
}
