//! Moves between screens, closes overlays, and replaces the earlier state that is open.
//!
//! The "earlier state", or "past", is the backup, point in time or snapshot file that is open for browsing.

use super::{App, Location, Request, Screen};
use crate::past::{Origin, PastState};
use crate::screens;

/// Opens the screen for `location`. A screen is on the stack at most once, so if it is already there, the screens above
/// it are closed.
pub fn go(app: &mut App, location: &Location) -> Vec<Request> {
    let mut requests = close_overlays(app);
    if location.origin() == Origin::Live {
        // Otherwise Esc on a live screen would return to a screen of the earlier state.
        requests.extend(leave_past(app));
    }
    let is_target = |screen: &dyn Screen| screen.location().is_same_screen(location);
    if let Some(at) = app.stack.iter().position(|screen| is_target(screen.as_ref())) {
        while app.stack.len() > at + 1 {
            requests.extend(leave(app));
        }
    } else {
        let screen = match app.parked.iter().position(|screen| is_target(screen.as_ref())) {
            Some(at) => app.parked.remove(at),
            None => screens::create(location),
        };
        app.stack.push(screen);
    }
    if let Some(screen) = app.stack.last_mut() {
        requests.extend(screen.open(location, &mut app.world));
    }
    requests
}

/// Closes the screens of the previous tab first, so that they do not pile up in the breadcrumb.
pub fn switch_tab(app: &mut App, location: &Location) -> Vec<Request> {
    let is_open = app.stack.get(1).is_some_and(|screen| screen.location().is_same_screen(location));
    let mut requests = Vec::new();
    while !is_open && app.stack.len() > 1 {
        requests.extend(leave(app));
    }
    requests.extend(go(app, location));
    requests
}

/// Closes the top screen, unless it is the only one. The screen is parked, so that it can reopen with its state.
pub fn leave(app: &mut App) -> Vec<Request> {
    if app.stack.len() < 2 {
        return Vec::new();
    }
    let Some(mut screen) = app.stack.pop() else { return Vec::new() };
    let requests = screen.leave();
    app.parked.retain(|other| !other.location().is_same_screen(&screen.location()));
    app.parked.push(screen);
    requests
}

/// Closes the screens of the earlier state, which are always at the top of the stack.
fn leave_past(app: &mut App) -> Vec<Request> {
    let mut requests = Vec::new();
    while app.stack.len() > 1 && app.screen().location().origin() == Origin::Past {
        requests.extend(leave(app));
    }
    requests
}

pub fn close_overlays(app: &mut App) -> Vec<Request> {
    app.overlays.drain(..).flat_map(|mut overlay| overlay.on_close()).collect()
}

/// Discards the screens of the previous state, so that none of its rows can appear under the new state's time.
pub fn set_past(app: &mut App, past: Option<PastState>) -> Vec<Request> {
    let mut requests = leave_past(app);
    app.parked.retain(|screen| screen.location().origin() == Origin::Live);
    let closed = std::mem::replace(&mut app.world.past, past);
    requests.extend(Request::forget(closed.map(|closed| closed.query_id)));
    if app.world.past.is_some() {
        requests.push(Request::Go(Location::PastKeys(Vec::new())));
    }
    requests
}
