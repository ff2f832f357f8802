//! Presents a restore as a plan, so that it is reviewed, confirmed and audited like every other action.

use std::path::Path;

use quorate_advice::{Call, Flag, QUORATE};
use quorate_cluster::plan::{Action, Check, Confirmation, Plan, Step, Verdict, write_checks};
use quorate_keyspace::restore::{Action as Write, LeasePolicy};
use quorate_keyspace::with_key_argument;
use quorate_observe::ClusterSnapshot;

use super::{Impact, KeyRestore, KeySample, Restore, Source, pastable};
use crate::app::World;
use crate::commands::backup::backup_of;
use crate::style::{bytes, count, printable_path, several};

/// How many example keys are shown for creations and skips. Overwrites and deletions show the whole sample.
const FEW_KEYS: usize = 2;

/// A restore that a worker has planned and is ready to execute.
#[derive(Debug, Clone)]
pub struct PreparedRestore {
    /// The query ID under which the worker keeps the planned writes.
    pub query_id: u64,
    pub restore: Restore,
    pub impact: Impact,
}

impl PreparedRestore {
    /// Builds the plan to display. Its writes never change, but its checks are evaluated against the latest snapshot.
    pub fn plan(&self, world: &World) -> Plan {
        let (cluster, impact) = (world.newest(), &self.impact);
        let (keys, file) = (several(impact.n_writes, "key"), printable_path(&impact.undo_file));
        let verb = if impact.writes.contains_key(&Write::Delete) { "change" } else { "write" };
        let writes = match &self.restore {
            Restore::Transfer(transfer) => transfer.step(impact),
            _ => format!("{verb} {keys}"),
        };
        let step = Step {
            what: match self.restore {
                Restore::Resume(_) => writes,
                _ if impact.n_bytes == 0 => format!("save the undo file, then {writes}"),
                _ => format!("save the undo file, then {writes} ({})", bytes(impact.n_bytes)),
            },
            command: self.command(cluster),
            action: Action::RestoreKeys { undo_file: impact.undo_file.clone() },
        };
        let is_simple = match &self.restore {
            Restore::Keys(restore) => {
                !(restore.overwrite
                    || restore.delete_extra
                    || restore.selection.reaches_kubernetes())
            }
            Restore::Transfer(transfer) => transfer.is_simple(),
            Restore::Undo(_) | Restore::Resume(_) => false,
        };
        Plan {
            title: match &self.restore {
                Restore::Keys(restore) if matches!(restore.from.source, Source::KeyFile(..)) => {
                    format!("import {}", restore.selection.describe())
                }
                Restore::Keys(restore) => format!("restore {}", restore.selection.describe()),
                Restore::Transfer(transfer) => transfer.title(),
                Restore::Undo(file) => match world.jobs.with_undo_file(file).map(|job| job.label) {
                    Some(label @ ("delete" | "copy" | "rename")) => format!("undo a {label}"),
                    _ => "undo a restore".to_owned(),
                },
                Restore::Resume(_) => "resume a restore".to_owned(),
            },
            checks: self.checks(cluster),
            steps: vec![step],
            effects: self.effects(world),
            undo: format!(
                "Undo it from the result dialog, or later with :restore-keys --undo {file}. That file holds the values unencrypted."
            ),
            confirmation: if is_simple { Confirmation::Simple } else { Confirmation::Typed },
            cluster: cluster.cluster_id.last().copied(),
            looked_at: cluster.at,
        }
    }

