//! Takes the survey. Its waits overlap, and it changes nothing.

use std::time::Duration;

use futures::future::{Either, join, join_all, select};
use quorate_backup::catalogue::Catalogue;
use quorate_backup::error::BackupError;
use quorate_backup::format::manifest::Manifest;
use quorate_host::installation::FormerCluster;
use quorate_net::{is_local, is_on_every_host};
use quorate_observe::member_address::{Address, ListedBy};
use quorate_observe::{MemberPorts, MemberView};

use super::backups::{best_backup, replacements};
use crate::access::Access;
use crate::addresses::{address_of, known_to, left_behind, locate, own_address};
use crate::decision::drop_unrelated;
use crate::error::{RecoveryError, Result};
use crate::examined::SurveyedHost;
use crate::facts::{ClusterSurvey, Data, Host, Log, Presence, Replacement, Serving};
use crate::host::{self, MemberSurvey};
use crate::inventory::count_voters;
use crate::options::Options;
use crate::planner::context::Planner;
use crate::planner::store::OpenStore;
use crate::prober::Reply;

/// A store that is down must not hold back the verdict on a cluster that serves.
const STORE_PATIENCE: Duration = Duration::from_secs(10);

pub struct Surveyed {
    /// Its first hosts are the examined ones, in their order.
    pub survey: ClusterSurvey,
    pub store: Result<OpenStore>,
}

struct Surveyor<'a> {
    planner: &'a Planner<'a>,
    access: &'a Access,
}

/// `examined` are this host and those in `--ssh`.
pub async fn survey(planner: &Planner<'_>, access: &Access, examined: &[SurveyedHost]) -> Surveyed {
    let surveyor = Surveyor { planner, access };
    let former = FormerCluster::read();
    let members = examined.iter().filter_map(|host| host.survey.member.as_ref());
    let mut addresses = Vec::from_iter(members.flat_map(known_to));
    addresses.extend(former.iter().flat_map(left_behind));
    let probes = Box::pin(surveyor.probe_all(examined, addresses));
    let (hosts, store) = match select(probes, Box::pin(OpenStore::read(planner))).await {
        Either::Left((hosts, store)) if hosts.iter().any(|host| host.serving().is_some()) => {
            let store = tokio::time::timeout(STORE_PATIENCE, store).await;
            (hosts, store.unwrap_or_else(|_| Err(slow_store())))
        }
        Either::Left((hosts, store)) => (hosts, store.await),
        Either::Right((store, probes)) => (probes.await, store),
    };
    let mut survey = ClusterSurvey { hosts, ..ClusterSurvey::default() };
    survey.store_problem = store.as_ref().err().map(ToString::to_string);
    if let Some(catalogue) = store.as_ref().ok().and_then(|open| open.catalogue.as_ref()) {
        surveyor.add_backups(&mut survey, catalogue).await;
    }
    let recorded = former.map(|former| Replacement { old: former.id, new: former.successor_id });
    survey.replacements.extend(recorded);
    survey.drop_aliases();
    drop_unrelated(&mut survey);
    survey.drop_second_addresses();
    surveyor.refresh(&mut survey, examined).await;
    Surveyed { survey, store }
}

/// The survey of a host without a member, and the backup from which it has the addresses.
pub async fn survey_backups(planner: &Planner<'_>) -> Result<(ClusterSurvey, Option<Manifest>)> {
    let mut survey = ClusterSurvey::default();
    let OpenStore { store: Some(store), catalogue: Some(catalogue) } =
        OpenStore::read(planner).await?
    else {
        return Ok((survey, None));
    };
    if catalogue.is_empty() && planner.options.file().is_none() {
        let others = store.nearby_stores().await;
        if !others.is_empty() {
            return Err(BackupError::EmptyStore { others }.into());
        }
    }
    let access = &planner.operator.access(Vec::new()).unwrap_or_default();
    let backup = Surveyor { planner, access }.add_backups(&mut survey, &catalogue).await;
    Ok((survey, backup.cloned()))
}

fn slow_store() -> RecoveryError {
    BackupError::store_outage("the backup store".to_owned(), "it does not respond").into()
}

