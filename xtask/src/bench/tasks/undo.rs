//! The tasks that find a change in the history, and those that write many keys.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use testbed::Process;

use super::catalogue::Side;
use super::client::{Load, TXN_OPERATIONS, Transaction, delete, put, transactions};
use super::deltas::{OLD_KEY, RECENT_KEY};
use super::report::Measurement;
use super::scans::{GET, check_output};
use super::scene::Scene;
use super::setup::KEY_FILE;
use super::terminal::Terminal;
use crate::bench::command_cost::{Cost, run_until};

const QUESTION: &str = "Which change";
const MENU_END: &str = "Esc quit]";
const OLDER: &str = "Show older changes";
/// The up arrow, which moves from a menu's first entry to its last.
const LAST_ENTRY: &str = "\x1b[A";
const NEW_PREFIX: &str = "/new/";
/// Covers the last event of a response of `etcdctl watch`.
const TAIL_BYTES: u64 = 300;

/// How a list of changes ends the line of the scene's deletion.
pub fn deletion(scene: &Scene<'_>) -> String {
    format!("({} keys)", scene.n_keys)
}

pub fn history(scene: &Scene<'_>, side: Side) -> Result<Measurement> {
    if side == Side::Peer {
        return watch(scene);
    }
    let prefix = scene.keys.prefix();
    let measurement =
        scene.time(Load::Idle, &format!("quorate history {prefix} --live $CLUSTER"))?;
    let printed = scene.shell.printed()?.replace(',', "");
    ensure!(printed.contains(&deletion(scene)), "the deletion is not listed\n{printed}");
    Ok(measurement)
}

pub fn menu(scene: &Scene<'_>, side: Side) -> Result<Measurement> {
    if side == Side::Peer {
        return watch(scene);
    }
    Ok(open_menu(scene, "--live")?.0)
}

pub fn history_with_deltas(scene: &Scene<'_>, side: Side) -> Result<Measurement> {
    if side == Side::Peer {
        return history(scene, Side::Quorate);
    }
    let command = format!("quorate history {} --deletions $STORE $CLUSTER", scene.keys.prefix());
    let (measurement, mut terminal) = time_screen(scene, &command, &[&deleted(RECENT_KEY)])?;
    terminal.wait_for(&[&deleted(OLD_KEY)])?;
    terminal.wait_for_success()?;
    Ok(measurement)
}

pub fn menu_with_deltas(scene: &Scene<'_>, side: Side) -> Result<Measurement> {
    if side == Side::Peer {
        return menu(scene, Side::Quorate);
    }
    let (measurement, mut terminal) = open_menu(scene, "$STORE")?;
    for n_menus in 1.. {
        let is_open =
            |screen: &str| screen.matches(QUESTION).count() == n_menus && screen.contains(MENU_END);
        let screen = terminal.wait_for_screen(is_open)?;
        if screen.contains(&deleted(RECENT_KEY)) && screen.contains(&deleted(OLD_KEY)) {
            break;
        }
        ensure!(screen.contains(&format!("  {OLDER}\n")), "the menu lacks a deletion\n{screen}");
        terminal.enter(LAST_ENTRY, &[])?;
    }
    Ok(measurement)
}

fn deleted(key: &str) -> String {
    format!("deleted  {key}")
}

fn open_menu<'a>(scene: &'a Scene<'_>, source: &str) -> Result<(Measurement, Terminal<'a>)> {
    let command = format!("quorate restore-keys {} {source} $CLUSTER", scene.keys.prefix());
    time_screen(scene, &command, &[QUESTION, &deletion(scene)])
}

/// Times a command until its terminal shows the texts, and leaves it running.
fn time_screen<'a>(
    scene: &'a Scene<'_>,
    command: &str,
    texts: &[&str],
) -> Result<(Measurement, Terminal<'a>)> {
    let mut opened = None;
    let measurement = scene.measure(Load::Idle, || {
        let start = Instant::now();
        let terminal = opened.insert(Terminal::open(&scene.shell, command)?);
        terminal.wait_for(texts)?;
        Ok(terminal.cost(start))
    })?;
    Ok((measurement, opened.context("no terminal was opened")?))
}

