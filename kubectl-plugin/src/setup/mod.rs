//! `backup setup`: installs or changes the agent's DaemonSet for kubeadm's etcd.

mod command;
mod drill_server;
mod manifests;
mod trial;

pub use command::run;