impl Surveyor<'_> {
    async fn probe_all(&self, examined: &[SurveyedHost], addresses: Vec<Address>) -> Vec<Host> {
        let own = examined.iter().map(address_of_examined);
        let others = unknown(Vec::from_iter(own), addresses);
        let examined = join_all(examined.iter().map(|host| self.probe_examined(host)));
        let others = join_all(others.into_iter().map(|address| self.probe(address)));
        let (examined, others) = join(examined, others).await;
        [examined, others].concat()
    }

    async fn add_backups<'c>(
        &self,
        survey: &mut ClusterSurvey,
        catalogue: &'c Catalogue,
    ) -> Option<&'c Manifest> {
        survey.replacements = replacements(catalogue, &survey.hosts);
        let scope = self.planner.options.cluster_id.as_deref();
        let (manifest, backup) = best_backup(catalogue, scope, &survey.hosts)?;
        survey.backup = Some(backup);
        let known = survey.hosts.iter().map(|host| host.address.clone()).collect();
        let listed = manifest.members.iter().map(|old| address_of(old, ListedBy::Backup));
        let mut others = unknown(known, listed.collect());
        // In a backup of another host, a loopback address is not this host's.
        others.retain(|address| !address.urls().iter().all(|url| quorate_net::is_loopback(url)));
        survey.hosts.extend(join_all(others.into_iter().map(|address| self.probe(address))).await);
        Some(manifest)
    }

    /// A cluster is judged by whether it is behind the store, which was read at the same time, and may be a moment ahead.
    async fn refresh(&self, survey: &mut ClusterSurvey, examined: &[SurveyedHost]) {
        let Some(stored) = survey.backup.as_ref().map(|backup| backup.revision) else { return };
        for (index, host) in survey.hosts.iter_mut().enumerate() {
            let Presence::Serves(serving) = &mut host.presence else { continue };
            if serving.revision.is_none_or(|revision| revision >= stored) {
                continue;
            }
            let ports = match examined.get(index).and_then(|host| host.survey.member.as_ref()) {
                Some(member) => member.setup.ports(index == 0).await,
                None => MemberPorts::of(&serving.url),
            };
            serving.revision = serving.revision.max(Some(self.glance(&ports).await.revision));
        }
    }

    async fn glance(&self, ports: &MemberPorts) -> MemberView {
        MemberView::glance(&self.access.config([&ports.endpoint]), ports).await
    }

    async fn probe_examined(&self, host: &SurveyedHost) -> Host {
        let mut address = address_of_examined(host);
        let is_here = host.ssh.is_none();
        let Some(member) = &host.survey.member else {
            return Host {
                address,
                is_here,
                presence: Presence::Stopped,
                data: Data::NotInstalled,
            };
        };
        let data = data_of(member);
        if !member.is_running {
            return Host { address, is_here, presence: Presence::Stopped, data };
        }
        let ports = member.setup.ports(is_here).await;
        self.planner.prober.watch(&self.access.config([&ports.endpoint]), &ports);
        let url = member.setup.client_url().unwrap_or(&ports.endpoint);
        let view = self.glance(&ports).await;
        add_reported_urls(&mut address, &view, is_here);
        let mut presence = presence_of(&view, url);
        // A member that denies us its status still has its files.
        if let (Presence::Serves(serving), Data::Readable(log)) = (&mut presence, &data)
            && serving.cluster_id.is_empty()
        {
            serving.cluster_id.clone_from(&log.cluster_id);
            serving.n_members = log.n_members;
        }
        Host { address, is_here, presence, data }
    }

    async fn probe(&self, mut address: Address) -> Host {
        let options = self.planner.options;
        let data = visited(options, &address);
        if options.others_are_off {
            return Host { address, is_here: false, presence: Presence::Silent, data };
        }
        let (reply, is_container) = locate(&self.planner.prober, &address).await;
        let is_up = reply > Reply::Silent;
        let is_here = is_container || (is_up && address.urls().iter().any(|url| is_local(url)));
        let presence = match reply {
            Reply::Open(url) => {
                let view = self.glance(&MemberPorts::of(&url)).await;
                add_reported_urls(&mut address, &view, is_here);
                presence_of(&view, &url)
            }
            Reply::Refused => Presence::Stopped,
            Reply::Silent => Presence::Silent,
            Reply::Unresolved => Presence::Unresolved,
        };
        Host { address, is_here, presence, data }
    }
}

/// The `addresses` that are not `known`, each once. One that is listed twice keeps its first details, and its better witness.
fn unknown(known: Vec<Address>, addresses: Vec<Address>) -> Vec<Address> {
    let mut found: Vec<Address> = Vec::new();
    for address in addresses {
        if known.iter().any(|own| own.is_same(&address)) {
            continue;
        }
        match found.iter_mut().find(|earlier| earlier.is_same(&address)) {
            Some(earlier) => earlier.listed_by = earlier.listed_by.min(address.listed_by),
            None => found.push(address),
        }
    }
    found
}

/// What is known of an address that no examined member has.
fn visited(options: &Options, address: &Address) -> Data {
    let is_named = options.hosts.ssh.iter().any(|named| named.host() == address.host());
    match options.hosts.visited.get(address.host()) {
        Some(data) => data.clone(),
        None if is_named => Data::NotInstalled,
        None => Data::NotExamined,
    }
}

fn address_of_examined(host: &SurveyedHost) -> Address {
    match &host.survey.member {
        Some(member) => own_address(&member.setup),
        None => Address {
            name: host.ssh.as_ref().map_or("", |ssh| ssh.host()).to_owned(),
            peer_urls: Vec::new(),
            client_urls: Vec::new(),
            listed_by: ListedBy::Operator,
        },
    }
}

/// Shows when two addresses lead to one member, which would otherwise count as two clusters. Every host has the loopback address.
fn add_reported_urls(address: &mut Address, view: &MemberView, is_here: bool) {
    for url in &view.sole_peer_urls {
        if (is_here || !is_on_every_host(url)) && !address.peer_urls.contains(url) {
            address.peer_urls.push(url.clone());
        }
    }
}

fn presence_of(view: &MemberView, url: &str) -> Presence {
    if !view.has_quorum() {
        return Presence::Runs;
    }
    Presence::Serves(Serving {
        url: url.to_owned(),
        cluster_id: view.cluster_id.map(|id| id.to_string()).unwrap_or_default(),
        revision: (view.revision > 0).then_some(view.revision),
        n_members: view.n_members,
    })
}

fn data_of(member: &MemberSurvey) -> Data {
    let facts = match &member.data {
        host::Data::None => return Data::Absent,
        host::Data::Unreadable(reason) => return Data::Damaged(reason.clone()),
        host::Data::Readable(facts, _) => facts,
    };
    Data::Readable(Log {
        cluster_id: facts.cluster_id.clone(),
        n_members: facts.members.len(),
        n_voters: count_voters(&facts.members),
        is_voter: facts.own().is_none_or(|own| !own.is_learner),
        end: facts.log_end(),
        revision: facts.database_revision.unwrap_or_default(),
        revision_max: (!facts.has_gaps).then(|| facts.revision_max()),
        is_empty: member.is_empty,
        problem: member.problem.clone(),
    })
}
