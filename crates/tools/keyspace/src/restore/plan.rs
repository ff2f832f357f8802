//! Decides which keys a restore creates, overwrites, deletes and skips.

use std::collections::HashMap;
use std::path::Path;

use bytes::Bytes;
use quorate_client::Client;
use quorate_proto::mvccpb::KeyValue;
use serde::Serialize;

use super::Journal;
use super::quota::check_room;
use super::states::{Reading, States};
use crate::diff::{Difference, compare};
use crate::stash::Stash;
use crate::{Entry, Error, LiveView, Progress, Result, Selection, View};

#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// Also revert keys that have a different value now.
    pub overwrite: bool,
    /// Also delete selected keys that the source does not have.
    pub delete_extra: bool,
    pub leases: LeasePolicy,
    /// The ID of the cluster that the source belongs to, if it is known.
    pub source_cluster: Option<u64>,
}

/// What happens to the keys that had a lease in the source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum, strum::Display)]
#[strum(serialize_all = "lowercase")]
pub enum LeasePolicy {
    /// Leave them out. They are usually locks or heartbeats, which their owners create again
    #[default]
    Skip,
    /// Attach them to their lease if it is still alive in the same cluster, and leave out the others
    Keep,
    /// Restore them without a lease. They will never expire
    Detach,
}

pub struct Plan {
    /// The target cluster at the revision that the plan saw.
    pub target: LiveView,
    /// The steps are executed in this order, which is key order until [`Plan::review`].
    pub steps: Vec<Step>,
    pub skipped: Vec<(Bytes, SkipReason)>,
    /// The number of keys that are already as wanted.
    pub unchanged: u64,
    /// Whether it renames keys. Steps 0 and 1, 2 and 3 and so on are then written together or not at all.
    pub(super) is_paired: bool,
    /// The names that a rename, or its undo, is meant to free.
    pub(super) old_names: Option<Selection>,
    pub(super) values: Values,
    /// Every value that a step replaces, and every one that it takes from a live cluster.
    pub(super) stash: Stash,
    /// Whether the values are known to come from the target cluster.
    pub(super) is_same_cluster: bool,
}

/// Where the values to write are.
pub(super) enum Values {
    View(Box<View>),
    /// The values are in the journal that is being undone. The list maps each step to its index in that journal.
    Journal(Journal, Vec<usize>),
}

/// One write. `current` and `wanted` are `None` for an absent key.
#[derive(Clone, Debug)]
pub struct Step {
    pub key: Bytes,
    pub current: Option<Entry>,
    pub wanted: Option<Entry>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    Create,
    Overwrite,
    Delete,
}

/// Why a key that differs from the source is left as it is. Its text completes a phrase such as "Skip 3 keys", and
/// names the flags of `restore-keys`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, strum::Display)]
#[serde(rename_all = "snake_case")]
pub enum SkipReason {
    /// It has another value, and [`Options::overwrite`] is off.
    #[strum(to_string = "with another value now (--overwrite reverts such keys)")]
    Changed,
    /// The source does not have it, and [`Options::delete_extra`] is off.
    #[strum(to_string = "that did not exist then (--delete-extra deletes such keys)")]
    Extra,
    /// It had a lease, and the policy is [`LeasePolicy::Skip`].
    #[strum(to_string = "that had a lease (see --leases)")]
    HadLease,
    #[strum(to_string = "whose lease has expired")]
    LeaseExpired,
    /// The source may be from another cluster, so the same lease ID may belong to a different client here.
    #[strum(to_string = "whose lease may be of another cluster (see --leases detach)")]
    ForeignLease,
    /// It is now attached to a lease that it did not have in the source, so a running client owns it.
    #[strum(to_string = "that a running client now holds with its own lease")]
    OtherOwner,
    /// Another client wrote or deleted it after the plan was made, or after the restore that is being undone.
    #[strum(to_string = "that another client has changed meanwhile")]
    Conflict,
    /// It exceeds the server's `--max-request-bytes`.
    #[strum(to_string = "above the server's --max-request-bytes (raise it, then use --resume)")]
    TooLarge,
    /// An undo would delete this Kubernetes namespace, and orphan the objects that controllers have written since.
    #[strum(to_string = "of a Kubernetes namespace (remove it with `kubectl delete namespace`)")]
    Namespace,
    /// The key that a copy or a rename would create exists already.
    #[strum(to_string = "whose new name is taken")]
    NameTaken,
    /// It is one name of a renamed key, and the other name cannot be reverted.
    #[strum(to_string = "whose other name in the rename cannot be reverted")]
    OtherName,
    /// It has a value, and the source is a key file without values.
    #[strum(to_string = "whose value the file lacks (export it without --keys-only)")]
    NoValue,
    /// A Kubernetes controller generated it for an owner that has since been recreated, and would delete it at once.
    #[strum(to_string = "that Kubernetes no longer needs, because the owner was recreated")]
    Obsolete,
}

impl Step {
    pub fn action(&self) -> Action {
        match (&self.current, &self.wanted) {
            (None, _) => Action::Create,
            (_, None) => Action::Delete,
            _ => Action::Overwrite,
        }
    }
}

