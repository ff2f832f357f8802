//! Runs detection over all sources, and picks the host's only member or explains why that fails.

use std::fmt;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::installation::host::Host;
use crate::installation::installed::Installation;
use crate::installation::merge::Ephemeral;
use crate::installation::problem::{Problem, ProblemKind};
use crate::installation::root::host_root;
use crate::installation::{clients, describe, merge, sources};

/// Finds the members on this host, or under `$QUORATE_HOST_ROOT`. Only Linux hosts are examined.
pub fn detect() -> Detection {
    if cfg!(target_os = "linux") { detect_in(&host_root()) } else { Detection::default() }
}

/// Finds the members of the host whose `etc`, `var` and `proc` are in `root`.
///
/// Host paths in the result start with `root`, so the caller can open them.
pub fn detect_in(root: &Path) -> Detection {
    detect_on(Host::new(root), Ephemeral::Ignored)
}

/// Like [`detect`], but includes the stopped containers that have no volume for their data. They cannot be recovered,
/// but they have settings and a log. See [`Installation::has_data_on_host`].
pub fn detect_with_ephemeral() -> Detection {
    if !cfg!(target_os = "linux") {
        return Detection::default();
    }
    detect_on(Host::current(), Ephemeral::Included)
}

fn detect_on(host: Host, ephemeral: Ephemeral) -> Detection {
    let mut processes = sources::processes(&host);
    let mut candidates = sources::static_pods(&host);
    // k3s and RKE2 may have files of embedded etcd left, although they use an external cluster.
    let is_client = |unit: &str| clients::client(&host, unit).is_some();
    let embedded = sources::embedded(&host).into_iter();
    candidates.extend(embedded.filter(|found| !found.control.unit().is_some_and(is_client)));
    candidates.extend(sources::units(&host, &processes));
    candidates.extend(sources::containers(&host, sources::Instance::Current));
    // In a crash loop, a process can exit before its container is inspected. It would then seem to have no owner.
    processes.retain(|process| !process.has_exited());
    let members = merge::merge(&host, candidates, processes, ephemeral);
    let installations = members.into_iter().map(|member| describe::describe(&host, member));
    Detection { installations: installations.collect(), problems: host.into_problems() }
}

/// Everything that was found on a host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Detection {
    pub installations: Vec<Installation>,
    pub problems: Vec<Problem>,
}

/// Why there is no single installation to use.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DetectError {
    #[error("no etcd or Quorate member was found on this host{}", bullets(.0))]
    NotFound(Vec<Problem>),
    #[error("this host has {} members:{}", .0.len(), bullets(.0))]
    Several(Vec<Installation>),
    #[error("missing permission to use the member on this host:{}", bullets(.0))]
    PermissionDenied(Vec<Problem>),
    #[error("cannot tell which member this host has:{}", bullets(.0))]
    Uncertain(Vec<Problem>),
}

impl DetectError {
    pub fn hint(&self) -> &'static str {
        match self {
            Self::NotFound(_) => {
                "run this on a host that has a member, or name the cluster with --endpoints"
            }
            Self::Several(_) => "choose one with --endpoints",
            Self::PermissionDenied(_) => {
                "run the command with sudo, or pass --endpoints, --cacert, --cert and --key"
            }
            Self::Uncertain(_) => "fix these problems, or name the cluster with --endpoints",
        }
    }
}

fn bullets(items: &[impl fmt::Display]) -> String {
    items.iter().map(|item| format!("\n  - {item}")).collect()
}

impl Detection {
    /// Returns the host's only member.
    ///
    /// # Errors
    /// There is none, there are several, or its client certificate is unreadable. A stopped member is also rejected if some
    /// file was unusable, because that file may describe the real member.
    pub fn single(self) -> Result<Installation, DetectError> {
        let Detection { mut installations, mut problems } = self;
        if installations.len() > 1 {
            return Err(DetectError::Several(installations));
        }
        let found = installations.pop();
        let is_denied = |problem: &Problem| problem.kind == ProblemKind::PermissionDenied;
        // A running member is certainly the real one, so only its unreadable TLS files matter.
        if let Some(running) = found.as_ref().filter(|found| found.pid.is_some()) {
            let files = running.tls.iter().flat_map(|tls| [&tls.ca, &tls.cert, &tls.key]);
            let files: Vec<_> = files.flatten().collect();
            problems.retain(|problem| {
                is_denied(problem) && files.iter().any(|file| **file == Path::new(&problem.subject))
            });
        }
        if !problems.iter().any(Problem::may_hide_a_member) {
            return found.ok_or(DetectError::NotFound(problems));
        }
        problems.retain(Problem::may_hide_a_member);
        if problems.iter().any(is_denied) {
            return Err(DetectError::PermissionDenied(problems));
        }
        Err(DetectError::Uncertain(problems))
    }
}