/// Watches the whole history of the keys, until the deletion has been printed.
fn watch(scene: &Scene<'_>) -> Result<Measurement> {
    let prefix = scene.keys.prefix();
    let first = scene.history_start;
    let command = format!("etcdctl $CLUSTER watch --prefix {prefix} --rev {first} -w json");
    let last_event = format!(r#""mod_revision":{}}}"#, scene.deleted_at);
    let has_printed = |process: &Process| {
        let file = File::open(&process.log)?;
        let length = file.metadata()?.len();
        let mut tail = vec![0; length.min(TAIL_BYTES) as usize];
        file.read_exact_at(&mut tail, length.saturating_sub(TAIL_BYTES))?;
        Ok(tail.ends_with(b"\n") && String::from_utf8_lossy(&tail).contains(&last_event))
    };
    let mut process = scene.shell.process(&command)?;
    let measurement =
        scene.measure(Load::Idle, || run_until(&mut process, scene.shell.limit, has_printed))?;
    process.kill()?;
    fs::rename(&process.log, scene.shell.path("out"))?;
    check_output(scene, &last_event)?;
    Ok(measurement)
}

pub fn restore_keys(scene: &Scene<'_>, side: Side) -> Result<Measurement> {
    scene.is_spent.set(true);
    let prefix = scene.keys.prefix();
    let revision = scene.deleted_at - 1;
    let measurement = match side {
        Side::Quorate => {
            let flags = format!("--live --revision {revision} --yes $CLUSTER");
            scene.time(Load::Idle, &format!("quorate restore-keys {prefix} {flags}"))?
        }
        Side::Peer => rewrite(scene, Some(revision), puts(scene))?,
    };
    scene.check_keys(prefix)?;
    Ok(measurement)
}

pub fn import(scene: &Scene<'_>, side: Side) -> Result<Measurement> {
    scene.is_spent.set(true);
    let measurement = match side {
        Side::Quorate => {
            let flags = "--all-keys --allow-other-cluster --yes $CLUSTER";
            scene
                .time(Load::Idle, &format!("quorate restore-keys --from-file {KEY_FILE} {flags}"))?
        }
        Side::Peer => rewrite(scene, None, puts(scene))?,
    };
    scene.check_keys(scene.keys.prefix())?;
    Ok(measurement)
}

pub fn rename(scene: &Scene<'_>, side: Side) -> Result<Measurement> {
    scene.is_spent.set(true);
    let prefix = scene.keys.prefix();
    let measurement = if side == Side::Peer {
        let moves = scene.pairs().flat_map(|(key, value)| {
            [put((key.replacen(prefix, NEW_PREFIX, 1), value)), delete(key)]
        });
        let moves = transactions(moves, TXN_OPERATIONS).collect();
        rewrite(scene, Some(scene.client.revision()?), moves)?
    } else {
        let mut dashboard = Terminal::dashboard(&scene.shell)?;
        scene.measure(Load::Idle, || {
            const PROMPT: &str = " to confirm: ";
            let start = Instant::now();
            let line = format!(":rename {prefix} {NEW_PREFIX} --prefix");
            let plan = format!("rename {} keys", scene.n_keys);
            let screen = dashboard.enter(&line, &[&plan, PROMPT])?;
            let name = screen.split(PROMPT).next().and_then(|text| text.rsplit(' ').next());
            let name = name.unwrap_or_default().to_owned();
            dashboard.enter(&name, &["│ done"])?;
            Ok(dashboard.cost(start))
        })?
    };
    scene.check_keys(NEW_PREFIX)?;
    ensure!(scene.client.count(prefix)? == 0, "keys are left under {prefix}");
    Ok(measurement)
}

fn puts(scene: &Scene<'_>) -> Vec<Transaction> {
    transactions(scene.pairs().map(put), TXN_OPERATIONS).collect()
}

/// The peer of a task that writes: `etcdctl get` at a revision, if there is one, and then one transaction after another.
fn rewrite(scene: &Scene<'_>, revision: Option<i64>, all: Vec<Transaction>) -> Result<Measurement> {
    let prefix = scene.keys.prefix();
    scene.measure(Load::Idle, || {
        let start = Instant::now();
        let get = |n| scene.shell.run(&format!("{GET} {prefix} --rev {n} -w json >/dev/null"));
        let cost = revision.map(get).transpose()?.unwrap_or_default();
        scene.client.commit(all, 1)?;
        Ok(Cost { elapsed: start.elapsed(), ..cost })
    })
}
