//! Whose backups a command reads: those of `--cluster-id`, or else those of the cluster that the user has named. In a
//! store that several clusters share, this host's cluster counts as named.

use quorate_advice::Hint;
use quorate_backup::catalogue::succession::{
    has_only_neighbours, live_clusters, may_have_come_back_empty, relatives,
};
use quorate_backup::catalogue::{BackupSelector, Catalogue};
use quorate_backup::error::{BackupError, Result, list_backups};
use quorate_backup::format::import_facts::is_imported;
use quorate_backup::format::timeline_name::cluster_of;
use quorate_backup::store::SnapshotStore;
use quorate_cluster::connection::includes;
use quorate_context::connection::{Connection, DEFAULT_ENDPOINT, Intent};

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
        let named = Box::pin(connection.named()).await;
        let is_implied = named.is_none();
        let named = match named {
            Some(named) => named,
            None if live.len() > 1 => Box::pin(connection.implied()).await?,
            None => return None,
        };
        let urls_of = if live.len() > 1 { distinctive_urls } else { client_urls };
        let has_its_address = |timeline: &str| named.is_at(&urls_of(catalogue, timeline));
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
        let may_be_empty =
            (self == Self::Preferred || is_implied) && may_have_come_back_empty(catalogue, cluster);
        // After a rehearsal or a split, this host may be on the wrong side.
        let family = relatives(catalogue, cluster);
        let has_rival =
            is_implied && live.iter().filter(|it| family.contains(cluster_of(it))).count() > 1;
        if shares_an_address || may_be_empty || has_rival { None } else { Some(cluster.to_owned()) }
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

/// The ID of the cluster whose agent `prune` stands in for. `None` means every cluster: none is named, and the retention rules are
/// not the service's.
///
/// Unlike a command that reads, it never takes a relative for the cluster, or the only one in the store.
pub async fn cluster_to_prune(
    store: &dyn SnapshotStore,
    connection: &Connection,
) -> Result<Option<String>> {
    if !connection.is_named() && connection.service_in_use().is_none() {
        return Ok(None);
    }
    let refusal = |cause: String| {
        let hint = Hint::from("Add --cluster-id. To see the clusters in the store, run ")
            .code(list_backups())
            .then(".");
        BackupError::refused(format!("cannot tell whose backups to prune: {cause}"), hint)
    };
    let chosen = connection.choose(Intent::Use).await.map_err(|it| refusal(it.to_string()))?;
    if let Ok(id) = chosen.cluster_id().await {
        return Ok(Some(format!("{id:x}")));
    }
    let catalogue = Catalogue::read(store).await?;
    let mut own = live_clusters(&catalogue);
    own.retain(|timeline| chosen.is_at(&distinctive_urls(&catalogue, timeline)));
    match own[..] {
        [only] => Ok(Some(cluster_of(only).to_owned())),
        _ => Err(refusal(format!("{} does not respond", chosen.describe()))),
    }
}

fn client_urls(catalogue: &Catalogue, timeline: &str) -> Vec<String> {
    let members = catalogue.newest_of(timeline).into_iter().flat_map(|it| &it.members);
    members.flat_map(|member| member.client_urls.clone()).collect()
}

/// Every host has the default endpoint, so it cannot tell clusters apart.
fn distinctive_urls(catalogue: &Catalogue, timeline: &str) -> Vec<String> {
    let mut urls = client_urls(catalogue, timeline);
    urls.retain(|url| !includes(std::slice::from_ref(url), DEFAULT_ENDPOINT));
    urls
}
