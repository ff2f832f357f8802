//! The Helm chart and `kubectl quorate` on a real kubelet. Most tests need root, for namespaces.

mod argo_cd;
mod distance;
mod load;
mod members;
mod mishap;
mod namespace;
mod network_policy;
mod node;
mod parallel;
mod release;
mod trial;

mod artifacts;
mod bitnami;
mod chart;
mod drills;
mod features;
mod laptop;
mod plugin;
mod recovery_guards;
mod seeded;
mod subchart;
mod tour;
mod upgrades;

use mishap::Mishap;
use namespace::Namespace;
use node::{Node, Server};
use parallel::in_parallel;
use release::Release;
use trial::Trial;