    /// Where the values come from, and which keys are written.
    fn writes(&self, world: &World) -> Vec<String> {
        let source = match &self.restore {
            Restore::Transfer(transfer) => return transfer.effects(&self.impact),
            Restore::Keys(restore) => {
                let revision = count(restore.revision.unsigned_abs());
                let source = match &restore.from.source {
                    Source::Store { as_of, .. } if restore.revision == restore.from.revision => {
                        format!("as of {}", world.date_and_time(*as_of))
                    }
                    Source::Store { timeline, .. } => format!("of timeline {timeline}"),
                    Source::File(path) | Source::Directory(path, _) | Source::KeyFile(path, _) => {
                        format!("of {}", printable_path(path))
                    }
                };
                format!("Writes to the LIVE cluster, from revision {revision} {source}.")
            }
            Restore::Undo(file) => {
                format!("Reverts the writes recorded in {}.", printable_path(file))
            }
            Restore::Resume(file) => {
                format!("Makes the remaining writes in {}.", printable_path(file))
            }
        };
        let writes = self.impact.writes.iter().map(|(write, keys)| match write {
            Write::Create => keys.describe("Creates", "", FEW_KEYS),
            Write::Overwrite => keys.describe("OVERWRITES", "", usize::MAX),
            Write::Delete => keys.describe("DELETES", "", usize::MAX),
        });
        std::iter::once(source).chain(writes).collect()
    }

    fn effects(&self, world: &World) -> Vec<String> {
        let impact = &self.impact;
        let mut effects = self.writes(world);
        let skipped = impact.skipped.iter();
        effects
            .extend(skipped.map(|(why, keys)| keys.describe("Skips", &why.to_string(), FEW_KEYS)));
        if impact.n_unchanged > 0 {
            effects
                .push(format!("No change is needed for {}.", several(impact.n_unchanged, "key")));
        }
        let only_deletes = impact.writes.keys().eq([&Write::Delete]);
        let fate = if only_deletes { "deleted" } else { "overwritten" };
        if impact.n_writes > 0 {
            effects.push(format!("A key that another client writes from now on is not {fate}."));
        }
        effects
    }

    /// The cause of a plan without writes.
    fn why_empty(&self) -> String {
        let impact = &self.impact;
        match &self.restore {
            Restore::Transfer(transfer) => transfer.why_empty(impact),
            _ if !impact.skipped.is_empty() => "every key that differs is skipped".into(),
            Restore::Keys(restore) if impact.n_unchanged == 0 => {
                format!("the source has nothing for {}", restore.selection.describe())
            }
            Restore::Keys(restore) if matches!(restore.from.source, Source::KeyFile(_, id) if id == impact.cluster) => {
                "the file came from this cluster, which already has these keys".into()
            }
            Restore::Keys(_) => "the cluster already has these keys".into(),
            Restore::Undo(_) => "the keys are already as they were before".into(),
            Restore::Resume(_) => "no write remains in this undo file".into(),
        }
    }

    fn checks(&self, cluster: &ClusterSnapshot) -> Vec<Check> {
        let mut checks = write_checks(cluster);
        // Adds a failed check: what should hold, what was found instead, and whether that warns or blocks.
        let mut fail = |wanted, found: &str, verdict| {
            checks.push(Check::new(wanted, found, false, verdict));
        };
        if self.impact.n_writes == 0 {
            fail("there are keys to write", &self.why_empty(), Verdict::Blocks);
        }
        if self.impact.deletes_kubernetes {
            let found = "keys under /registry/ are Kubernetes' objects, and this bypasses their finalizers. Prefer kubectl delete";
            fail("no key belongs to Kubernetes", found, Verdict::Warns);
        }
        if self.impact.cluster.is_some_and(|planned| Some(&planned) != cluster.cluster_id.last()) {
            let found = "the keys were compared with another cluster; check the endpoints";
            fail("the endpoints belong to one cluster", found, Verdict::Blocks);
        }
        if let Restore::Keys(restore) = &self.restore {
            let wanted = "the source is this cluster";
            match restore.from.cluster() {
                id if id == self.impact.cluster => {}
                None => fail(
                    wanted,
                    "the source does not record its cluster: check that this is the right one",
                    Verdict::Warns,
                ),
                // Keys are exported in order to take them elsewhere.
                Some(id)
                    if restore.allow_other_cluster
                        || matches!(restore.from.source, Source::KeyFile(..)) =>
                {
                    fail(wanted, &format!("the source is of another cluster, {id}"), Verdict::Warns)
                }
                Some(id) => {
                    let found = format!(
                        "the source is of another cluster, {id}. If that is intended, use :restore-keys --allow-other-cluster"
                    );
                    fail(wanted, &found, Verdict::Blocks);
                }
            }
            if let Source::Store { as_of, may_be_outdated: true, .. } = restore.from.source
                && restore.revision == restore.from.revision
                && self.impact.writes.keys().any(|write| *write != Write::Create)
            {
                let found = format!(
                    "this could revert earlier changes too. To go back to the last recorded state, use :open --time {as_of}"
                );
                fail("the requested time was recorded", &found, Verdict::Blocks);
            }
            for warning in &restore.from.warnings {
                fail("the source is complete", warning, Verdict::Warns);
            }
        }
        let review = &self.impact.review;
        if let Some(keys) = KeySample::of(&review.unverifiable) {
            let detail = "even if another client has created and deleted them since";
            let found = keys.describe(
                "the history has been compacted, so this creates",
                detail,
                usize::MAX,
            );
            fail("the history since the restore is complete", &found, Verdict::Warns);
        }
        for (findings, verdict) in
            [(&review.blockers, Verdict::Blocks), (&review.warnings, Verdict::Warns)]
        {
            for finding in findings {
                let found = Vec::from_iter(finding.to_string().lines().map(str::trim)).join(" · ");
                fail("the writes are safe", &found, verdict);
            }
        }
        checks
    }

