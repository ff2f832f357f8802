//! Whose backups a command reads: those of `--cluster-id`, or else those of the cluster that the user has named.

use quorate_backup::catalogue::succession::{
    has_only_neighbours, live_clusters, may_have_come_back_empty, relatives,
};
use quorate_backup::catalogue::{BackupSelector, Catalogue};
use quorate_backup::format::import_facts::is_imported;
use quorate_backup::format::timeline_name::cluster_of;
use quorate_cluster::connection::includes;
use quorate_context::connection::{Connection, DEFAULT_ENDPOINT};

/// What a named cluster means to a command that reads a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NamedCluster {
    /// The result would be taken for that cluster's, so another's backups are never read.
    #[default]
    Required,
    /// Like `Required`, for a verdict. The backups of an earlier cluster at the same address do not protect this one.
    Judged,
    /// The command may take data to another cluster, or compares the two itself. It only warns of another's backups.
    Preferred,
    Ignored,
}

impl NamedCluster {
    /// The value of `--cluster-id`. `None` leaves the choice to the store, which needs a single live cluster for that.
    pub async fn scope(
        self,
        cluster_id: Option<&str>,
        backup: Option<&BackupSelector>,
        catalogue: &Catalogue,
        connection: &Connection,
    ) -> Option<String> {
        // A backup's ID says whose it is.
        let is_chosen = cluster_id.is_some() || matches!(backup, Some(BackupSelector::Id(_)));
        if is_chosen || self == Self::Ignored {
            return cluster_id.map(str::to_owned);
        }
        let live = live_clusters(catalogue);
        // Imported files do not record their cluster.
        if live.iter().all(|timeline| is_imported(timeline)) {
            return None;
        }
        let named = Box::pin(connection.named()).await?;
        let has_its_address = |timeline: &str| {
            let members = catalogue.newest_of(timeline).into_iter().flat_map(|it| &it.members);
            let mut urls = Vec::from_iter(members.flat_map(|member| member.client_urls.clone()));
            if live.len() > 1 {
                // Every host has the default endpoint, so it cannot tell clusters apart.
                urls.retain(|url| !includes(std::slice::from_ref(url), DEFAULT_ENDPOINT));
            }
            named.is_at(&urls)
        };
        if let [only] = live[..]
            && (connection.service_in_use().is_some()
                || (self != Self::Judged && has_its_address(only)))
        {
            return None;
        }

        // A cluster that is down is known only by its addresses. A recovered one has a new ID, which the store may relate to
        // the old one.
        let id = named.cluster_id().await.ok().map(|id| format!("{id:x}"));
        let family = id.as_deref().map(|id| relatives(catalogue, id)).unwrap_or_default();
        let mut own = live.clone();
        own.retain(|timeline| Some(cluster_of(timeline)) == id.as_deref());
        if own.is_empty() {
            own.clone_from(&live);
            let counts_address = self != Self::Judged || id.is_none();
            own.retain(|it| {
                family.contains(cluster_of(it)) || (counts_address && has_its_address(it))
            });
        }
        let cluster = match own[..] {
            [] => return self.without_backups(&named.describe(), id),
            [only] if live.len() > 1 => cluster_of(only),
            _ => return None,
        };
        // It may have come back without its data, and then the operator has to choose.
        let shares_an_address = !has_only_neighbours(catalogue, cluster)
            || live.iter().any(|it| cluster_of(it) != cluster && has_its_address(it));
        let may_be_empty = self == Self::Preferred && may_have_come_back_empty(catalogue, cluster);
        if shares_an_address || may_be_empty { None } else { Some(cluster.to_owned()) }
    }

    /// `id` is `None` if the cluster at `endpoints` is down, which is when the store is needed most.
    fn without_backups(self, endpoints: &str, id: Option<String>) -> Option<String> {
        let Some(id) = id else {
            tracing::warn!("{endpoints} does not respond, so the backups may be another cluster's");
            return None;
        };
        tracing::warn!(
            "the store's backups are of another cluster than {endpoints}. --cluster-id selects them"
        );
        if self == Self::Preferred { None } else { Some(id) }
    }
}
