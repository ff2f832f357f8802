//! `backup setup`: installs or changes the agent's DaemonSet for kubeadm's etcd.

mod command;
mod manifests;
mod trial;

pub use command::run;
