//! A one-node Kubernetes for ordinary pods, with a pod network, Services, DNS and volumes.

use anyhow::Result;

use super::lab::{Lab, Layout, Plan};
use super::network::ip;
use super::system::link;
use crate::{Version, kubernetes, reference, wait_for};

const POD_SUBNET: &str = "10.244.0.0/24";
/// kubeadm's default.
const SERVICE_SUBNET: &str = "10.96.0.0/12";

impl Lab {
    /// Starts one kubeadm host that can run ordinary pods. The test can connect to the addresses
    /// of pods and Services, so a network namespace holds only one such lab. It cannot resolve
    /// their names.
    pub fn start_with_pods() -> Result<Self> {
        let plan = Plan::new(Layout::Kubeadm, reference(Version::V3_6_18, "etcd"));
        let lab = Self::start(Plan { members: 1, controllers: true, ..plan })?;
        for program in ["kube-proxy", "coredns"] {
            link(&kubernetes(program), &lab.dir().join("shared/bin").join(program))?;
        }
        let node = &lab.hosts[0];
        node.run(&format!("bash /opt/lab/pods.sh {POD_SUBNET}"))?;
        for subnet in [POD_SUBNET, SERVICE_SUBNET] {
            ip(&format!("route add {subnet} via {}", node.address))?;
        }
        let label =
            format!("kubectl label node {} node-role.kubernetes.io/control-plane=", node.name);
        wait_for("the node to register", || node.run(&label))?;
        // The kubelet reports its static pods and the pod network only some time after it has registered.
        let name = &node.name;
        let settled = format!(
            "kubectl get pods --namespace kube-system etcd-{name} kube-apiserver-{name}
             taints=$(kubectl get node {name} --output 'jsonpath={{.spec.taints}}')
             echo \"$taints\"; test -z \"$taints\""
        );
        wait_for("a node that accepts pods", || node.run(&settled))?;
        Ok(lab)
    }

    /// Creates volumes for this many more claims. Each is the host's directory `/volumes/NAME`.
    pub fn add_volumes(&self, count: usize) -> Result<()> {
        self.hosts[0].run(&format!("bash /opt/lab/volumes.sh {count}")).map(drop)
    }
}
