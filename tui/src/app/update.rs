//! Applies one message to the state and returns the resulting effects. Global keys are handled here. All other keys go
//! to the top overlay or, without one, to the current screen.

use std::sync::Arc;
use std::time::Duration;

use crossterm::event::{KeyCode, KeyEvent, KeyEventKind, KeyModifiers};

use quorate_cluster::plan::{Plan, Progress};
use quorate_observe::ClusterSnapshot;

use super::navigation::{close_overlays, go, leave, set_past, switch_tab};
use super::{App, Effect, Location, Message, Mode, Request, World};
use crate::actions::{Intent, JobOutcome, Undo};
use crate::keymap::Action;
use crate::overlays::{
    ConfirmQuit, FilterField, Help, NotCheckedDialog, Palette, ProgressDialog, Running,
};
use crate::past::Origin;
use crate::widgets::Clicked;
use crate::{commands, export, screens};

/// The polling intervals that the keys step through.
const INTERVALS: [Duration; 7] = [
    Duration::from_millis(250),
    Duration::from_millis(500),
    Duration::from_secs(1),
    Duration::from_secs(2),
    Duration::from_secs(5),
    Duration::from_secs(10),
    Duration::from_secs(30),
];

/// The fastest replay speed, which plays an hour in about 14 seconds.
const SPEED_MAX: i64 = 256;

pub fn update(app: &mut App, message: Message) -> Vec<Effect> {
    app.world.expire_write_mode();
    let requests = match message {
        Message::Key(key) if key.kind == KeyEventKind::Release => Vec::new(),
        // Terminals report Esc quickly followed by a key as Alt plus that key. Nothing is bound to Alt.
        Message::Key(key @ KeyEvent { code: KeyCode::Char(_), modifiers, .. })
            if modifiers.contains(KeyModifiers::ALT) =>
        {
            let mut effects = update(app, Message::Key(KeyCode::Esc.into()));
            let key = KeyEvent { modifiers: modifiers - KeyModifiers::ALT, ..key };
            effects.extend(update(app, Message::Key(key)));
            return effects;
        }
        Message::Key(key) => press(app, key),
        Message::Click(x, y) => click(app, x, y),
        Message::Wheel { is_up } if app.overlays.is_empty() => {
            dispatch(app, if is_up { Action::Up } else { Action::Down })
        }
        Message::Wheel { .. } => Vec::new(),
        Message::Paste(text) => match app.overlays.last_mut() {
            Some(overlay) if !screens::is_too_small(app.world.size) => {
                overlay.paste(&text, &mut app.world)
            }
            _ => Vec::new(),
        },
        Message::Resized(width, height) => {
            app.world.size = (width, height);
            Vec::new()
        }
        Message::Snapshot(cluster) => on_snapshot(app, cluster),
        Message::Answer { query_id, reply } => {
            let world = &mut app.world;
            let (screens, overlays) = (app.stack.iter_mut(), app.overlays.iter_mut());
            let mut requests =
                Vec::from_iter(screens.flat_map(|screen| screen.on_reply(query_id, &reply, world)));
            requests.extend(overlays.flat_map(|overlay| overlay.on_reply(query_id, &reply, world)));
            requests
        }
        Message::Operation { id, progress } => note_progress(app, id, &progress),
        Message::ActionEnded(record) => {
            app.world.timeline.record_action(&record);
            Vec::new()
        }
        Message::Notice(text) => vec![Request::ShowMessage(text)],
        Message::ExternalExited { program, succeeded } => {
            if succeeded && commands::backup::program(&app.world) == Ok(program) {
                app.world.note_backup(Ok(Some(app.world.now)));
            }
            vec![Request::Press(Action::Refresh)]
        }
        Message::OpenFile(path) => ProgressDialog::open_file(path, None, &mut app.world),
        Message::Edited(Ok(draft)) => draft.plan_put(&mut app.world),
        Message::Edited(Err(reason)) => vec![Request::ShowMessage(reason)],
    };
    [process_requests(app, requests), prepare(app)].into_iter().flatten().collect()
}

fn on_snapshot(app: &mut App, cluster: Arc<ClusterSnapshot>) -> Vec<Request> {
    let world = &mut app.world;
    let mut requests = Vec::from_iter(world.note_cluster_change(&cluster));
    world.apply_snapshot(cluster);
    requests.extend(commands::compare::announce(world));
    requests.extend(app.stack.iter_mut().flat_map(|screen| screen.on_snapshot(world)));
    let front = app.stack.last_mut().into_iter();
    requests.extend(front.flat_map(|screen| screen.on_snapshot_in_front(world)));
    requests.extend(app.overlays.iter_mut().flat_map(|overlay| overlay.on_snapshot(world)));
    requests
}

