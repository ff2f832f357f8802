//! The wizard's questions about which state to bring back.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use quorate_advice::Place;
use quorate_advice::text::{ago, short_age, short_id};
use quorate_backup::catalogue::{BackupSelector, Catalogue};
use quorate_backup::error::BackupError;
use quorate_backup::format::import_facts::DateSource;
use quorate_backup::format::timeline_name::{cluster_of, selector};
use quorate_backup::resolve::windows;
use quorate_context::{Menu, Ui};
use quorate_recovery::error::Result;
use quorate_recovery::{
    Comparison, Offer, Origin, Recovery, RecoverySource, Task, Trust, WalChoice, Wanted, backups,
};

use super::dialogue::{Dialogue, Reply, State, left};
use super::manual::pick_source;
use super::screen::{say, typed_path};
use crate::cli::print::time;
use crate::cli::selection::parse_time;

const NO_DELTAS: &str = "The store has no deltas, so a time selects the last backup before it. In a running \
    cluster, `history --live` may still undo a recent mistake exactly.";
const QUESTION: &str = "Which state do you want back?";

fn state_of(source: &RecoverySource) -> Option<State> {
    let scope = selector(&source.cluster_id);
    Some(match &source.origin {
        Origin::DataDir { .. } if source.trust == Trust::Mismatched => State::Database,
        Origin::DataDir { .. } if source.base.is_some() => State::Wal,
        Origin::DataDir { .. } => State::Survivor,
        Origin::Backup { id } => State::Backup(id.parse().ok()?, scope),
        Origin::Recorded { .. } => State::Backup(BackupSelector::Latest, scope),
        Origin::File { path, .. } => State::File(path.clone()),
    })
}

enum Pick {
    /// The state that the plan has.
    Best,
    Other(State),
    Earlier,
}

/// Offers the best source of each kind.
fn ask_among_best(ui: &Ui, compared: &Comparison, place: &Place) -> Option<Pick> {
    let (mut menu, mut kinds) = (Menu::new(), Vec::new());
    let has_mismatch = compared.sources.iter().any(|source| source.trust == Trust::Mismatched);
    for source in &compared.sources {
        let kind = (std::mem::discriminant(&source.origin), source.trust == Trust::Mismatched);
        let is_offered = source.trust != Trust::Damaged && (source.base.is_none() || has_mismatch);
        if kinds.is_empty() {
            menu.add(row(source, compared), Some(Pick::Best));
        } else if !kinds.contains(&kind) && is_offered {
            menu.add(row(source, compared), Some(Pick::Other(state_of(source)?)));
        } else {
            continue;
        }
        kinds.push(kind);
    }
    menu.add("An earlier backup or time…", Some(Pick::Earlier));
    if !place.is_exec() {
        menu.add("A snapshot file… (--from-file)", None);
    }
    menu.ask(ui, QUESTION)?.or_else(|| ask_file(ui).map(Pick::Other))
}

fn row(source: &RecoverySource, compared: &Comparison) -> String {
    let name = match source.origin {
        Origin::DataDir { .. } if source.trust == Trust::Mismatched => "Database",
        Origin::DataDir { .. } if source.is_wal_alone() => "WAL",
        Origin::DataDir { .. } if source.base.is_some() => "Backup + WAL",
        Origin::DataDir { .. } => &source.member,
        Origin::Backup { .. } => "Backup",
        Origin::Recorded { .. } => "With deltas",
        Origin::File { .. } => "File",
    };
    let is_behind =
        compared.sources.first().is_some_and(|best| best.revision > source.revision_max);
    let loss = match (source.trust, source.log_end, source.as_of) {
        (Trust::Contradicted | Trust::Damaged, ..) => "may be wrong".to_owned(),
        // The first row's loss may be a time, which cannot be compared with a number of revisions.
        (Trust::Read, Some(_), _) if is_behind => {
            format!("also loses {}", compared.loss(source, Timestamp::now()))
        }
        (_, None, Some(at)) if !is_dated_by_copy(source) => {
            let newest = compared.newest_stored().filter(|it| it.revision > source.revision);
            loss_until(at, newest.and_then(|newest| newest.as_of))
        }
        (_, None, Some(_)) => "its age is unknown".to_owned(),
        _ => match compared.loss(source, Timestamp::now()) {
            loss if loss.starts_with("no ") => loss,
            loss => format!("loses {loss}"),
        },
    };
    // Only a download would count the keys after the deltas, so those are described by their writes.
    let is_base = |other: &&RecoverySource| matches!((&source.origin, &other.origin), (Origin::Recorded { id, .. }, Origin::Backup { id: base }) if id == base);
    let base = compared.sources.iter().find(is_base);
    let writes = base.map(|base| format!("+{} writes", source.revision - base.revision));
    let size = source.n_keys.map(|n| format!("{n} keys")).or(writes).unwrap_or("? keys".into());
    columns(name, compared.time_of(source), &size, &loss)
}

