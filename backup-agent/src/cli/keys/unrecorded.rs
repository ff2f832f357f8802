//! Reads the changes that the cluster has, and the store does not have yet. The mistake is often among them.

use std::time::Duration;

use quorate_context::Context;
use quorate_keyspace::Progress;
use quorate_keyspace::history::Reader;

use super::source::{Point, Query, Source, SourceFlags};

/// The store is needed most when the cluster is down, so it must not wait long.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(2);
/// A deletion of a million keys takes a few seconds.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(10);

impl SourceFlags {
    /// The cluster, if one is named, and it serves.
    pub(super) async fn open_cluster(&self, query: Query<'_>, context: &Context) -> Option<Source> {
        if !context.connection.is_named() {
            return None;
        }
        let point = Point { live: true, ..Point::default() };
        let opened = Box::pin(self.open(&point, query.selection, context));
        tokio::time::timeout(CLUSTER_TIMEOUT, opened).await.ok()?.ok()
    }
}

impl Source {
    /// This cluster with the history that follows `recorded`. `None` if that is another cluster's, or if the read fails.
    pub(super) async fn after(mut self, recorded: &Source, query: Query<'_>) -> Option<Self> {
        if self.cluster_id != recorded.cluster_id || self.facts.revision < recorded.facts.revision {
            return None;
        }
        let progress = Progress::labelled("reading changes");
        let options = query.options(&self.opened, recorded.facts.revision);
        let reader = Reader::start(&self.view, query.selection, options, &progress);
        self.history = tokio::time::timeout(HISTORY_TIMEOUT, reader).await.ok()?.ok()?.finish();
        Some(self)
    }
}
