//! The wizard's questions about a survey: which hosts to examine, and whether something gentler than a recovery will do.

use std::time::Duration;

use quorate_advice::text::short_id;
use quorate_context::Menu;
use quorate_control::ssh::operator_name;
use quorate_recovery::decision::{Better, Decision};
use quorate_recovery::error::Result;
use quorate_recovery::facts::{Data, Host, Serving};
use quorate_recovery::situation::{Situation, connections, visit};
use quorate_recovery::{Task, list, rejoin};

use super::add_hosts::ask_hosts;
use super::dialogue::{Dialogue, Reply, UNCHANGED, WHAT_NEXT, left};
use super::rejoin::run_rejoin;
use super::screen::say;
use super::states::Occasion;
use super::survey_screen::situation_text;
use crate::cli::ssh::Logins;

impl Dialogue<'_> {
    pub async fn handle(&mut self, situation: &Situation) -> Result<Option<Reply>> {
        let ui = self.ui();
        // The operator has seen this survey, and has decided. Only the logins are missing.
        let is_untried = |index: &usize| situation.survey.hosts[*index].data == Data::NotExamined;
        let is_decided = self.options.hosts.replaces_cluster
            && matches!(&situation.decision, Decision::Examine(hosts) if hosts.iter().all(is_untried));
        if !is_decided {
            ui.write_stderr(situation_text(ui, situation));
        }
        match &situation.decision {
            Decision::Examine(hosts) => self.offer_examination(situation, hosts).await,
            Decision::Start(hosts) => self.offer_start(situation, hosts).await,
            Decision::Stale { better, .. } => Ok(self.offer_replacement(situation, *better)),
            Decision::Rejoin { cluster, hosts } => {
                self.offer_rejoin(situation, cluster, hosts).await
            }
            Decision::Serves(cluster) => self.offer_purposes(situation, cluster).await.map(Some),
            Decision::Recover(_) => Ok(None),
        }
    }

    async fn offer_examination(
        &mut self,
        situation: &Situation,
        hosts: &[usize],
    ) -> Result<Option<Reply>> {
        let ui = self.ui();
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
        let Some(answer) = menu.ask(ui, &question) else { return Ok(None) };
        let Some(is_typed) = answer else {
            self.options.hosts.skips_hosts = true;
            return Ok(Some(Reply::Retry));
        };
        let connections = connections(&self.options, self.terminal)?;
        for index in hosts.iter().copied() {
            let address = &situation.survey.hosts[index].address;
            let mut destination = situation.destination(index);
            if is_typed || destination.is_none() {
                let question = format!("Host of {}", address.label());
                let Some(typed) = ask_hosts(ui, &question, destination.as_slice()) else {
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
                    // The survey is not shown again for such a host.
                    if let Data::Unprepared(reason) = &data {
                        let name = address.label();
                        say(ui, &format!("{name} has no data, and cannot join yet: {reason}."));
                    }
                    hint.iter().for_each(|hint| say(ui, &hint.render(&self.options.place)));
                    data
                }
            };
            self.options.hosts.visited.insert(address.host().to_owned(), data);
        }
        ui.note("");
        Ok(Some(Reply::Retry))
    }

    async fn offer_start(
        &mut self,
        situation: &Situation,
        hosts: &[usize],
    ) -> Result<Option<Reply>> {
        let names = situation.names(hosts);
        let command = situation.start_command().filter(|_| hosts == [0]);
        let command = command.map(|command| format!(" ({command})")).unwrap_or_default();
        let mut menu = Menu::new();
        menu.add(format!("Start {names}, which loses nothing{command}"), true);
        menu.add("Recover or roll back the whole cluster instead", false);
        let Some(is_wanted) = menu.ask(self.ui(), WHAT_NEXT) else { return Ok(None) };
        if is_wanted {
            Box::pin(situation.start(hosts, &self.options, self.terminal)).await?;
            self.options.hosts.started = Some(names);
        } else {
            self.options.hosts.skips_repair = true;
        }
        Ok(Some(Reply::Retry))
    }

    fn offer_replacement(&mut self, situation: &Situation, better: Better) -> Option<Reply> {
        let holder = situation.holder(better);
        let mut menu = Menu::new();
        menu.add(
            format!("Recover from {holder} (stops this cluster, and keeps its data aside)"),
            true,
        );
        menu.add("Quit, and keep the cluster as it is", false);
        if !menu.ask(self.ui(), WHAT_NEXT)? {
            return None;
        }
        self.options.hosts.replaces_cluster = true;
        Some(Reply::Retry)
    }

    async fn offer_rejoin(
        &self,
        situation: &Situation,
        cluster: &Serving,
        hosts: &[usize],
    ) -> Result<Option<Reply>> {
        let mut menu = Menu::new();
        let names = situation.names(hosts);
        menu.add(format!("Rejoin {names} to cluster {}", short_id(&cluster.cluster_id)), true);
        menu.add("Quit", false);
        if menu.ask(self.ui(), WHAT_NEXT) != Some(true) {
            return Ok(None);
        }
        let others = Vec::from_iter(hosts.iter().filter_map(|index| situation.destination(*index)));
        if hosts.contains(&0) {
            let connections = connections(&self.options, self.terminal)?;
            let logins = Logins { named: self.options.hosts.ssh.clone(), connections };
            let logins = Some(logins).filter(|_| !self.options.hosts.skips_hosts);
            let options = rejoin::Options {
                endpoints: vec![cluster.url.clone()],
                member: self.options.hosts.member.clone(),
                without_later_writes: self.options.without_later_writes,
                leaves_cluster: true,
                setup_follows: !others.is_empty()
                    && self.terminal.backup_settings(&cluster.cluster_id).await?.is_some(),
                wait: Duration::from_secs(self.options.wait_seconds),
                place: self.options.place.clone(),
                ..rejoin::Options::default()
            };
            Box::pin(run_rejoin(options, logins, self.terminal)).await?;
        }
        if !others.is_empty() {
            Box::pin(self.add_hosts(&others, &cluster.url, &cluster.cluster_id, true)).await?;
        }
        Ok(Some(Reply::Done(Task::Nothing(String::new()))))
    }

    async fn offer_purposes(&mut self, situation: &Situation, cluster: &Serving) -> Result<Reply> {
        if situation.survey.is_empty(cluster) && !self.options.names_backup() {
            let mut menu = Menu::new();
            menu.add("Bring back data from a backup or a snapshot file…", true);
            menu.add("Quit, because the cluster is new", false);
            if menu.ask(self.ui(), WHAT_NEXT) != Some(true) {
                return Ok(Reply::Done(Task::Nothing(UNCHANGED.to_owned())));
            }
            let answered = self.ask_state(None, Occasion::Earlier).await;
            answered.ok_or_else(|| left("`recover` takes --store or --from-file."))?;
            self.options.hosts.replaces_cluster = true;
            return Ok(Reply::Retry);
        }
        self.ask_purpose(&cluster.cluster_id, situation.growth(cluster).as_ref()).await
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
            "Up, but not examined: {}. Unless the old data is lost there too, run this command there first.",
            list(&names)
        ),
    })
}
