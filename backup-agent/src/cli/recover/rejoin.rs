//! `rejoin`: adds this host's member to a running cluster.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use quorate_cluster::audit::compare_voters;
use quorate_cluster::findings::Agreement;
use quorate_cluster::model::{Collector, MemberId};
use quorate_installation::Control;
use serde::Serialize;

use super::dialog::{confirm_plan, print_section, require_root};
use super::survey::{access_for, control_plane_of, describe_member, local_member, warnings};
use crate::cli::flags::{AccessFlags, Output};
use crate::cli::print;
use crate::cli::prompt::{ask, is_interactive};
use crate::error::{AgentError, Result};
use crate::recover::host::{Host, MemberSurvey, Operation, STATE_DIR, Survey};
use crate::recover::preflight::probe;
use crate::recover::rejoin::{LiveCluster, Rejoin, find_cluster};
use crate::recover::{Access, SurvivorFacts, leftovers, moved_client_url};
use crate::system::durable::{create_private_dir, write_atomic};

/// The confirmed plan, until the rejoin is finished or undone.
const PLAN: &str = "rejoin.json";

/// How long a member may take to respond while the voters are compared.
const COMPARE_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Args, Debug)]
pub struct RejoinCommand {
    /// Client URLs of the cluster to join, comma-separated [default: the members listed in this host's settings and old
    /// data]
    #[arg(long, value_delimiter = ',', value_name = "URL")]
    endpoints: Vec<String>,
    /// Names or IDs of failed members to remove, comma-separated [default: the member with this host's name or peer URL; without --yes,
    /// also a single member that does not respond]
    #[arg(long, value_delimiter = ',', value_name = "MEMBER")]
    replace: Vec<String>,
    /// The member to rejoin, if this host has several
    #[arg(long, value_name = "NAME")]
    member: Option<String>,
    /// Seconds to wait for the member to start and to catch up
    #[arg(long, default_value_t = 1800)]
    wait: u64,
    /// Show the plan and exit
    #[arg(long)]
    dry_run: bool,
    /// Skip the confirmation prompt
    #[arg(long, short)]
    yes: bool,
    /// Join even if this host's data has a higher revision than the cluster. That data is moved aside
    #[arg(long)]
    without_later_writes: bool,
    /// Abandon an unfinished rejoin: remove the learner, and bring back this host's old data and settings
    #[arg(long, conflicts_with = "dry_run")]
    undo: bool,
    #[command(flatten)]
    access: AccessFlags,
}

#[derive(Default, Serialize)]
struct Printed {
    found: Vec<String>,
    lost: Vec<String>,
    edits: Vec<String>,
    steps: Vec<String>,
    /// Absent for a dry run.
    n_voters: Option<usize>,
    afterwards: Vec<String>,
}

impl RejoinCommand {
    pub async fn run(self, output: Output) -> Result<()> {
        require_root("rejoin")?;
        let mut printed = Printed::default();
        self.rejoin(output, &mut printed).await?;
        match (output, printed.n_voters) {
            (Output::Json, _) => print::json(&printed),
            (Output::Table, None) => {}
            (Output::Table, Some(n_voters)) => {
                println!("This host is a voter, one of {n_voters}.");
                print_section("Afterwards", &printed.afterwards);
            }
        }
        Ok(())
    }