fn prepare(app: &mut App) -> Vec<Effect> {
    let requests = app.stack.last_mut().map(|screen| screen.prepare(&mut app.world));
    process_requests(app, requests.unwrap_or_default())
}

/// Clicks switch tabs, and select and open rows. They are ignored while a dialog is open, so a click can never confirm
/// a plan.
fn click(app: &mut App, x: u16, y: u16) -> Vec<Request> {
    if !app.overlays.is_empty() {
        return Vec::new();
    }
    if let Some(action) = screens::tab_at(app, x, y) {
        return dispatch(app, action);
    }
    let Some(screen) = app.stack.last_mut() else { return Vec::new() };
    match screen.list().and_then(|list| list.click(x, y)) {
        Some(Clicked::Again) => dispatch(app, Action::Open),
        Some(Clicked::Selected) => screen.on_snapshot(&mut app.world),
        None => Vec::new(),
    }
}

/// Records an action's progress. Once the action has ended, shows its outcome and refreshes the data.
fn note_progress(app: &mut App, id: u64, progress: &Progress) -> Vec<Request> {
    let world = &mut app.world;
    let Some(job) = world.jobs.get_mut(id) else { return Vec::new() };
    job.apply_progress(world.now, progress);
    let outcome = match &job.ended {
        None => return Vec::new(),
        Some((_, JobOutcome::Done)) if job.rejoin.is_some() => "removed; :act shows the next step",
        Some((_, JobOutcome::Done)) => "done",
        Some((_, JobOutcome::Stopped { reason })) => reason.lines().next().unwrap_or_default(),
    };
    let text = format!("{}: {outcome}", job.title);
    if world.quit_after_action {
        return vec![Request::Do(Effect::Quit)];
    }
    let mut requests = vec![Request::ShowMessage(text), Request::Do(Effect::Refresh)];
    // The screen still shows data from before the action.
    if let Some(screen) = app.stack.last_mut() {
        requests.extend(screen.handle_action(Action::Refresh, &mut app.world));
    }
    requests
}

/// Starts an action. The dialog and the runner also check read-only mode, as defence in depth.
fn start_action(app: &mut App, intent: &Intent, plan: Box<Plan>) -> Vec<Request> {
    let world = &mut app.world;
    let is_allowed = world.mode == Mode::Write || !plan.changes_cluster();
    if !is_allowed || world.jobs.running().is_some() {
        let text = "not started: read-only mode, or another action is running";
        return vec![Request::ShowMessage(text.into())];
    }
    let job = world.jobs.add(&plan, intent.label(), world.now);
    let id = job.id;
    let mut requests = vec![Request::Do(match intent {
        Intent::Restore(restore) => Effect::Restore { id, plan, query_id: restore.query_id },
        Intent::Replace { rejoin, .. } => {
            job.rejoin = Some(rejoin.clone());
            Effect::Begin { id, plan }
        }
        Intent::Operation(operation) => {
            job.undo = Undo::of(operation, world.replaced.take());
            Effect::Begin { id, plan }
        }
    })];
    // The marked rows may be about to disappear, and the next action must not apply to them.
    if let Some(screen) = app.stack.last_mut()
        && matches!(screen.location(), Location::Keys(_))
        && let Some(list) = screen.list()
    {
        list.marks.clear();
    }
    // Any plan still open underneath was made for the cluster's previous state.
    requests.extend(close_overlays(app));
    requests.push(Request::open(Running::new(id)));
    requests
}

fn quit(app: &App) -> Vec<Request> {
    match app.world.jobs.running() {
        Some(_) => vec![Request::open(ConfirmQuit)],
        None => vec![Request::Do(Effect::Quit)],
    }
}

/// Routes a key press: Ctrl-C first, then the top overlay if there is one, and otherwise the key bindings.
fn press(app: &mut App, key: KeyEvent) -> Vec<Request> {
    app.world.last_key = app.world.now;
    app.notice = None;
    if key.modifiers.contains(KeyModifiers::CONTROL) && key.code == KeyCode::Char('c') {
        // A second Ctrl-C quits even if an action is running.
        let should_quit = app.world.jobs.running().is_none() || app.is_quit_pending;
        app.is_quit_pending = true;
        return if should_quit { vec![Request::Do(Effect::Quit)] } else { quit(app) };
    }
    app.is_quit_pending = false;
    let action = app.world.keymap.action(key);
    app.is_picker_pending &= action == Some(Action::Back);
    if screens::is_too_small(app.world.size)
        && !app.overlays.is_empty()
        && action != Some(Action::Back)
    {
        // A dialog that cannot be drawn must not be confirmed.
        return Vec::new();
    }
    if let Some(overlay) = app.overlays.last_mut() {
        return match (overlay.press(key, &mut app.world), action) {
            (Some(requests), _) => requests,
            (None, Some(Action::Back)) => vec![Request::Close],
            (None, Some(action @ (Action::Quit | Action::Suspend | Action::Refresh))) => {
                dispatch(app, action)
            }
            (None, _) => Vec::new(),
        };
    }
    action.map_or_else(Vec::new, |action| dispatch(app, action))
}

