//! The dialog shown while an earlier state is opened, a restore is planned or keys are exported. Closing it cancels the work.
//!
//! The "earlier state", or "past", is the backup, point in time or snapshot file that is open for browsing.

use std::path::PathBuf;

use crossterm::event::{KeyCode, KeyEvent};
use jiff::Timestamp;
use quorate_keyspace::restore::Safeguards;
use ratatui::buffer::Buffer;
use ratatui::text::{Line, Span};

use super::frame::{Dialog, paragraph, text_width};
use super::{Palette, PlanDialog};
use crate::actions::Intent;
use crate::app::{Overlay, Request, World};
use crate::keymap::Action;
use crate::past::{Activity, Export, PastQuery, PastReply, PreparedRestore, Restore};
use crate::query::{Reply, Response};
use crate::style::{printable_path, progress_bar};
use crate::widgets::Scroll;

const WIDTH: u16 = 76;
const BAR_CELLS: usize = 16;

#[derive(Debug)]
pub struct ProgressDialog {
    title: String,
    /// `None` once the result has been handed on.
    query_id: Option<u64>,
    /// The restore that is being planned.
    restore: Option<Restore>,
    /// The command to run once the state is open.
    next_command: Option<String>,
    began: Timestamp,
    /// The current activity, or the error that ended the work.
    state: Result<Activity, String>,
    scroll: Scroll,
}

impl ProgressDialog {
    /// `name` is the time, revision or backup that `query` opens.
    pub fn open(name: &str, query: PastQuery, world: &mut World) -> Vec<Request> {
        Self::start(format!("Open {name}"), query, None, world)
    }

    /// `then` is the command to run once the file is open.
    pub fn open_file(path: PathBuf, then: Option<String>, world: &mut World) -> Vec<Request> {
        let title = format!("Open {}", printable_path(&path));
        Self::start(title, PastQuery::OpenFile(path), then, world)
    }

    pub fn export(export: Export, world: &mut World) -> Vec<Request> {
        let title = format!("Export {}", export.selection.describe());
        Self::start(title, PastQuery::Export(Box::new(export)), None, world)
    }

    /// Starts planning a restore. By default, the undo file is in the working directory, and has the name that the
    /// backup agent would give it.
    pub fn plan(
        restore: Restore,
        undo_file: Option<PathBuf>,
        safeguards: Safeguards,
        world: &mut World,
    ) -> Vec<Request> {
        let name = || world.now.strftime("restore-keys-%Y%m%dT%H%M%S%.3fZ.undo").to_string();
        let undo_file = undo_file.unwrap_or_else(|| name().into());
        let safeguards = Safeguards { encryption: world.settings.encryption.clone(), ..safeguards };
        let query = PastQuery::Plan { restore: Box::new(restore), undo_file, safeguards };
        Self::start("Preparing plan".into(), query, None, world)
    }

    fn start(
        title: String,
        query: PastQuery,
        next_command: Option<String>,
        world: &mut World,
    ) -> Vec<Request> {
        let restore = match &query {
            PastQuery::Plan { restore, .. } => Some(Restore::clone(restore)),
            _ => None,
        };
        let (query_id, request) = world.ask_past(query);
        let dialog = Self {
            title,
            query_id: Some(query_id),
            restore,
            next_command,
            began: world.now,
            state: Ok(Activity::new("starting")),
            scroll: Scroll::default(),
        };
        vec![Request::open(dialog), request]
    }
}

/// A progress bar if the total is known, the activity, and the time since `began`.
pub fn activity_line(activity: &Activity, began: Timestamp, world: &World) -> Line<'static> {
    let (symbols, theme) = (&world.look.symbols, &world.look.theme);
    let bar = activity.part.map(|part| progress_bar(part, BAR_CELLS, symbols) + " ");
    let elapsed = format!(" {} {}", symbols.cut, world.short_age(began));
    Line::from(vec![
        Span::styled(bar.unwrap_or_default(), theme.info),
        Span::styled(activity.text.clone(), theme.text),
        Span::styled(elapsed, theme.quiet),
    ])
}

impl Overlay for ProgressDialog {
    fn press(&mut self, key: KeyEvent, world: &mut World) -> Option<Vec<Request>> {
        if key.code == KeyCode::Enter && self.state.is_err() {
            return Some(vec![Request::Close]);
        }
        match world.keymap.action(key)? {
            // Cancel the work. Otherwise the resulting screen or dialog could open while the operator types a command,
            // and would receive the keystrokes.
            Action::Palette if world.has_cluster() => {
                let cancelled =
                    self.state.is_ok().then(|| Request::ShowMessage("cancelled".into()));
                let palette = Request::open(Palette::new(""));
                Some([Request::Close, palette].into_iter().chain(cancelled).collect())
            }
            Action::Backups | Action::OpenTime if self.state.is_err() => {
                Some(vec![Request::Close, Request::Press(world.keymap.action(key)?)])
            }
            action => self.scroll.scroll_drawn_text(action).then(Vec::new),
        }
    }

    fn on_reply(&mut self, query_id: u64, reply: &Response, world: &mut World) -> Vec<Request> {
        if self.query_id != Some(query_id) {
            return Vec::new();
        }
        match (reply, &self.restore) {
            (Ok(Reply::Past(PastReply::Busy(activity))), _) => self.state = Ok(activity.clone()),
            (Ok(Reply::Past(PastReply::Opened(past))), _) => {
                self.query_id = None;
                let mut requests = vec![Request::Close, Request::SetPast(Some(past.clone()))];
                requests.extend(self.next_command.take().map(Request::Run));
                return requests;
            }
            (Ok(Reply::Past(PastReply::Exported(message))), _) => {
                return vec![Request::Close, Request::ShowMessage(message.clone())];
            }
            (Ok(Reply::Past(PastReply::Planned(impact))), Some(restore)) => {
                let (restore, impact) = (restore.clone(), *impact.clone());
                let intent =
                    Intent::Restore(Box::new(PreparedRestore { query_id, restore, impact }));
                self.query_id = None;
                let plan = Request::open(PlanDialog::of(intent, world));
                return vec![Request::Close, plan];
            }
            (Ok(Reply::Past(PastReply::NoStore(reason))), _) => {
                let key = world.keymap.label(Action::Backups);
                self.state = Err(format!("{reason}. Press {key} to see what to do."));
            }
            (Ok(_), _) => {}
            (Err(error), _) => self.state = Err(error.clone()),
        }
        Vec::new()
    }

    fn on_close(&mut self) -> Vec<Request> {
        Request::forget(self.query_id.take())
    }

    fn hints(&self, _world: &World) -> Vec<(String, &'static str)> {
        vec![("Esc".into(), if self.state.is_ok() { "cancel" } else { "close" })]
    }

    fn draw(&self, world: &World, buffer: &mut Buffer) {
        let (look, width) = (&world.look, text_width(buffer.area, WIDTH));
        let lines = match &self.state {
            Ok(activity) => vec![activity_line(activity, self.began, world)],
            Err(error) => paragraph(error, width, look.theme.warning, &look.symbols),
        };
        Dialog::new(&self.title, &lines, WIDTH).scrolled(&self.scroll).draw(&world.look, buffer);
    }
}