    async fn rejoin(&self, output: Output, printed: &mut Printed) -> Result<()> {
        let path = Path::new(STATE_DIR).join(PLAN);
        let _lock = (!self.dry_run).then(lock).transpose()?;
        let rejoin = match self.unfinished(&path).await? {
            Some(rejoin) => rejoin,
            None => match self.plan(printed).await? {
                Some(rejoin) => rejoin,
                None => return Ok(()),
            },
        };
        let access = access_for(&self.access, &rejoin.member)?;
        let (wait, cluster) = (Duration::from_secs(self.wait), format!("{:x}", rejoin.cluster_id));
        if self.undo {
            confirm_plan(self.yes, "This abandons the rejoin.", &cluster)?;
            rejoin.undo(&access, wait).await?;
        } else {
            (printed.edits, printed.steps) = (rejoin.edits()?, rejoin.steps());
            if output == Output::Table {
                print_section("Found", &printed.found);
                print_section("Lost", &printed.lost);
                print_section("Edits", &printed.edits);
                print_section("Steps", &printed.steps);
            }
            if self.dry_run {
                return Ok(());
            }
            let question =
                format!("{} joins cluster {cluster} without its old data.", rejoin.member.name());
            let removals = rejoin.removed.iter().map(|old| {
                format!("This removes the failed member {} ({}) for good.", old.name, old.id)
            });
            let lines: Vec<_> =
                [question].into_iter().chain(removals).chain(printed.lost.clone()).collect();
            let question = lines.join("\n");
            confirm_plan(self.yes, &question, &cluster)?;
            write_atomic(&path, &serde_json::to_vec(&rejoin).expect("a plan is plain data"))?;
            printed.n_voters = Some(rejoin.run(&access, wait).await?);
            printed.afterwards = leftovers(&rejoin.id, &rejoin.member);
        }
        std::fs::remove_file(&path).map_err(AgentError::io("remove", &path))
    }

    /// The earlier run's plan, unless it is stale or --endpoints names another member.
    async fn unfinished(&self, path: &Path) -> Result<Option<Rejoin>> {
        let saved = std::fs::read(path).ok().and_then(|json| serde_json::from_slice(&json).ok());
        let is_same =
            |it: &Rejoin| self.endpoints().is_empty() || self.endpoints().contains(&it.endpoint);
        match saved.filter(is_same) {
            None if self.undo => Err(AgentError::refused(
                "there is no unfinished rejoin on this host",
                "To take a member out of its cluster, use `quoratectl member remove`.",
            )),
            None => Ok(None),
            Some(rejoin)
                if !self.undo
                    && rejoin.is_stale(&access_for(&self.access, &rejoin.member)?).await? =>
            {
                Ok(None)
            }
            Some(rejoin) => {
                eprintln!("Found the unfinished rejoin of {}.", rejoin.id);
                Ok(Some(rejoin))
            }
        }
    }

    fn endpoints(&self) -> Vec<String> {
        self.endpoints
            .iter()
            .flat_map(|it| quorate_input::split_list(it))
            .map(str::to_owned)
            .collect()
    }

    async fn plan(&self, printed: &mut Printed) -> Result<Option<Rejoin>> {
        let survey: Survey =
            Host::Local.run(Operation::Survey { name: self.member.clone() }).await?;
        let member = local_member(&survey)?;
        if matches!(member.setup.installation.control, Control::Embedded { .. }) {
            return Err(AgentError::refused(
                "k3s and RKE2 manage the members of their etcd themselves",
                "Stop the service, move server/db in its data directory away, and start it with `server:` set to a healthy server.",
            ));
        }
        let access = access_for(&self.access, &member.setup)?;
        let cluster = self.cluster(&access, member).await?;
        let names: Vec<_> = cluster.members.iter().map(|member| member.name.as_str()).collect();
        printed.found = vec![
            format!(
                "cluster {:x} at {} has a quorum; its members, running or not, are {}",
                cluster.id,
                cluster.endpoint,
                names.join(", ")
            ),
            describe_member(None, member),
        ];
        printed.found.extend(warnings(None, &survey));
        printed.lost = losses(&access, member, &cluster).await;
        let n_voters = cluster.members.iter().filter(|member| !member.is_learner).count();
        let replace: Vec<_> =
            self.replace.iter().map(|it| quorate_input::tidy(it).value.to_owned()).collect();
        // Only an operator who reads the plan can tell a failed member from one behind a firewall.
        let replace = (self.yes || !replace.is_empty()).then_some(&replace[..]);
        let control_plane = control_plane_of(&survey, &[]);
        let rejoin = Rejoin::plan(
            &access,
            (member, control_plane),
            cluster,
            replace,
            self.without_later_writes,
        )
        .await?;
        let Some(rejoin) = rejoin else {
            eprintln!("Nothing to do. To replace the data of a running member, stop it first.");
            printed.n_voters = Some(n_voters);
            return Ok(None);
        };
        printed.found.extend(compare_remaining(&access, &rejoin).await?);
        Ok(Some(rejoin))
    }