impl Plan {
    /// Plans to make the selected keys of the cluster equal to those of `source`, as far as `options` allow. Many values go
    /// into a temporary file in `scratch`.
    pub async fn new(
        source: &View,
        client: &Client,
        selection: &Selection,
        options: Options,
        scratch: &Path,
        progress: &Progress,
    ) -> Result<Self> {
        let reading = Reading { client, selection, options, stash: Stash::new(scratch), progress };
        let States { wanted, current, target, stash } = match source {
            View::File(file) => Box::pin(reading.of_file(file)).await?,
            View::Live(live) => Box::pin(reading.of_history(live)).await?,
        };
        let is_same_cluster = options.source_cluster == Some(target.cluster_id());
        // A deletion's file does not name its cluster, and exists to be restored into it.
        let has_own_leases =
            is_same_cluster || source.key_file().is_some_and(|file| file.is_saved_deletion);
        let lacks_values = source.key_file().is_some_and(|file| file.lacks_values);
        let mut leases = Leases::new(client);
        let mut plan = Self::empty(target, Values::View(Box::new(source.clone())), stash);
        plan.is_same_cluster = is_same_cluster;
        for Difference { key, old: mut wanted, new: current } in compare(wanted, current) {
            let current_lease = current.as_ref().map_or(0, |entry| entry.lease);
            // Even with `Detach`, a key that still has its original lease keeps it.
            if let Some(wanted) = wanted.as_mut().filter(|wanted| wanted.lease != current_lease)
                && options.leases == LeasePolicy::Detach
            {
                wanted.lease = 0;
            }
            let lease = wanted.as_ref().map_or(0, |entry| entry.lease);
            let reason = match (&wanted, &current) {
                (Some(wanted), Some(current)) if wanted.has_same_content(current) => {
                    plan.unchanged += 1;
                    continue;
                }
                _ if current_lease != 0 && current_lease != lease => Some(SkipReason::OtherOwner),
                (Some(_), Some(now)) if !options.overwrite && lacks_values && now.size > 0 => {
                    Some(SkipReason::NoValue)
                }
                (Some(_), Some(_)) if !options.overwrite => Some(SkipReason::Changed),
                (None, _) if !options.delete_extra => Some(SkipReason::Extra),
                _ if lease == 0 => None,
                _ if options.leases == LeasePolicy::Skip => Some(SkipReason::HadLease),
                _ if !has_own_leases => Some(SkipReason::ForeignLease),
                _ => (!leases.is_alive(lease).await?).then_some(SkipReason::LeaseExpired),
            };
            match reason {
                Some(reason) => plan.skipped.push((key, reason)),
                None => plan.steps.push(Step { key, current, wanted }),
            }
        }
        check_room(client, plan.added_bytes()).await?;
        Ok(plan)
    }

    /// The size of the keys and values to write. Overwritten versions stay in the database until a compaction.
    pub fn added_bytes(&self) -> u64 {
        let written = self.steps.iter().filter_map(|step| step.wanted.as_ref());
        written.map(|entry| entry.key.len() as u64 + entry.size).sum()
    }

    /// The value that a step writes. `None` for a deletion.
    pub(super) async fn new_value(&self, index: usize) -> Result<Option<Bytes>> {
        let Some(wanted) = &self.steps[index].wanted else { return Ok(None) };
        match (self.stash.value(wanted)?, &self.values) {
            (Some(value), _) => Ok(Some(value)),
            (None, Values::View(view)) => Box::pin(view.value(wanted)).await.map(Some),
            (None, Values::Journal(journal, indexes)) => {
                Ok(journal.record(indexes[index])?.before.map(|kv| kv.value))
            }
        }
    }

    /// The key as the plan saw it.
    pub(super) fn old_pair(&self, index: usize) -> Result<Option<KeyValue>> {
        let Some(entry) = &self.steps[index].current else { return Ok(None) };
        let value = self.stash.value(entry)?;
        Ok(Some(entry.with_value(value.ok_or(Error::Inconsistent("an old value was not kept"))?)))
    }

    pub(super) fn empty(target: LiveView, values: Values, stash: Stash) -> Self {
        Self {
            target,
            steps: Vec::new(),
            skipped: Vec::new(),
            unchanged: 0,
            is_paired: false,
            old_names: None,
            values,
            stash,
            is_same_cluster: true,
        }
    }
}

/// Asks the cluster about each lease once.
pub(super) struct Leases<'a> {
    client: &'a Client,
    is_alive: HashMap<i64, bool>,
}

impl<'a> Leases<'a> {
    pub fn new(client: &'a Client) -> Self {
        Self { client, is_alive: HashMap::new() }
    }

    pub async fn is_alive(&mut self, lease: i64) -> Result<bool> {
        if !self.is_alive.contains_key(&lease) {
            let ttl = self.client.lease().time_to_live(lease, false).await?.ttl;
            self.is_alive.insert(lease, ttl >= 0);
        }
        Ok(self.is_alive[&lease])
    }
}
