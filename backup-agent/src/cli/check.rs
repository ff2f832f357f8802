//! `check`: fails if the newest valid backup is too old or pruning is broken. It reads only the store, so a monitor can run it on any
//! host.

use clap::Args;
use jiff::{SignedDuration, Timestamp};
use serde::Serialize;

use super::flags::{Output, StoreFlags};
use super::print;
use super::store_summary::{StoreSummary, store_summaries};
use crate::catalogue::notes::{Failure, PassedDrill};
use crate::catalogue::pins::KeyLoss;
use crate::catalogue::{BackupSelector, Catalogue};
use crate::error::{AgentError, Result};
use crate::format::backup_id::BackupId;
use crate::format::checkpoint::Confirmed;
use crate::format::timeline_name::{cluster_of, selector};
use crate::policy::parse_duration;
use crate::resolve::{find_backup, restorable_revision, select_timeline};
use crate::store::SnapshotStore;

/// How far the recorder's checkpoint may lag, in addition to `--delta-every`. This allows for the 30 s between two
/// checkpoints, and for a takeover by another agent.
const RECORDING_SLACK: SignedDuration = SignedDuration::from_mins(2);

#[derive(Args, Debug)]
pub struct CheckCommand {
    #[command(flatten)]
    store: StoreFlags,
    /// Cluster ID (hex), if several clusters share the store
    #[arg(long)]
    cluster_id: Option<String>,
    /// Maximum age of the newest backup, for example "90m" or "26h"
    #[arg(long, env = "QUORATE_BACKUP_MAX_AGE", default_value = "26h", value_parser = parse_duration)]
    max_age: SignedDuration,
    /// Maximum age of the last successful restore drill [default: not checked]
    #[arg(long, env = "QUORATE_BACKUP_MAX_DRILL_AGE", value_parser = parse_duration)]
    max_drill_age: Option<SignedDuration>,
    /// Maximum age of the recorded changes [default: the agent's --delta-every plus 2m, if an agent has been recording]
    #[arg(long, env = "QUORATE_BACKUP_MAX_RECORDING_AGE", value_parser = parse_duration)]
    max_recording_age: Option<SignedDuration>,
    /// Do not check the recording, for example after replacing `run --delta-every` with `backup now`
    #[arg(long, conflicts_with = "max_recording_age")]
    ignore_recording: bool,
}

#[derive(Serialize)]
struct Checked<'a> {
    id: &'a BackupId,
    cluster_id: &'a str,
    revision: i64,
    age_seconds: i64,
    max_age_seconds: i64,
    /// Backups dated in the future. They are ignored for the age check.
    from_future: Vec<&'a BackupId>,
    /// Present while old backups cannot be deleted.
    pruning_fails: Option<&'a Failure>,
    /// The last successful drill.
    proved: Option<&'a PassedDrill>,
    /// Each store's summary, if there are several.
    stores: &'a [StoreSummary],
    /// The store has every change up to this time.
    recorded_at: Option<Timestamp>,
    key_loss: Option<&'a KeyLoss>,
}

impl CheckCommand {
    pub async fn run(self, output: Output) -> Result<()> {
        let store = self.store.open().await?;
        let catalogue = Catalogue::read(store.as_ref()).await?;
        let timeline = select_timeline(&catalogue, self.cluster_id.as_deref())?;
        let manifest =
            &find_backup(&catalogue, Some(&selector(timeline)), &BackupSelector::Latest)?;
        let (key_loss, recording) = (catalogue.key_loss(timeline), recording(&catalogue, timeline));
        let recorded = confirmed(&catalogue, timeline).filter(|_| recording.is_some());
        let required = recorded.filter(|_| !self.ignore_recording).map(|it| it.revision);
        if let Some(revision) = required {
            check_completeness(store.as_ref(), &catalogue, timeline, revision).await?;
        }
        let cluster_id = Some(manifest.cluster_id.as_str());
        let from_future: Vec<_> = catalogue.from_future(cluster_id).map(|it| &it.id).collect();
        let Some(taken_at) = catalogue.last_success(cluster_id) else {
            return Err(AgentError::TooOld {
                what: format!(
                    "the age of {} is not known: it is dated in the future, or was taken from a member without quorum",
                    manifest.id
                ),
            });
        };
        let notes = catalogue.notes(timeline);
        let age = Timestamp::now().duration_since(taken_at);
        let stores =
            store_summaries(&store, &catalogue, Some(&selector(&manifest.cluster_id))).await;
        let checked = Checked {
            id: &manifest.id,
            cluster_id: &manifest.cluster_id,
            revision: manifest.snapshot.revision,
            age_seconds: age.as_secs(),
            max_age_seconds: self.max_age.as_secs(),
            from_future,
            pruning_fails: notes.pruning_fails.as_ref(),
            proved: notes.proved.as_ref(),
            stores: &stores,
            recorded_at: recorded.map(|confirmed| confirmed.at),
            key_loss: key_loss.as_ref(),
        };
        let text = format!(
            "newest backup {}, revision {}, {age:#} old (limit {:#})",
            checked.id,
            checked.revision,
            self.max_age,
            age = SignedDuration::from_secs(checked.age_seconds),
        );
        match output {
            Output::Json => print::json(&checked),
            Output::Table => print_checked(&text, &checked),
        }
        if let Some(loss) = key_loss {
            return Err(AgentError::Integrity { what: loss.to_string(), hint: loss.hint() });
        }
        if age > self.max_age {
            return Err(AgentError::TooOld { what: text });
        }
        check_stores(&stores, store.n_needed(), self.max_age)?;
        self.check_recording(&catalogue, recording)?;
        required.map_or(Ok(()), |it| check_recorded_in_stores(&stores, store.n_needed(), it))?;
        self.check_drill(notes.proved.as_ref())?;
        let Some(Failure { since, error }) = &notes.pruning_fails else { return Ok(()) };
        Err(AgentError::Store {
            store: store.describe(),
            what: format!("pruning has been failing since {}: {error}", print::time(*since)),
            retryable: false,
        })
    }

