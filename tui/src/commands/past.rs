//! The commands that open an earlier state and restore keys from it. Their flags are those of the backup agent.
//!
//! An earlier state is a backup, point in time or snapshot file that is open for browsing.

use std::time::Duration;

use quorate_advice::Call;
use quorate_cluster::backups::StateChoice;
use quorate_keyspace::restore::{LeasePolicy, Safeguards};

use super::flags::{self, Arguments, file, text};
use crate::app::{Location, Request, Screen, World};
use crate::keymap::Action;
use crate::overlays::{MenuEntry, ProgressDialog};
use crate::past::{KeyRestore, KeySelection, PastQuery, Restore};
use crate::replay;
use crate::style::printable;

pub const NEEDS_CLUSTER: &str =
    "not available: this is a read-only file, and no cluster is connected";

pub const TIME_EXAMPLES: &str = "type a time: 10 minutes ago, 03:04:10 or 2026-12-18T03:04:10Z";

pub fn nothing_open(world: &World) -> String {
    let [time, backups] =
        [Action::OpenTime, Action::Backups].map(|action| world.keymap.label(action));
    format!("no earlier state is open. Press {time} to type a time, or {backups} to pick one")
}

pub(super) fn backups(arguments: &[Vec<u8>], world: &mut World) -> Result<Vec<Request>, String> {
    let arguments = Arguments::parse(arguments, &[], &["--store"])?;
    match (&arguments.words[..], arguments.value("--store")) {
        ([], None) => {}
        ([], Some(store)) => world.agent = world.agent.with_store(store),
        ([store], None) => world.agent = world.agent.with_store(text(store)?),
        _ => return Err("backups takes one store, for example: backups s3://bucket/etcd".into()),
    }
    Ok(vec![Request::Go(Location::Backups)])
}

pub(super) fn open(arguments: &[Vec<u8>], world: &mut World) -> Result<Vec<Request>, String> {
    let options =
        ["--time", "--revision", "--from-backup", "--from-file", "--from-data-dir", "--cluster-id"];
    let arguments = Arguments::parse(arguments, &[], &options)?;
    for flag in ["--from-file", "--from-data-dir"] {
        match arguments.value(flag) {
            Some(_) if arguments.has_other_than(&[flag]) => {
                return Err(format!("{flag} cannot be combined with other arguments"));
            }
            Some(path) => return Ok(ProgressDialog::open_file(file(path), None, world)),
            None => {}
        }
    }
    if world.agent.is_in_pod() {
        let place = &world.settings.place;
        let get = Call::new(["backup", "get"]).line(place);
        let restore = Call::new(["restore-keys"]).line(place);
        return Err(format!("backups are read in the agent's pod: use {get}, or {restore}"));
    }
    if let Some(wrapper) = world.agent.remote_wrapper() {
        return Err(format!(
            "the profile runs the agent through {wrapper}, so the dashboard cannot read its downloads. Run its `fetch` yourself, then use :open --from-file FILE"
        ));
    }
    let (name, mut state) = fetch_target(&arguments, world)?;
    // A backup's ID is unique. A time or a revision must not select another cluster that shares the store.
    let live_id = world.newest().cluster_id.last().filter(|_| !arguments.has("--from-backup"));
    state.cluster =
        arguments.value("--cluster-id").map(str::to_owned).or(live_id.map(ToString::to_string));
    let query = PastQuery::Fetch { agent: world.agent.clone(), state: Box::new(state) };
    Ok(ProgressDialog::open(&printable(name.as_bytes()), query, world))
}

/// The name of the state to open, and what selects it.
fn fetch_target(arguments: &Arguments, world: &World) -> Result<(String, StateChoice), String> {
    let words = arguments.words.iter().map(|word| text(word)).collect::<Result<Vec<_>, _>>()?;
    let time = Vec::from_iter(arguments.value("--time").into_iter().chain(words)).join(" ");
    let mut state = StateChoice { revision: revision(arguments)?, ..StateChoice::default() };
    match (time.trim(), arguments.value("--from-backup"), state.revision) {
        ("", Some(id), _) if !id.starts_with('-') => {
            state.backup = Some(id.to_owned());
            Ok((format!("backup {id}"), state))
        }
        ("", None, Some(revision)) => Ok((format!("revision {revision}"), state)),
        (time, None, None) if time.starts_with(|first: char| first.is_ascii_digit()) => {
            state.time = Some(with_zone(time, world));
            Ok((time.to_owned(), state))
        }
        _ => {
            Err(format!("{TIME_EXAMPLES}. Or use one of --revision, --from-backup and --from-file"))
        }
    }
}

/// Converts a time of day to its latest occurrence in the operator's zone, in which the dashboard also shows times.
/// Any other form is returned unchanged, for the store's reader to parse.
fn with_zone(time: &str, world: &World) -> String {
    let is_time_of_day =
        time.contains(':') && time.chars().all(|letter| letter.is_ascii_digit() || letter == ':');
    let latest =
        replay::parse_time(time, world.now, &world.settings.zone).ok().filter(|_| is_time_of_day);
    latest.map_or_else(|| time.to_owned(), |at| at.to_string())
}