/// Performs a bound key's action. Global actions are handled here, and the current screen gets the others.
fn dispatch(app: &mut App, action: Action) -> Vec<Request> {
    if action == Action::Quit {
        return quit(app);
    }
    if let Some(requests) = replay_action(app, action).or_else(|| past_action(app, action)) {
        return requests;
    }
    let world = &mut app.world;
    let Some(screen) = app.stack.last_mut() else { return Vec::new() };
    let location = screen.location();
    let uses_marks =
        location.is_key_tree() || world.has_cluster() && location.origin() == Origin::Past;
    match action {
        Action::Suspend => vec![Request::Do(Effect::Suspend)],
        Action::Help => vec![Request::open(Help::new(screen.as_ref(), world))],
        Action::Palette => {
            vec![Request::open(Palette::new("").with_keys_of(screen.location().origin()))]
        }
        Action::NotChecked => vec![Request::open(NotCheckedDialog::default())],
        Action::Screen(digit) => Vec::from_iter(Location::of_digit(digit).map(Request::SwitchTab)),
        Action::Recover => vec![commands::recover::on_key(world)],
        Action::Back => back(app),
        Action::Filter => {
            Vec::from_iter(screen.begin_search().map(|text| Request::open(FilterField::new(&text))))
        }
        // Away from the members, `l` moves right, as in vi.
        Action::Log if !matches!(screen.location(), Location::Members | Location::Member(_)) => {
            screen.handle_action(Action::Right, world)
        }
        Action::Menu if !uses_marks && screen.list().is_some_and(|list| list.has_marks()) => {
            let text = "actions apply to one row, but several are marked. Esc clears the marks";
            vec![Request::ShowMessage(text.into())]
        }
        Action::Menu => match screen.menu(world) {
            Some(menu) => vec![Request::open(menu)],
            None => vec![Request::ShowMessage("no actions for this row".into())],
        },
        Action::Freeze => {
            world.toggle_pause();
            Vec::new()
        }
        Action::Refresh => {
            let mut requests = screen.handle_action(action, world);
            requests.extend([Request::Do(Effect::Refresh), Request::Do(Effect::Redraw)]);
            requests
        }
        Action::Slower => {
            set_interval(app, INTERVALS.iter().find(|step| **step > app.world.interval))
        }
        Action::Faster => {
            set_interval(app, INTERVALS.iter().rfind(|step| **step < app.world.interval))
        }
        Action::Mouse => toggle_mouse(world),
        Action::Copy | Action::CopyRow => {
            let mut requests = screen.handle_action(action, world);
            if requests.is_empty() {
                let listing = screen.listing(world);
                let list = screen.list().map(|list| &*list);
                requests = export::copy(&listing, list, action == Action::CopyRow);
            }
            requests
        }
        Action::Export => export::of_screen(screen.as_mut(), world),
        Action::Nothing => {
            vec![Request::ShowMessage("this key does nothing here; press a to list actions".into())]
        }
        action => screen.handle_action(action, world),
    }
}

fn toggle_mouse(world: &mut World) -> Vec<Request> {
    world.has_mouse = !world.has_mouse;
    let text = match world.has_mouse {
        true => "mouse on: click to select rows; m turns it off",
        false => "mouse off: the terminal selects text again",
    };
    vec![Request::Do(Effect::SetMouse(world.has_mouse)), Request::ShowMessage(text.into())]
}

/// Handles the keys for backups and for the earlier state (the backup or file that is open for browsing). Without a
/// cluster, rejects the keys that need one. Returns `None` for all other keys.
fn past_action(app: &App, action: Action) -> Option<Vec<Request>> {
    let (world, location) = (&app.world, app.screen().location());
    if !world.has_cluster() {
        return match action {
            // Screen 4 is the key browser, which here shows the file's keys.
            Action::Screen(4) => Some(vec![Request::Go(Location::PastKeys(Vec::new()))]),
            _ if action.needs_cluster() => {
                Some(vec![Request::ShowMessage(commands::NEEDS_CLUSTER.into())])
            }
            _ => None,
        };
    }
    Some(match (action, location) {
        (Action::Backups, _) => vec![Request::SwitchTab(Location::Backups)],
        (Action::OpenTime, _) => vec![
            Request::open(Palette::new("open ")),
            Request::ShowMessage(commands::TIME_EXAMPLES.into()),
        ],
        (Action::Compare, _) if world.past.is_none() => {
            vec![Request::ShowMessage(commands::nothing_open(world))]
        }
        (Action::Compare, Location::PastKey(key) | Location::Key(key)) => {
            vec![Request::Go(Location::ChangedKey(key))]
        }
        (Action::Compare, Location::PastKeys(prefix) | Location::Keys(prefix)) => {
            vec![Request::Go(Location::Changes(prefix))]
        }
        (Action::Compare, Location::Changes(_) | Location::ChangedKey(_)) => Vec::new(),
        (Action::Compare, _) => vec![Request::Go(Location::Changes(Vec::new()))],
        _ => return None,
    })
}