    fn check_recording(&self, catalogue: &Catalogue, recording: Option<Recording>) -> Result<()> {
        let default = recording.map(|(_, interval)| interval + RECORDING_SLACK);
        let max_age = self.max_recording_age.or(default).filter(|_| !self.ignore_recording);
        let Some(max_age) = max_age else { return Ok(()) };
        let recorded_at =
            recording.and_then(|(at, _)| at).filter(|at| !catalogue.is_in_future(*at));
        let what = match recorded_at {
            Some(at) if catalogue.read_at().duration_since(at) <= max_age => return Ok(()),
            Some(at) => format!(
                "no changes have been recorded since {}; the limit is {max_age:#}",
                print::time(at)
            ),
            None => "no agent has confirmed that changes are being recorded".to_owned(),
        };
        Err(AgentError::TooOld { what })
    }

    fn check_drill(&self, proved: Option<&PassedDrill>) -> Result<()> {
        let Some(max_age) = self.max_drill_age else { return Ok(()) };
        let proved = proved.map(|proved| proved.at);
        if proved.is_some_and(|at| Timestamp::now().duration_since(at) <= max_age) {
            return Ok(());
        }
        let last = proved.map_or_else(|| "never".to_owned(), print::time);
        let what = format!("last successful restore drill: {last} (limit {max_age:#})");
        Err(AgentError::TooOld { what })
    }
}

/// The time up to which deltas are confirmed complete, and the recorder's interval.
type Recording = (Option<Timestamp>, SignedDuration);

/// Uses the cluster's newest checkpoint, even if it belongs to an earlier timeline. Otherwise a rollback, which starts
/// a new timeline, would hide that the recorder had already died.
fn recording(catalogue: &Catalogue, timeline: &str) -> Option<Recording> {
    let own = catalogue.timelines_of(cluster_of(timeline)).into_iter();
    let checkpoint = own.rev().find_map(|other| catalogue.checkpoint(other))?;
    Some((checkpoint.confirmed.map(|confirmed| confirmed.at), checkpoint.interval?))
}

/// The position up to which this timeline is confirmed to be recorded. Unlike `recording`, this ignores the checkpoints
/// of earlier timelines.
fn confirmed(catalogue: &Catalogue, timeline: &str) -> Option<Confirmed> {
    catalogue.checkpoint(timeline)?.confirmed
}

/// Fails if the store cannot restore everything that the recorder has confirmed.
async fn check_completeness(
    store: &dyn SnapshotStore,
    catalogue: &Catalogue,
    timeline: &str,
    recorded: i64,
) -> Result<()> {
    if restorable_revision(catalogue, timeline) >= recorded {
        return Ok(());
    }
    // The checkpoint was read after the listing, so it may cover deltas that the listing lacks. List the store again.
    let restorable = restorable_revision(&Catalogue::read(store).await?, timeline);
    if restorable >= recorded {
        return Ok(());
    }
    Err(AgentError::Integrity {
        what: format!("changes were recorded up to revision {recorded}, but the store can restore only revision {restorable}"),
        hint: "Deltas are missing or damaged. A running agent replaces them within two minutes. Otherwise take a full backup, or run `copy` with a store that has them.".into(),
    })
}

fn print_checked(text: &str, checked: &Checked<'_>) {
    println!("{text}");
    if let Some(at) = checked.recorded_at {
        println!("all changes are recorded up to {}", print::time(at));
    }
    checked.stores.iter().for_each(|summary| println!("{summary}"));
    for id in &checked.from_future {
        println!("dated in the future: {id}; check the clocks of the agents' hosts");
    }
}

/// Requires a recent backup in `--stores-needed` stores.
fn check_stores(stores: &[StoreSummary], n_needed: usize, max_age: SignedDuration) -> Result<()> {
    require(stores, n_needed, "have a recent backup", |store| store.is_recent(max_age))
}

/// Requires the recorded changes in `--stores-needed` stores. The combined catalogue hides a gap in one of them.
fn check_recorded_in_stores(stores: &[StoreSummary], n_needed: usize, recorded: i64) -> Result<()> {
    let property = format!("can restore the recorded revision {recorded}");
    require(stores, n_needed, &property, |store| store.restorable_revision >= Some(recorded))
}

fn require(
    stores: &[StoreSummary],
    n_needed: usize,
    property: &str,
    has_it: impl Fn(&StoreSummary) -> bool,
) -> Result<()> {
    let lacking: Vec<_> = stores.iter().filter(|it| !has_it(it)).map(ToString::to_string).collect();
    let (n_good, n_stores) = (stores.len() - lacking.len(), stores.len());
    if stores.is_empty() || n_good >= n_needed {
        return Ok(());
    }
    Err(AgentError::TooOld {
        what: format!(
            "{n_good} of {n_stores} stores {property}, but --stores-needed is {n_needed}: {}",
            lacking.join("; ")
        ),
    })
}