pub(super) fn restore_keys(
    arguments: &[Vec<u8>],
    screen: &dyn Screen,
    world: &mut World,
) -> Result<Vec<Request>, String> {
    let (restarted_flag, watch_flag) = ("--controllers-restarted", "--watch-seconds");
    let switches = [
        "--overwrite",
        "--delete-extra",
        "--exact",
        "--all-keys",
        "--allow-other-cluster",
        restarted_flag,
    ];
    let options = ["--leases", "--revision", "--undo-file", "--undo", "--resume", watch_flag];
    let arguments = Arguments::parse(arguments, &switches, &options)?;
    let with_undo = ["--undo", "--undo-file", restarted_flag, watch_flag];
    let restore = match (arguments.value("--undo"), arguments.value("--resume")) {
        (Some(path), _) if !arguments.has_other_than(&with_undo) => Restore::Undo(file(path)),
        (_, Some(path)) if !arguments.has_other_than(&["--resume", restarted_flag, watch_flag]) => {
            Restore::Resume(file(path))
        }
        (None, None) => Restore::Keys(Box::new(key_restore(&arguments, screen, world)?)),
        _ => return Err("--undo and --resume take the keys and options from the undo file".into()),
    };
    let seconds = arguments.value(watch_flag).map(str::parse::<u32>).transpose();
    let seconds = seconds.map_err(|_| format!("{watch_flag} needs a number"))?;
    let safeguards = Safeguards {
        controllers_restarted: arguments.has(restarted_flag),
        watch: seconds.map(|seconds| Duration::from_secs(seconds.into())),
        ..Safeguards::default()
    };
    Ok(ProgressDialog::plan(restore, arguments.value("--undo-file").map(file), safeguards, world))
}

fn key_restore(
    arguments: &Arguments,
    screen: &dyn Screen,
    world: &World,
) -> Result<KeyRestore, String> {
    let from = world.past.clone().ok_or_else(|| nothing_open(world))?;
    let words = arguments.words.iter().cloned();
    let selection = match (arguments.has("--all-keys"), arguments.words.is_empty()) {
        (true, true) => KeySelection::prefix(Vec::new()),
        (true, false) => return Err("--all-keys cannot be combined with a prefix".into()),
        (false, true) => screen.chosen_keys(world)?,
        _ if arguments.words.iter().any(Vec::is_empty) => {
            return Err("the prefix is empty. To restore every key, use --all-keys".into());
        }
        _ if arguments.has("--exact") => words.map(KeySelection::key).collect(),
        _ => words.map(KeySelection::prefix).collect(),
    };
    Ok(KeyRestore {
        revision: revision(arguments)?.unwrap_or(from.revision),
        from,
        selection,
        overwrite: arguments.has("--overwrite"),
        delete_extra: arguments.has("--delete-extra"),
        leases: match arguments.value("--leases") {
            None => LeasePolicy::Skip,
            Some(name) => clap::ValueEnum::from_str(name, false)
                .map_err(|_| "--leases takes skip, keep or detach")?,
        },
        allow_other_cluster: arguments.has("--allow-other-cluster"),
    })
}

/// The menu entries that restore the chosen keys, from the earlier state or from an older `revision` of it.
pub fn restore_entries(
    chosen: &Result<KeySelection, String>,
    revision: Option<i64>,
) -> Vec<MenuEntry> {
    let is_kubernetes = chosen.as_ref().is_ok_and(KeySelection::reaches_kubernetes);
    let is_one_key =
        chosen.as_ref().is_ok_and(|chosen| chosen.prefixes.is_empty() && chosen.keys.len() == 1);
    let texts = match is_one_key {
        true => [
            "restore the key if it is missing",
            "restore the key even if it has changed",
            "restore the key, or delete it if it did not exist",
        ],
        false => [
            "restore the missing keys",
            "restore the missing keys, and revert changed ones",
            "restore everything as it was, and delete newer keys",
        ],
    };
    let revision = revision.map(|at| format!(" --revision {at}")).unwrap_or_default();
    // The confirmation and the flags for each of `texts`. "typed" means typing the cluster's name.
    let modes = [
        (if is_kubernetes { "typed" } else { "y" }, ""),
        ("typed", " --overwrite"),
        ("typed", " --overwrite --delete-extra"),
    ];
    let entry = |(text, (confirmation, flags))| {
        MenuEntry::new(text, confirmation, format!("restore-keys{flags}{revision}"))
            .unless(chosen.as_ref().err().cloned())
    };
    texts.into_iter().zip(modes).map(entry).collect()
}

fn revision(arguments: &Arguments) -> Result<Option<i64>, String> {
    let parse = |text| flags::revision(text).ok_or_else(|| "--revision needs a number".to_owned());
    arguments.value("--revision").map(parse).transpose()
}
