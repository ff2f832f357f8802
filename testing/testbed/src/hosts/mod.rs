//! Test hosts: small Debian systems with a running systemd and sshd, on which a cluster is installed as operators install it.
//!
//! ```no_run
//! # use testbed::hosts::{Lab, Layout, Plan};
//! # use testbed::{Version, reference};
//! # fn main() -> anyhow::Result<()> {
//! let mut lab = Lab::start(Plan::new(Layout::Kubeadm, reference(Version::V3_6_18, "etcd")))?;
//! let keys = lab.write_keys(0, 20)?;
//! let informer = lab.informer()?;
//! let lists = informer.lists();
//!
//! lab.hosts[1].power_off()?;
//! lab.hosts[2].power_off()?;
//! let (fourth, fifth) = (lab.add_replacement()?, lab.add_replacement()?);
//! lab.hosts[0].run("echo 'recover the cluster here'")?;
//!
//! lab.wait_for_voters(&[0, fourth, fifth])?;
//! assert_eq!(lab.missing_keys(fifth, &keys)?, [""; 0]);
//! informer.wait_until_current()?;
//! assert!(informer.lists() > lists);
//! # Ok(())
//! # }
//! ```
//!
//! # Hosts
//!
//! A [`Host`] has its own network, mount, PID, UTS, IPC and cgroup namespaces. Its disk is an overlay on a shared, read-only
//! Debian, so nothing that it does changes the real host. Hosts are named `node1`, `node2` and so on, and resolve each other's
//! names. Root can ssh to every host as `root`, or as `admin`, who has passwordless sudo. `quorate` and
//! its links are in `/usr/bin`, and the agent's unit and config file are installed but not enabled. No host has
//! `etcdctl` or `etcdutl`. `/mnt/shared` is the same directory on all hosts, and can hold backups. The test can connect to every
//! host's address, and the hosts reach the test at [`Lab::gateway`].
//!
//! After [`Lab::add_operator`], only an ordinary user can log in, whose `sudo` needs a password.
//!
//! # Layouts
//!
//! Each [`Layout`] runs etcd 3.5 or newer, or `quorate-server`. A member is named after its host.
//!
//! | Layout | Configuration | Data | Certificates | API server |
//! |---|---|---|---|---|
//! | `Systemd` | Debian's `etcd.service`, `/etc/default/etcd` | `/var/lib/etcd/default`, user `etcd` | `/etc/etcd/pki/{ca.crt,server.crt,server.key}` | [`Lab::api_server`] |
//! | `Podman` | the flags of the container `etcd` | `/var/lib/etcd`, mounted at `/etcd-data` | the same, mounted at `/pki` | [`Lab::api_server`] |
//! | `Kubeadm` | `/etc/kubernetes/manifests/etcd.yaml` | `/var/lib/etcd` | `/etc/kubernetes/pki/etcd` | static pods |
//! | `PlainUnit` | `/lib/systemd/system/etcd.service` | `/opt/etcd` | none | [`Lab::api_server`] |
//! | `CfsslUnit` | `/etc/systemd/system/etcd.service`, `/etc/etcd.env` | `/var/lib/etcd` | `/etc/kubernetes/pki/etcd/{ca,server,peer,client}.pem` | [`Lab::api_server`] |
//! | `TunedUnit` | `/etc/systemd/system/etcd.service` | `/var/lib/etcd` | `/etc/kubernetes/ssl/{ca,etcd}.pem` | [`Lab::api_server`] |
//! | `DockerScript` | `/srv/etcd/start.sh`, mounted in the container `etcd` | `etcd` in the volume `etcd-data` | none | [`Lab::api_server`] |
//!
//! `Engines` has no members: a test starts its own containers from [`Lab::image`].
//!
//! In the kubeadm layout, the real kubeadm writes all certificates and manifests, and a real kubelet runs them with containerd. The
//! members join one at a time, so `--initial-cluster` lists only the earlier ones. `kubectl` and `ctr` work on every host, but
//! there is no `crictl`. The control plane endpoint is a load balancer in the test process.
//!
//! [`Lab::start_with_pods`] extends one such host with what ordinary pods need.
//!
//! # Requirements
//!
//! A test needs root, the files that `cargo xtask hosts` installs, and a private network namespace, which `cargo xtask test`
//! provides. Dropping the [`Lab`] removes everything, and prints the hosts' logs if the test is panicking. If the test is killed,
//! its processes and mounts end with its PID namespace, and the next lab removes its files and empty cgroups.

mod balancer;
mod checks;
mod host;
mod informer;
mod lab;
mod layouts;
mod network;
mod operator;
mod pods;
mod s3;
mod slow_disk;
mod system;
mod workspace;

pub use host::Host;
pub use informer::Informer;
pub use lab::{Lab, Layout, Plan};
pub use operator::{OPERATOR, OPERATOR_PASSWORD};
pub use system::{COMPOSE, compose_dir, script, system_dir};
