//! The wizard's questions about a survey: which hosts to examine, and whether something gentler than a recovery will do.

use quorate_control::ssh::{Destination, operator_name};
use quorate_observe::member_address::ListedBy;
use quorate_recovery::decision::{Better, Decision};
use quorate_recovery::error::{RecoveryError, Result};
use quorate_recovery::facts::{Data, Host, Serving};
use quorate_recovery::situation::{Growth, Situation, connections, visit};
use quorate_recovery::{Task, list, rejoin};

use super::add_hosts::{Target, add_hosts};
use super::rejoin::Rejoining;
use super::states::{self, Occasion};
use super::survey_screen::situation_text;
use super::wizard::{Round, WHAT_NEXT, Wizard, left, say};
use crate::cli::flags::Output;
use crate::cli::menu::Menu;
use crate::cli::prompt::ask_or_leave;

const ADD_HOSTS: &str = "Add hosts over ssh, with their backups…";

impl Wizard<'_> {
    /// Whoever leaves a question gets `error`.
    pub(super) async fn handle(&mut self, situation: &Situation, error: RecoveryError) -> Round {
        if let (Decision::Serves(cluster), Some(started)) = (&situation.decision, &self.started) {
            let id = &cluster.cluster_id;
            return Ok(Some(Task::Nothing(format!(
                "Started {started}. Cluster {id:.8} has a quorum."
            ))));
        }
        // The operator has seen this survey, and has decided. Only the logins are missing.
        let is_untried = |index: &usize| situation.survey.hosts[*index].data == Data::NotExamined;
        let is_decided = self.options.hosts.replaces_cluster
            && matches!(&situation.decision, Decision::Examine(hosts) if hosts.iter().all(is_untried));
        if !is_decided {
            eprint!("{}", situation_text(situation));
        }
        match &situation.decision {
            Decision::Examine(hosts) => {
                self.offer_examination(situation, hosts).await?.ok_or(error)?
            }
            Decision::Start(hosts) => self.offer_start(situation, hosts).await?.ok_or(error)?,
            Decision::Stale { better, .. } => {
                self.offer_replacement(situation, *better).ok_or(error)?
            }
            Decision::Rejoin { cluster, hosts } => {
                return self.offer_rejoin(situation, cluster, hosts).await?.ok_or(error).map(Some);
            }
            Decision::Serves(cluster) => return self.offer_purposes(situation, cluster).await,
            Decision::Recover(_) => return Err(error),
        }
        Ok(None)
    }

    async fn offer_examination(
        &mut self,
        situation: &Situation,
        hosts: &[usize],
    ) -> Result<Option<()>> {
        let has_failed = |index: &usize| situation.survey.hosts[*index].data != Data::NotExamined;
        let is_retry = hosts.iter().any(has_failed);
        let names = situation.names(hosts);
        let them = if hosts.len() == 1 { "it" } else { "them" };
        let mut menu = Menu::new();
        if !is_retry {
            menu.add(format!("Examine {names} over ssh, as {}", operator_name()), Some(false));
        }
        menu.add(format!("Examine {them} as another user, or at another address…"), Some(true));
        menu.add(format!("Continue without {them}"), None);
        let survey = &situation.survey;
        let question = match hosts.iter().find_map(|index| survey.hosts[*index].serving()) {
            Some(cluster) if survey.may_be_empty(cluster) && !survey.is_empty(cluster) => {
                format!(
                    "The cluster may be empty. Only the data on {names} shows keys of the v2 API."
                )
            }
            Some(_) => format!("To stop the cluster, this command must log in to {names}."),
            None => format!("{}.", situation.reason_to_examine(hosts)),
        };
        let Some(answer) = menu.ask(&question) else { return Ok(None) };
        let Some(is_typed) = answer else {
            self.options.hosts.skips_hosts = true;
            return Ok(Some(()));
        };
        let connections = connections(&self.options, self.terminal)?;
        for index in hosts.iter().copied() {
            let address = &situation.survey.hosts[index].address;
            let mut destination = situation.destination(index);
            if is_typed || destination.is_none() {
                let question = format!("Host of {}", address.label());
                let Some(typed) = ask_hosts(&question, destination.as_slice()) else {
                    return Ok(None);
                };
                destination = typed.into_iter().next();
            }
            let Some(destination) = destination else { continue };
            let data = match visit(&connections, &destination).await {
                Ok(()) => {
                    self.options.hosts.ssh.push(destination);
                    // This stays only if the member there has another address.
                    Data::NotInstalled
                }
                Err((data, hint)) => {
                    hint.iter().for_each(|hint| say(&hint.render(&self.options.place)));
                    data
                }
            };
            self.options.hosts.visited.insert(address.host().to_owned(), data);
        }
        eprintln!();
        Ok(Some(()))
    }

    async fn offer_start(&mut self, situation: &Situation, hosts: &[usize]) -> Result<Option<()>> {
        let names = situation.names(hosts);
        let command = situation.start_command().filter(|_| hosts == [0]);
        let command = command.map(|command| format!(" ({command})")).unwrap_or_default();
        let mut menu = Menu::new();
        menu.add(format!("Start {names}, which loses nothing{command}"), true);
        menu.add("Recover or roll back the whole cluster instead", false);
        let Some(is_wanted) = menu.ask(WHAT_NEXT) else { return Ok(None) };
        if is_wanted {
            Box::pin(situation.start(hosts, &self.options, self.terminal)).await?;
            self.started = Some(names);
        } else {
            self.options.hosts.skips_repair = true;
        }
        Ok(Some(()))
    }

    fn offer_replacement(&mut self, situation: &Situation, better: Better) -> Option<()> {
        let holder = situation.holder(better);
        let mut menu = Menu::new();
        menu.add(
            format!("Recover from {holder} (stops this cluster, and keeps its data aside)"),
            true,
        );
        menu.add("Quit, and keep the cluster as it is", false);
        self.options.hosts.replaces_cluster = menu.ask(WHAT_NEXT)?;
        self.options.hosts.replaces_cluster.then_some(())
    }

    /// `None` if the operator leaves.
    async fn offer_rejoin(
        &mut self,
        situation: &Situation,
        cluster: &Serving,
        hosts: &[usize],
    ) -> Result<Option<Task>> {
        let mut menu = Menu::new();
        let names = situation.names(hosts);
        menu.add(format!("Rejoin {names} to cluster {:.8}", cluster.cluster_id), true);
        menu.add("Quit", false);
        if menu.ask(WHAT_NEXT) != Some(true) {
            return Ok(None);
        }
        if hosts.contains(&0) {
            let options = rejoin::Options {
                endpoints: vec![cluster.url.clone()],
                replace: None,
                member: self.options.hosts.member.clone(),
                without_later_writes: self.options.without_later_writes,
                leaves_cluster: true,
                id: None,
                dry_run: false,
                undo: false,
                place: self.options.place.clone(),
            };
            let wait_seconds = self.options.wait_seconds;
            let rejoining =
                Rejoining { options, wait_seconds, is_verbose: false, setup_follows: false };
            Box::pin(rejoining.run(self.terminal, Output::Table)).await?;
        }
        let others = Vec::from_iter(hosts.iter().filter_map(|index| situation.destination(*index)));
        if !others.is_empty() {
            let target = Target {
                endpoint: &cluster.url,
                cluster_id: &cluster.cluster_id,
                is_current: true,
            };
            self.add(&others, target).await?;
        }
        Ok(Some(Task::Nothing(String::new())))
    }

    async fn offer_purposes(&mut self, situation: &Situation, cluster: &Serving) -> Round {
        if situation.is_empty(cluster) && !self.options.names_backup() {
            let mut menu = Menu::new();
            menu.add("Bring back data from a backup or a snapshot file…", true);
            menu.add("Quit, because the cluster is new", false);
            if menu.ask(WHAT_NEXT) != Some(true) {
                return Ok(Some(Task::Nothing("Nothing was changed.".to_owned())));
            }
            let catalogue = self.catalogue().await;
            let place = &self.options.place;
            let state = states::ask_any(catalogue.as_ref(), None, Occasion::Earlier, place);
            let state = state.ok_or_else(|| left("`recover` takes --store or --from-file."))?;
            self.options.hosts.replaces_cluster = true;
            self.set(state).await;
            return Ok(None);
        }
        let mut growth = None;
        if cluster.n_members < 3 && situation.can_grow() {
            let has_returned =
                |host: &&Host| host.address.listed_by == ListedBy::Recovery && host.is_examinable();
            let hosts = situation.survey.hosts.iter().filter(has_returned);
            growth = Some(Growth {
                endpoint: cluster.url.clone(),
                cluster_id: cluster.cluster_id.clone(),
                returned: hosts.filter_map(|host| host.address.login_host().parse().ok()).collect(),
            });
        }
        self.ask_purpose(&cluster.cluster_id, growth.as_ref().map(|growth| (ADD_HOSTS, growth)))
            .await
    }

    /// After a recovery. A survivor whose peers are all off is not kept waiting for an answer.
    pub(super) async fn offer_growth(&self, growth: &Growth, is_survivor: bool) -> Result<()> {
        if !self.options.is_guided || (is_survivor && growth.returned.is_empty()) {
            return Ok(());
        }
        let hosts = &self.options.hosts;
        let is_ready =
            !growth.returned.is_empty() && !hosts.skips_hosts && hosts.visited.is_empty();
        let mut entries = [("Finish", false), (ADD_HOSTS, true)];
        if is_ready {
            entries.reverse();
        }
        let mut menu = Menu::new();
        entries.into_iter().for_each(|(label, adds)| menu.add(label, adds));
        eprintln!();
        if menu.ask("The cluster is not whole yet.") == Some(true) {
            self.grow(growth).await?;
        }
        Ok(())
    }

    pub(super) async fn grow(&self, growth: &Growth) -> Result<()> {
        say(
            "Each host needs its member installed, with its own name and addresses, and not started.",
        );
        let Some(hosts) = ask_hosts("Hosts to add", &growth.returned) else { return Ok(()) };
        let Growth { endpoint, cluster_id, .. } = growth;
        self.add(&hosts, Target { endpoint, cluster_id, is_current: false }).await
    }

    async fn add(&self, hosts: &[Destination], target: Target<'_>) -> Result<()> {
        let connections = &connections(&self.options, self.terminal)?;
        let place = &self.options.place;
        Box::pin(add_hosts(self.terminal, connections, hosts, target, place)).await
    }
}