    async fn cluster(&self, access: &Access, member: &MemberSurvey) -> Result<LiveCluster> {
        let mut urls = self.endpoints();
        if urls.is_empty() {
            urls = known_members(member);
        }
        loop {
            match find_cluster(access, &urls).await {
                Err(error) if is_interactive() && !self.yes => eprintln!("{error}"),
                found => return found,
            }
            let answer = ask("Client URL of a healthy member of the cluster to join", None)?;
            urls = quorate_input::split_list(&answer).map(str::to_owned).collect();
        }
    }
}

/// Compares the data of the voters that stay, and describes the result. Fails if they disagree.
async fn compare_remaining(access: &Access, rejoin: &Rejoin) -> Result<Option<String>> {
    if rejoin.remaining.len() < 2 {
        return Ok(None);
    }
    let client = access.connect([&rejoin.endpoint]).await?;
    let collector = Collector::start_once(client.config().clone(), &[], COMPARE_TIMEOUT);
    let cluster = Box::pin(compare_voters(&client, &collector)).await;
    let ids = rejoin.removed.iter().filter_map(|it| u64::from_str_radix(&it.id, 16).ok());
    let agreement = match cluster.members.is_empty() {
        true => Agreement::Unknown,
        false => Agreement::of(&cluster, &ids.map(MemberId).collect::<Vec<_>>()),
    };
    match agreement {
        Agreement::Different => Err(AgentError::refused(
            "the other voters hold different data, and this member would copy the leader's, which may be the wrong data",
            "Keep this host's data directory. Run `quoratectl doctor`, and follow its consistency finding first.",
        )),
        Agreement::Same(statement) => Ok(Some(statement)),
        other => Ok(other.caution().map(|caution| format!("warning: {caution}"))),
    }
}

/// Warnings about writes in the member's old data that the cluster may lack. The member's revision cannot be compared
/// with the cluster's, because a recovery bumps the revision.
async fn losses(access: &Access, member: &MemberSurvey, cluster: &LiveCluster) -> Vec<String> {
    let is_foreign = |facts: &&SurvivorFacts| {
        // A member that was started without its data may bootstrap a cluster with the old ID.
        let is_listed = cluster.members.iter().any(|it| it.id == facts.member_id);
        (facts.cluster_id != format!("{:x}", cluster.id) || !is_listed) && facts.revision_max() > 1
    };
    let Some(facts) = member.facts().filter(is_foreign) else { return Vec::new() };
    let (name, old) = (member.setup.name(), &facts.cluster_id);
    let mut lines = vec![format!(
        "{name} has data of cluster {old} up to revision {}. If the recovery's report lists that revision as lost, this data has writes \
         that the new cluster lacks. It is kept, and `restore-keys --from-data-dir` can copy keys from it.",
        facts.revision_max()
    )];
    if probe(access, member.setup.client_url().map_or("", String::as_str)).await.has_quorum {
        lines.push(format!(
            "Warning: cluster {old} has a quorum and accepts writes. Its clients lose what they have written to it."
        ));
    }
    lines
}

/// The client URLs of the other members, as far as this host knows them.
fn known_members(member: &MemberSurvey) -> Vec<String> {
    let (setup, own_peers) = (&member.setup, &member.setup.installation.peer_urls);
    let old = member.facts().into_iter().flat_map(|facts| &facts.members);
    let mut urls: Vec<_> = old.flat_map(|member| member.client_urls.clone()).collect();
    let listed = quorate_input::split_list(setup.setting("initial-cluster").unwrap_or_default());
    urls.extend(listed.filter_map(|pair| {
        moved_client_url(setup.client_url()?, own_peers, &[pair.split_once('=')?.1.to_owned()])
    }));
    let own = &setup.installation;
    urls.retain(|url| !own.advertised_client_urls.contains(url) && !own.endpoints.contains(url));
    urls.sort();
    urls.dedup();
    urls
}

fn lock() -> Result<File> {
    let path = PathBuf::from(STATE_DIR).join("rejoin.lock");
    create_private_dir(Path::new(STATE_DIR))?;
    let file = File::create(&path).map_err(AgentError::io("create", &path))?;
    file.try_lock().map(|()| file).map_err(|_| {
        AgentError::refused("a rejoin is already running on this host", "Wait for it, or stop it.")
    })
}