fn is_dated_by_copy(source: &RecoverySource) -> bool {
    let Origin::File { manifest, .. } = &source.origin else { return false };
    manifest.import.iter().any(|file| file.dated_by == DateSource::ModificationTime)
}

/// `newest` is the time of the newest known state, if that is another one. Nobody knows how long the cluster accepted
/// writes after that, and the time since then may be all downtime.
fn loss_until(at: Timestamp, newest: Option<Timestamp>) -> String {
    match newest.map(|newest| newest.duration_since(at)).filter(|lost| lost.as_secs() > 0) {
        Some(lost) => format!("loses at least {}", short_age(lost.unsigned_abs())),
        None => "loses any later writes".to_owned(),
    }
}

fn columns(name: &str, at: Option<Timestamp>, size: &str, remark: &str) -> String {
    format!("{name:12} {:20} {size:>12}  {remark}", at.map_or("time unknown".into(), time))
}

enum Entry {
    Ready(State),
    Time,
    File,
    Store,
    Older,
    Quit,
}

/// Why a state is asked for.
#[derive(Clone, Copy, PartialEq)]
pub enum Occasion {
    Earlier,
    /// Only some keys are brought back, so nothing is lost.
    Keys,
    /// The planner could not choose. Any backup may lose writes that it would have kept.
    Refusal {
        has_survivor: bool,
    },
}

/// The backups that the first menu lists, so that the other choices stay in sight.
const RECENT: usize = 4;

fn ask_any(
    ui: &Ui,
    catalogue: Option<&Catalogue>,
    cluster_id: Option<&str>,
    occasion: Occasion,
    place: &Place,
) -> Option<State> {
    let all = catalogue.map(|catalogue| backups(catalogue, cluster_id)).unwrap_or_default();
    let is_mixed =
        all.iter().any(|backup| cluster_of(&backup.cluster_id) != cluster_of(&all[0].cluster_id));
    let timelines = BTreeSet::from_iter(all.iter().map(|backup| &backup.cluster_id));
    let last_window = |name: &str| catalogue.and_then(|catalogue| windows(catalogue, name).pop());
    let last_windows =
        BTreeMap::from_iter(timelines.into_iter().map(|name| (name, last_window(name))));
    let rows = all.iter().map(|backup| {
        let (at, n_keys) = (backup.started_at, backup.snapshot.total_keys);
        let name =
            if is_mixed { &format!("Of {}", short_id(&backup.cluster_id)) } else { "Backup" };
        let remark = if occasion == Occasion::Keys {
            ago(at, Timestamp::now())
        } else {
            let window = last_windows.get(&backup.cluster_id).and_then(Option::as_ref);
            let newer = window.filter(|window| window.to > backup.snapshot.revision);
            loss_until(at, newer.map(|window| window.until))
        };
        let state =
            State::Backup(BackupSelector::Id(backup.id.clone()), selector(&backup.cluster_id));
        (columns(name, Some(at), &format!("{n_keys} keys"), &remark), state)
    });
    let (mut menu, mut older) = (Menu::new(), Menu::new());
    if let (Occasion::Refusal { .. }, Some(newest)) = (occasion, all.first()) {
        menu.add("Quit", Entry::Quit);
        let state = State::Backup(BackupSelector::Latest, selector(&newest.cluster_id));
        menu.add("The newest backup with its deltas (--from-backup latest)", Entry::Ready(state));
    }
    rows.clone().take(RECENT).for_each(|(row, state)| menu.add(row, Entry::Ready(state)));
    rows.skip(RECENT).for_each(|(row, state)| older.add(row, state));
    let others = [
        (all.len() > RECENT, "An older backup… (--from-backup)", Entry::Older),
        (!all.is_empty(), "A point in time… (--time)", Entry::Time),
        (
            occasion == Occasion::Refusal { has_survivor: true },
            "The member's own data, without the store (--no-store)",
            Entry::Ready(State::Survivor),
        ),
        (!place.is_exec(), "A backup store… (--store)", Entry::Store),
        (!place.is_exec(), "A snapshot file… (--from-file)", Entry::File),
    ];
    if others.iter().all(|(applies, ..)| !applies) {
        return None;
    }
    others
        .into_iter()
        .filter(|(applies, ..)| *applies)
        .for_each(|(_, label, entry)| menu.add(label, entry));
    match menu.ask(ui, QUESTION)? {
        Entry::Ready(state) => Some(state),
        Entry::Quit => None,
        Entry::Older => older.ask(ui, QUESTION),
        Entry::Time => ask_time(ui, catalogue?, &all[0].cluster_id),
        Entry::File => ask_file(ui),
        Entry::Store => ask_store(ui),
    }
}