/// `None` if the operator leaves.
pub fn ask_hosts(subject: &str, default: &[impl ToString]) -> Option<Vec<Destination>> {
    let default = Vec::from_iter(default.iter().map(ToString::to_string)).join(",");
    let question = format!("{subject} (as [USER@]HOST, or q to quit)");
    loop {
        let answer = ask_or_leave(&question, Some(default.as_str()).filter(|it| !it.is_empty()))?;
        match answer.split([',', ' ']).filter(|word| !word.is_empty()).map(str::parse).collect() {
            Ok(hosts) => return Some(hosts),
            Err(reason) => eprintln!("Invalid host: {reason}"),
        }
    }
}

/// Names the hosts of a backup that are up, for an operator on a host without a member.
pub fn better_hosts(hosts: &[Host]) -> Option<String> {
    let up = hosts.iter().filter(|host| host.is_up() && !host.is_here);
    let names = Vec::from_iter(up.map(|host| host.address.label()));
    if names.is_empty() {
        return None;
    }
    Some(match hosts.iter().find(|host| host.serving().is_some()) {
        Some(host) => {
            format!("A cluster serves on {}. Run this command there first.", host.address.label())
        }
        None => format!(
            "{} may have newer data than the backup. Run this command there first.",
            list(&names)
        ),
    })
}
