//! The tasks, their peers and their targets.

use anyhow::Result;

use super::client::Load::{Busy, Idle};
use super::options::Size;
use super::report::{Figure, Measurement};
use super::scene::Scene;
use super::setup::Setup;
use super::{backups, health, scans, undo};
use crate::bench::target::Target::{self, AtMost, ExcessAtMost, RatioAtMost};

#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display)]
pub enum Side {
    Quorate,
    #[strum(to_string = "the peer")]
    Peer,
}

type Run = fn(&Scene<'_>, Side) -> Result<Measurement>;

pub struct Task {
    pub name: &'static str,
    pub setup: Setup,
    /// What the task is compared with.
    pub peer: &'static str,
    pub aims: &'static [Aim],
    /// Performs one side, and checks its result.
    pub run: Run,
}

#[derive(Clone, Copy)]
pub struct Aim {
    pub figure: Figure,
    pub target: Target,
    /// `None` if the target applies at every size.
    pub size: Option<Size>,
}

const fn aim(figure: Figure, target: Target) -> Aim {
    Aim { figure, target, size: None }
}

const fn time(target: Target) -> Aim {
    aim(Figure::Seconds, target)
}

/// Applies to every task.
pub const GROWTH: Aim = aim(Figure::Growth, AtMost(12.0));

const LIKE_THE_PEER: &[Aim] = &[time(RatioAtMost(1.0))];
const YIELDS: &[Aim] = &[aim(Figure::P99Ms, RatioAtMost(2.0))];
const LIKE_A_WATCH: &[Aim] =
    &[time(ExcessAtMost(0.5)), aim(Figure::MembersCpuSeconds, RatioAtMost(1.5))];
const LIKE_TRANSACTIONS: &[Aim] =
    &[time(RatioAtMost(1.0)), aim(Figure::MembersRssMb, RatioAtMost(2.0))];
const FIRST_SCREEN: &[Aim] = &[time(AtMost(0.3))];
const FIRST_ENTRIES: &[Aim] = &[time(AtMost(1.0))];
const WARM_BACKUP: &[Aim] = &[time(RatioAtMost(0.7))];
const COLD_BACKUP: &[Aim] = &[time(RatioAtMost(1.2))];
const LIKE_NO_DELTAS: &[Aim] = &[time(ExcessAtMost(2.0))];
const HALF_THE_SCRIPT: &[Aim] = &[Aim { size: Some(Size::Tenfold), ..time(RatioAtMost(0.5)) }];
const THREE_SECONDS: &[Aim] = &[Aim { size: Some(Size::Usual), ..time(AtMost(3.0)) }];
const QUICK_DIAGNOSIS: &[Aim] = &[time(AtMost(1.5))];
const UNHINDERED: &[Aim] = &[time(ExcessAtMost(0.3))];

const KEYS: &str = "etcdctl get --keys-only";
const GET: &str = "etcdctl get";
const NO_SCAN: &str = "no scan";
const WATCH: &str = "etcdctl watch";
const REWRITE: &str = "a get and transactions";
const LIVE: &str = "the same with --live";
const SCRIPT: &str = "the cron script";
const NO_DELTAS: &str = "the same without deltas";
const HEALTHY: &str = "no frozen member";

const fn task(
    name: &'static str,
    setup: Setup,
    peer: &'static str,
    aims: &'static [Aim],
    run: Run,
) -> Task {
    Task { name, setup, peer, aims, run }
}

#[rustfmt::skip]
pub static TASKS: &[Task] = &[
    task("open-folder", Setup::SmallKeys, KEYS, FIRST_SCREEN, scans::open_folder),
    task("search", Setup::SmallKeys, KEYS, LIKE_THE_PEER, |scene, side| scans::search(scene, side, Idle)),
    task("export", Setup::SmallKeys, GET, LIKE_THE_PEER, |scene, side| scans::export(scene, side, Idle)),
    task("du", Setup::SmallKeys, GET, LIKE_THE_PEER, |scene, side| scans::du(scene, side, Idle)),
    task("search-busy", Setup::SmallKeys, NO_SCAN, YIELDS, |scene, side| scans::search(scene, side, Busy)),
    task("export-busy", Setup::SmallKeys, NO_SCAN, YIELDS, |scene, side| scans::export(scene, side, Busy)),
    task("du-busy", Setup::SmallKeys, NO_SCAN, YIELDS, |scene, side| scans::du(scene, side, Busy)),
    task("rename", Setup::SmallKeys, REWRITE, LIKE_THE_PEER, undo::rename),
    task("import", Setup::KeyFile, "transactions", LIKE_THE_PEER, undo::import),
    task("history-large-deletion", Setup::DeletedKeys, WATCH, LIKE_A_WATCH, undo::history),
    task("menu-large-deletion", Setup::DeletedKeys, WATCH, LIKE_A_WATCH, undo::menu),
    task("restore-keys", Setup::DeletedKeys, REWRITE, LIKE_TRANSACTIONS, undo::restore_keys),
    task("restore-objects", Setup::DeletedObjects, REWRITE, LIKE_TRANSACTIONS, undo::restore_keys),
    task("history-many-revisions", Setup::ManyRevisions, WATCH, LIKE_A_WATCH, undo::history),
    task("menu-many-revisions", Setup::ManyRevisions, WATCH, LIKE_A_WATCH, undo::menu),
    task("history-deltas", Setup::DayOfDeltas, LIVE, FIRST_ENTRIES, undo::history_with_deltas),
    task("menu-deltas", Setup::DayOfDeltas, LIVE, FIRST_ENTRIES, undo::menu_with_deltas),
    task("restore-deltas", Setup::HourOfDeltas, NO_DELTAS, LIKE_NO_DELTAS, backups::restore),
    task("restore-deltas-script", Setup::HourOfDeltas, SCRIPT, HALF_THE_SCRIPT, backups::restore_beside_script),
    task("backup-get", Setup::HourOfDeltas, NO_DELTAS, THREE_SECONDS, backups::get),
    task("prune", Setup::ManyBackups, "curl, 16 deletions at a time", THREE_SECONDS, backups::prune),
    task("backup", Setup::Objects, SCRIPT, WARM_BACKUP, backups::warm),
    task("backup-cold", Setup::Objects, SCRIPT, COLD_BACKUP, backups::cold),
    task("doctor", Setup::ThreeMembers, "etcdctl endpoint health", QUICK_DIAGNOSIS, health::doctor),
    task("get-frozen", Setup::ThreeMembers, HEALTHY, UNHINDERED, health::get),
    task("du-frozen", Setup::ThreeMembers, HEALTHY, UNHINDERED, health::du),
    task("history-frozen", Setup::ThreeMembers, HEALTHY, UNHINDERED, health::history),
    task("backup-frozen", Setup::ThreeMembers, HEALTHY, UNHINDERED, health::backup),
];