    /// The equivalent command of the agent.
    fn command(&self, cluster: &ClusterSnapshot) -> String {
        match &self.restore {
            Restore::Keys(restore) => restore_command(restore, cluster),
            Restore::Transfer(_) => "# etcdctl has no equivalent with these checks".to_owned(),
            Restore::Undo(file) => undo_file_command(Flag::Undo, file, cluster),
            Restore::Resume(file) => resume_command(file, cluster),
        }
    }
}

/// The agent's command that finishes an interrupted restore.
pub fn resume_command(undo_file: &Path, cluster: &ClusterSnapshot) -> String {
    undo_file_command(Flag::Resume, undo_file, cluster)
}

fn undo_file_command(flag: Flag, file: &Path, cluster: &ClusterSnapshot) -> String {
    let call = Call::new([QUORATE, "restore-keys"]).with_value(flag, file.display());
    command_line(&call.words, cluster)
}

fn restore_command(restore: &KeyRestore, cluster: &ClusterSnapshot) -> String {
    let Some(key) = restore.selection.only() else {
        return format!(
            "# {} takes one key or prefix at a time",
            cluster.place().command(&["restore-keys"])
        );
    };
    let mut call = with_key_argument(Call::new(["restore-keys"]), key)
        .with_if(restore.selection.prefixes.is_empty(), Flag::Exact)
        .with_if(restore.overwrite, Flag::Overwrite)
        .with_if(restore.delete_extra, Flag::DeleteExtra);
    if restore.leases != LeasePolicy::Skip {
        call = call.with(format!("{}={}", Flag::Leases, restore.leases));
    }
    let source = match &restore.from.source {
        Source::Store { backup, .. } => format!("{}={backup}", Flag::FromBackup),
        Source::File(path) | Source::KeyFile(path, _) => {
            format!("{}={}", Flag::FromFile, path.display())
        }
        Source::Directory(path, _) => format!("{}={}", Flag::FromDataDir, path.display()),
    };
    let call = call
        .with_if(restore.allow_other_cluster, Flag::AllowOtherCluster)
        .with(format!("{}={}", Flag::Revision, restore.revision))
        .with(source);
    let words = Vec::from_iter(call.words.iter().map(String::as_str));
    let command = match &restore.from.source {
        Source::Store { agent, .. } => agent.shown_command(&words),
        _ => [QUORATE].into_iter().chain(words).map(str::to_owned).collect(),
    };
    command_line(&command, cluster)
}

/// Points an agent command at the displayed cluster, and quotes it for a shell.
fn command_line(command: &[String], cluster: &ClusterSnapshot) -> String {
    pastable(&backup_of(command, &cluster.access), cluster.place())
}