fn ask_time(ui: &Ui, catalogue: &Catalogue, timeline: &str) -> Option<State> {
    match windows(catalogue, timeline).iter().rfind(|window| window.has_deltas) {
        Some(window) => {
            ui.note(format!("The deltas cover {} to {}.", time(window.since), time(window.until)))
        }
        None => ui.write_stderr(ui.wrap("", NO_DELTAS)),
    }
    loop {
        match parse_time(&ui.ask_or_leave(
            &format!("Time (such as 2 hours ago, or {}; Enter to quit)", time(Timestamp::now())),
            None,
        )?) {
            Ok(at) => return Some(State::Time(at)),
            Err(reason) => ui.note(format!("Invalid time: {reason}")),
        }
    }
}

fn ask_file(ui: &Ui) -> Option<State> {
    loop {
        let path = typed_path(&ui.ask_or_leave("Snapshot file (Enter to quit)", None)?);
        match path.metadata() {
            Ok(found) if found.is_dir() => {
                ui.note(format!("{path:?} is a directory. Name one file in it."))
            }
            Ok(_) => return Some(State::File(path)),
            Err(error) => ui.note(format!("Cannot read {path:?}: {error}")),
        }
    }
}

pub fn ask_store(ui: &Ui) -> Option<State> {
    let answer =
        ui.ask_or_leave("Backup store (s3://bucket/prefix or a directory; Enter to quit)", None)?;
    Some(match typed_path(&answer) {
        path if path.is_file() => State::File(path),
        path if path.is_dir() => State::Store(path.display().to_string()),
        _ => State::Store(answer),
    })
}

impl Dialogue<'_> {
    /// Offers the store's backups and every other source, and applies the answer. `None` if the operator leaves.
    pub async fn ask_state(&mut self, cluster_id: Option<&str>, occasion: Occasion) -> Option<()> {
        // A store that fails is reported, because a file may do instead.
        let catalogue = self.read_catalogue().await.unwrap_or_else(|error| {
            say(self.ui(), &format!("No backups are listed: {error}."));
            None
        });
        let place = &self.options.place;
        let state = ask_any(self.ui(), catalogue.as_ref(), cluster_id, occasion, place)?;
        self.select(state).await;
        Some(())
    }

    /// A plan that is not chosen is dropped here, which releases its lock on an earlier journal.
    pub async fn choose(&mut self, offer: Offer) -> Result<Reply> {
        match offer {
            Offer::States(recovery, compared) => self.choose_state(recovery, &compared).await,
            Offer::ManualSources(recovery, compared) => {
                let picked = pick_source(self.ui(), &compared).ok_or(BackupError::Cancelled)?;
                self.options.manual.picked = Some(picked);
                Ok(if picked == 0 { Reply::Done(Task::Recovery(recovery)) } else { Reply::Retry })
            }
            Offer::FileWithWal(task) => self.choose_wal(task),
            Offer::FileAlone(reason) => {
                if let Some(reason) = reason {
                    say(self.ui(), &format!("Only the file can be used: {reason}."));
                }
                self.options.wal = WalChoice::Automatic;
                Ok(Reply::Retry)
            }
        }
    }

    async fn choose_state(&mut self, best: Box<Recovery>, compared: &Comparison) -> Result<Reply> {
        // The default is applied first, so that the menu is shown only once.
        self.options.source = Wanted::Best;
        let unchosen = || left("`recover --dry-run -v` compares all sources.");
        match ask_among_best(self.ui(), compared, &self.flags.place).ok_or_else(unchosen)? {
            Pick::Best => return Ok(Reply::Done(Task::Recovery(best))),
            Pick::Other(state) => self.select(state).await,
            Pick::Earlier => {
                let cluster_id = &compared.sources[0].cluster_id;
                self.ask_state(Some(cluster_id), Occasion::Earlier).await.ok_or_else(unchosen)?;
            }
        }
        Ok(Reply::Retry)
    }

    fn choose_wal(&mut self, with_wal: Task) -> Result<Reply> {
        // The default is applied first, so that the menu is shown only once.
        self.options.wal = WalChoice::Automatic;
        let mut menu = Menu::new();
        menu.add("The file, and the later writes in the member's WAL (--with-wal)", true);
        menu.add("Only the file, without the later writes", false);
        let is_wanted = menu
            .ask(self.ui(), QUESTION)
            .ok_or_else(|| left("Add --dry-run to see either plan."))?;
        if !is_wanted {
            return Ok(Reply::Retry);
        }
        self.options.wal = WalChoice::With;
        Ok(Reply::Done(with_wal))
    }
}
