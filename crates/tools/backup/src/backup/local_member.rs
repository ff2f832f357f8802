//! Finds the cluster's member on the agent's host, for the manifest.
//!
//! The packaged service cannot read a static pod's manifest, the files of k3s, or a container's settings. It falls back
//! to the copy that `setup` has saved, and the manifest then has the date of that copy.

use std::path::{Path, PathBuf};

use jiff::Timestamp;
use quorate_host::installation::{Detection, Installation, Problem, Server, detect, host_root};
use quorate_net::is_loopback;
use serde::{Deserialize, Serialize};

use super::survey::{MemberState, StatusSurvey};
use crate::format::installation_facts::InstallationFacts;
use crate::format::manifest::MemberFacts;

/// A member's installation, with the URLs by which it is recognized in a member list.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LocalMember {
    urls: Vec<String>,
    installation: InstallationFacts,
}

/// Where `setup` saves a [`LocalMember`], as JSON.
pub fn saved_file() -> PathBuf {
    host_root().join("etc/default/quorate-backup-agent.member.json")
}

/// `None` if this host has no member of the surveyed cluster.
pub(super) async fn describe(survey: &StatusSurvey) -> Option<Box<InstallationFacts>> {
    if let Some(member) = LocalMember::detect(survey).await {
        return Some(Box::new(member.installation));
    }
    let saved = LocalMember::read(&saved_file())?;
    let saved_version = saved.installation.version.clone();
    let mut installation = saved.listed_in(survey)?.installation;
    if installation.version != saved_version {
        tracing::warn!(
            member = %installation.member_name,
            "the member's version has changed, so its settings in the backups may be outdated: run `setup` again"
        );
        installation.image = None;
    }
    Some(Box::new(installation))
}

impl LocalMember {
    /// `None` if this host has no member of the surveyed cluster whose settings can be read.
    pub async fn detect(survey: &StatusSurvey) -> Option<Self> {
        let Detection { installations, problems } =
            tokio::task::spawn_blocking(detect).await.ok()?;
        let complete = installations.iter().filter(|found| is_complete(found, &problems));
        complete.map(Self::of).find_map(|member| member.listed_in(survey))
    }

    pub fn name(&self) -> &str {
        &self.installation.member_name
    }

    fn of(found: &Installation) -> Self {
        let urls = [&found.peer_urls[..], &found.advertised_client_urls, &found.endpoints].concat();
        let urls = urls.into_iter().filter(|url| !url.contains(['@', '?'])).collect();
        Self { urls, installation: InstallationFacts::of(found) }
    }

    fn read(file: &Path) -> Option<Self> {
        let mut saved: Self = serde_json::from_slice(&std::fs::read(file).ok()?).ok()?;
        let modified = file.metadata().ok()?.modified().ok()?;
        saved.installation.saved_at = Some(Timestamp::try_from(modified).ok()?);
        Some(saved)
    }

    /// Adds what the member itself reports. `None` if the cluster has no such member.
    fn listed_in(mut self, survey: &StatusSurvey) -> Option<Self> {
        let state_of = |member: &MemberFacts| {
            survey.states.iter().find(|state| state.member_id == member.member_id().0)
        };
        let member = survey.members.iter().find(|member| self.is(member, state_of(member)))?;
        if let Some(state) = state_of(member) {
            self.installation.version = Some(state.version.clone());
            // Quorate can be installed under the name `etcd`.
            if state.server != Server::Unknown {
                self.installation.server = state.server;
            }
        }
        Some(self)
    }

    fn is(&self, member: &MemberFacts, state: Option<&MemberState>) -> bool {
        let endpoint = state.map(|state| &state.endpoint);
        // Members on different hosts can have the same default name and loopback URLs.
        let is_reached_locally = endpoint.is_some_and(|url| is_loopback(url));
        let mut urls = member.peer_urls.iter().chain(&member.client_urls).chain(endpoint);
        member.name == self.installation.member_name
            && urls.any(|url| self.urls.contains(url) && (is_reached_locally || !is_loopback(url)))
    }
}

/// False if a file that may have some of its settings could not be read. Its keys and its data have none.
fn is_complete(found: &Installation, problems: &[Problem]) -> bool {
    let is_settings = |problem: &Problem| {
        let subject = Path::new(&problem.subject);
        let tls = found.tls.iter().flat_map(|tls| [&tls.ca, &tls.cert, &tls.key]);
        !subject.starts_with(&found.data_dir) && tls.flatten().all(|file| file != subject)
    };
    let may_lack_settings =
        problems.iter().any(|problem| problem.may_hide_a_member() && is_settings(problem));
    // A running server's settings are read from its process.
    !found.has_unknown_settings && (found.pid.is_some() || !may_lack_settings)
}