/// Handles the replay controls. On the screen that shows a key's history, the step controls move between revisions
/// instead of seeking in the replay.
fn replay_action(app: &mut App, action: Action) -> Option<Vec<Request>> {
    let now = app.world.now;
    let can_seek = !matches!(app.screen().location(), Location::Key(_) | Location::Version { .. });
    let playing = app.world.playing.as_mut()?;
    let step = jiff::SignedDuration::from_secs(playing.speed);
    let to = match action {
        Action::Freeze => {
            playing.is_running = !playing.is_running;
            return Some(Vec::new());
        }
        Action::Slower => {
            playing.speed = (playing.speed / 2).max(1);
            return Some(Vec::new());
        }
        Action::Faster => {
            playing.speed = (playing.speed * 2).min(SPEED_MAX);
            return Some(Vec::new());
        }
        Action::Refresh => return Some(vec![Request::Do(Effect::Redraw)]),
        Action::Earlier if can_seek => now.checked_sub(step).ok()?,
        Action::Later if can_seek => now.checked_add(step).ok()?,
        Action::NextPoint if can_seek => {
            app.world.timeline.markers().map(|(at, _)| at).filter(|at| *at > now).min()?
        }
        Action::PreviousPoint if can_seek => {
            app.world.timeline.markers().map(|(at, _)| at).filter(|at| *at < now).max()?
        }
        _ => return None,
    };
    Some(vec![Request::Do(Effect::Seek(to))])
}

/// Handles Esc: goes back within the screen if possible, otherwise closes it. The overview is never closed.
fn back(app: &mut App) -> Vec<Request> {
    let Some(screen) = app.stack.last_mut() else { return Vec::new() };
    if screen.go_back() || screen.list().is_some_and(|list| list.go_back()) {
        Vec::new()
    } else if app.stack.len() > 1 {
        vec![Request::Leave]
    } else if app.world.settings.has_profiles && app.world.jobs.running().is_none() {
        // Require a second Esc, because it is easy to press one too many.
        if std::mem::replace(&mut app.is_picker_pending, true) {
            return vec![Request::Do(Effect::PickProfile)];
        }
        let text = "press Esc again to leave this cluster; this discards the undo history";
        vec![Request::ShowMessage(text.into())]
    } else {
        Vec::new()
    }
}

fn set_interval(app: &mut App, interval: Option<&Duration>) -> Vec<Request> {
    let Some(interval) = interval else { return Vec::new() };
    app.world.interval = *interval;
    vec![Request::Do(Effect::SetInterval(*interval))]
}

/// Processes requests, including the further requests that they produce.
fn process_requests(app: &mut App, requests: Vec<Request>) -> Vec<Effect> {
    let mut waiting: std::collections::VecDeque<Request> = requests.into();
    let mut effects = Vec::new();
    while let Some(request) = waiting.pop_front() {
        let more = match request {
            Request::Go(location) => go(app, &location),
            Request::SwitchTab(location) => switch_tab(app, &location),
            Request::Leave => leave(app),
            Request::OpenOverlay(overlay) => {
                app.overlays.push(overlay);
                Vec::new()
            }
            Request::Close => {
                app.overlays.pop().map_or_else(Vec::new, |mut overlay| overlay.on_close())
            }
            Request::Filter(text) => match app.stack.last_mut() {
                Some(screen) => screen.search(&text, &mut app.world),
                None => Vec::new(),
            },
            Request::Run(line) => match app.stack.last() {
                Some(screen) => commands::run(&line, screen.as_ref(), &mut app.world),
                None => Vec::new(),
            },
            Request::Press(action) => dispatch(app, action),
            Request::Begin(intent, plan) => start_action(app, &intent, plan),
            Request::SetPast(past) => set_past(app, past.map(|past| *past)),
            Request::ShowMessage(text) => {
                app.notice = Some(text);
                Vec::new()
            }
            Request::Do(effect) => {
                effects.push(effect);
                Vec::new()
            }
        };
        for request in more.into_iter().rev() {
            waiting.push_front(request);
        }
    }
    effects
}
