//! Follows the cluster when the members at the configured endpoints are replaced.
//!
//! The agent remembers the other members, but uses them only once a configured endpoint's member has left or moved. An endpoint
//! that is merely down may be a proxy or a balancer, which the operator does not want bypassed.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::future::join_all;
use quorate_backup::backup::StatusSurvey;
use quorate_backup::format::manifest::MemberFacts;
use quorate_client::proto::etcdserverpb::Member;
use quorate_client::{Client, Config};
use quorate_control::config_file::remove;
use quorate_files::durable::{create_private_dir, write_atomic};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tokio::time::Instant;

use super::reload::Reloader;

const LIST_TIMEOUT: Duration = Duration::from_secs(3);
/// How often the members are tried again while one of them has not been reached.
const RETRY_EVERY: Duration = Duration::from_secs(60);
const OTHERS_WRITE: u32 = 0o002;

/// Keeps what is known of the members across restarts, and for commands that are run by hand.
#[derive(Clone, Debug)]
pub struct MembersFile {
    path: PathBuf,
    configured: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Known {
    cluster_id: u64,
    /// The member that was last seen at each configured endpoint.
    seen_at: BTreeMap<String, Seen>,
    /// The URLs at which the other voters were reached.
    others: Vec<String>,
    /// Whether one of `seen_at` has left the cluster, or moved.
    has_departed: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Seen {
    id: String,
    client_urls: Vec<String>,
}

impl MembersFile {
    pub fn new(spool_dir: &Path, configured: Vec<String>) -> Self {
        let hash = hex::encode(&Sha256::digest(configured.join(","))[..8]);
        Self { path: spool_dir.join(format!("quorate-backup.{hash}.members")), configured }
    }

    pub(super) fn cluster_id(&self) -> Option<u64> {
        self.read().map(|known| known.cluster_id)
    }

    /// Where the other voters were last reached.
    pub(super) fn others(&self) -> Vec<String> {
        self.read().unwrap_or_default().others
    }

    pub fn followed(&self) -> Vec<String> {
        self.read().unwrap_or_default().followed().to_vec()
    }

    /// Puts the members that are followed before the configured endpoints.
    pub async fn extend(&self, config: Config) -> Config {
        let known = self.read().unwrap_or_default();
        if self.leads_elsewhere(&config, &known).await {
            return config;
        }
        Config { endpoints: [known.followed(), &self.configured].concat(), ..config }
    }

    /// Whether a configured endpoint now belongs to another cluster, as after a recovery. The configuration then wins.
    async fn leads_elsewhere(&self, config: &Config, known: &Known) -> bool {
        let asked = self.configured.iter().filter(|_| known.has_departed);
        let answers = join_all(asked.map(|url| list_at(config, url))).await;
        answers.iter().flatten().any(|listed| listed.cluster_id != known.cluster_id)
    }

    fn read(&self) -> Option<Known> {
        let file = File::open(&self.path).ok()?;
        // In /tmp, another user could otherwise direct the agent's password to their own server.
        let is_own = file.metadata().ok()?.uid() == rustix::process::geteuid().as_raw();
        let is_private = self.path.parent()?.metadata().ok()?.mode() & OTHERS_WRITE == 0;
        serde_json::from_reader(file).ok().filter(|_| is_own || is_private)
    }

    fn write(&self, known: &Known) -> quorate_backup::error::Result<()> {
        if *known == Known::default() {
            return Ok(remove(&self.path)?);
        }
        self.path.parent().map(create_private_dir).transpose()?;
        Ok(write_atomic(&self.path, serde_json::json!(known).to_string().as_bytes())?)
    }
}

impl Known {
    fn followed(&self) -> &[String] {
        if self.has_departed { &self.others } else { &[] }
    }

    /// `None` unless the survey shows a cluster with a leader.
    fn updated(&self, survey: &StatusSurvey, configured: &[String]) -> Option<Self> {
        let cluster_id = survey.states.iter().find(|state| state.has_leader)?.cluster_id.0;
        let seen = |member: &MemberFacts| Seen {
            id: member.id.clone(),
            client_urls: member.client_urls.clone(),
        };
        let mut seen_at = self.seen_at.clone();
        for endpoint in configured {
            let state = survey.states.iter().find(|state| state.endpoint == *endpoint);
            let advertiser = || survey.members.iter().find(|it| it.client_urls.contains(endpoint));
            let member = state.and_then(|state| survey.member(state.member_id)).or_else(advertiser);
            seen_at.extend(member.map(|member| (endpoint.clone(), seen(member))));
        }
        let current = Vec::from_iter(survey.members.iter().map(seen));
        let voters = survey.states.iter().filter(|state| !state.is_learner);
        let mut others = Vec::from_iter(voters.map(|state| state.endpoint.clone()));
        // A member that is only down for now stays known.
        let is_advertised = |url: &&String| current.iter().any(|it| it.client_urls.contains(url));
        others.extend(self.others.iter().filter(is_advertised).cloned());
        others.retain(|url| !configured.contains(url));
        others.sort_unstable();
        others.dedup();
        let has_departed = seen_at.values().any(|member| !current.contains(member));
        Some(Self { cluster_id, seen_at, others, has_departed })
    }
}

pub(super) async fn follow(
    reloader: &Reloader,
    file: Option<MembersFile>,
    every: Duration,
) -> Infallible {
    let Some(file) = file else { return std::future::pending().await };
    let mut known = file.read().unwrap_or_default();
    let (mut listed, mut retry_at) = (Vec::new(), None);
    loop {
        let client = reloader.current().client.clone();
        if file.leads_elsewhere(client.config(), &known).await {
            adopt(reloader, &file, &known, &Known::default()).await;
            (known, listed) = Default::default();
        } else if let Some(Listed { client, members, .. }) = list(client, &known).await
            && (members != listed || retry_at.is_some_and(|at| Instant::now() >= at))
            && let Ok(survey) = Box::pin(StatusSurvey::make(&client)).await
            && let Some(updated) = known.updated(&survey, &file.configured)
        {
            let is_complete = survey.states.len() >= survey.members.len() && !updated.has_departed;
            retry_at = (!is_complete).then(|| Instant::now() + RETRY_EVERY);
            listed = members;
            if updated != known {
                adopt(reloader, &file, &known, &updated).await;
                known = updated;
            }
        }
        tokio::time::sleep(every).await;
    }
}

async fn adopt(reloader: &Reloader, file: &MembersFile, old: &Known, new: &Known) {
    if let Err(error) = file.write(new) {
        tracing::warn!(%error, "cannot remember the members, so the agent cannot follow their replacement");
    } else if old.followed() != new.followed() {
        let endpoints = [new.followed(), &file.configured].concat().join(",");
        tracing::info!(endpoints, "the members have changed");
        reloader.reload(true).await;
    }
}

struct Listed {
    client: Client,
    cluster_id: u64,
    members: Vec<Member>,
}

/// The last configured endpoint may have gone since the previous call.
async fn list(client: Client, known: &Known) -> Option<Listed> {
    if let Some(listed) = list_with(client.clone()).await {
        return Some(listed);
    }
    for url in &known.others {
        let listed = list_at(client.config(), url).await;
        if let Some(listed) = listed.filter(|listed| listed.cluster_id == known.cluster_id) {
            return Some(listed);
        }
    }
    None
}

async fn list_at(config: &Config, url: &str) -> Option<Listed> {
    let config = Config { endpoints: vec![url.to_owned()], ..config.clone() };
    list_with(Client::connect(config).await.ok()?).await
}

async fn list_with(client: Client) -> Option<Listed> {
    let cluster = client.cluster();
    let answer =
        tokio::time::timeout(LIST_TIMEOUT, cluster.member_list_local()).await.ok()?.ok()?;
    Some(Listed { client, cluster_id: answer.header?.cluster_id, members: answer.members })
}
