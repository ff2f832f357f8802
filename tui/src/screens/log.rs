//! The log of a member on this host. It follows new lines, and holds still while the operator scrolls or searches.
//!
//! Only a unit's journal reaches back beyond the member's last start.

use std::path::PathBuf;
use std::sync::Arc;

use quorate_advice::Call;
use quorate_host::examination::{Level, LogEntry, MemberLog};
use quorate_observe::MemberId;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::{Line, Span};

use super::frame::screen_area;
use crate::app::{Hint, Location, Request, Screen, World, with_unlabelled};
use crate::keymap::Action;
use crate::query::{Query, Reply, Response};
use crate::style::{Area, clip, printable, several};
use crate::value::{Document, Token};
use crate::widgets::{Panel, TextView};

/// A longer message or field is cut, so that one request cannot fill the screen.
const PART_COLUMNS_MAX: usize = 2000;

#[derive(Debug, Default)]
pub struct LogScreen {
    name: String,
    data_dir: PathBuf,
    query_id: Option<u64>,
    shown: Option<Arc<MemberLog>>,
    /// A newer log than the one shown.
    pending: Option<Arc<MemberLog>>,
    error: Option<String>,
    is_paused: bool,
    /// The width that `text` is wrapped to.
    width: u16,
    text: TextView,
}

/// Opens the log of this member. Only this host's logs can be read, so for another host's member it opens that of this host's.
pub fn open_log(member: Option<MemberId>, world: &World) -> Vec<Request> {
    let Some(local) = world.local_members().min_by_key(|local| local.id != member) else {
        let text = match world.settings.place.workload() {
            _ if world.playing.is_some() => "a recording has no logs",
            Some(_) => "the members run in pods: use kubectl logs",
            None if world.newest().audit.host.is_none() => "still looking for this host's member",
            None => {
                let dashboard =
                    Call::new([""; 0]).as_root().elsewhere().line(&world.settings.place);
                &format!("no member was found on this host: run {dashboard} on a member's host")
            }
        };
        return vec![Request::ShowMessage(text.into())];
    };
    let (name, data_dir) =
        (printable(local.examined.name.as_bytes()), local.examined.data_dir.clone());
    let notice = member.filter(|_| local.id != member).map(|other| {
        let other = world.cluster.label_of(other);
        Request::ShowMessage(format!(
            "{other} was not found on this host, so this is the log of {name}"
        ))
    });
    [Request::Go(Location::Log { name, data_dir })].into_iter().chain(notice).collect()
}

/// Writes an entry as `TIME LEVEL message name=value`.
fn push_entry(entry: &LogEntry, width: u16, world: &World, document: &mut Document) {
    let (symbols, mut line, mut runs) = (&world.look.symbols, String::new(), Vec::new());
    let mut push = |text: &str, token| {
        let text =
            clip(&printable(text.replace('\t', " ").as_bytes()), PART_COLUMNS_MAX, symbols.cut);
        line += &symbols.displayed(&text);
        runs.push((line.len(), token));
    };
    if let Some(at) = entry.at {
        let is_today = world.format_time(at, "%F") == world.format_time(world.now, "%F");
        push(&world.format_time(at, if is_today { "%T " } else { "%F %T " }), Token::Field);
    }
    let (label, token) = match entry.level {
        Level::Info => ("INFO ", Token::Plain),
        Level::Warning => ("WARN ", Token::Warning),
        Level::Error => ("ERROR ", Token::Error),
        Level::Fatal => ("FATAL ", Token::Error),
        Level::Supervisor | Level::Plain => ("", Token::Plain),
    };
    push(label, token);
    push(&entry.text, token);
    for (name, value) in &entry.fields {
        push(
            &format!("  {name}={value}"),
            if name == "error" { Token::Plain } else { Token::Quiet },
        );
    }
    document.push("", &line, &runs, width.into());
}

impl Screen for LogScreen {
    fn location(&self) -> Location {
        Location::Log { name: self.name.clone(), data_dir: self.data_dir.clone() }
    }

    fn hints(&self, _world: &World) -> Vec<Hint> {
        let movement =
            if self.is_paused { (Action::Last, "follow") } else { (Action::PageUp, "earlier") };
        let hints = vec![(Action::Filter, "search"), movement, (Action::Back, "back")];
        with_unlabelled(hints, &[Action::First, Action::NextPoint, Action::PreviousPoint])
    }

    fn open(&mut self, location: &Location, world: &mut World) -> Vec<Request> {
        let mut requests = self.leave();
        if let Location::Log { name, data_dir } = location.clone() {
            let (query_id, request) = world.ask(Query::Log { data_dir: data_dir.clone() });
            (self.name, self.data_dir, self.query_id) = (name, data_dir, Some(query_id));
            requests.push(request);
        }
        requests
    }

    fn handle_action(&mut self, action: Action, _world: &mut World) -> Vec<Request> {
        self.text.handle_action(action);
        self.is_paused =
            matches!(action, Action::NextPoint | Action::PreviousPoint) || !self.text.is_at_end();
        Vec::new()
    }

    fn on_reply(&mut self, query_id: u64, reply: &Response, _world: &mut World) -> Vec<Request> {
        match reply {
            _ if self.query_id != Some(query_id) => {}
            Ok(Reply::Log(log)) => (self.pending, self.error) = (Some(Arc::clone(log)), None),
            Ok(_) => {}
            Err(error) => self.error = Some(printable(error.as_bytes())),
        }
        Vec::new()
    }

    fn prepare(&mut self, world: &mut World) -> Vec<Request> {
        let width = Panel::inner(screen_area(world)).width;
        let follows = self.shown.is_none() || (!self.is_paused && world.frozen.is_none());
        let resized = self.shown.clone().filter(|_| width != self.width);
        if let Some(log) = self.pending.take_if(|_| follows).or(resized) {
            let mut document = Document::default();
            log.entries.iter().for_each(|entry| push_entry(entry, width, world, &mut document));
            self.text.show(Arc::new(document));
            (self.shown, self.width) = (Some(log), width);
        }
        if follows {
            self.text.scroll.at = usize::MAX;
        }
        Vec::new()
    }

    fn begin_search(&mut self) -> Option<String> {
        self.is_paused = true;
        self.text.begin_search()
    }

    fn text(&mut self) -> Option<&mut TextView> {
        Some(&mut self.text)
    }

    fn leave(&mut self) -> Vec<Request> {
        Request::forget(std::mem::take(self).query_id)
    }

    fn draw(&self, world: &World, buffer: &mut Buffer, rect: Rect) {
        let (look, theme) = (&world.look, &world.look.theme);
        let mut panel = Panel::new(format!("LOG of {}", self.name), look);
        if let Some(log) = &self.shown {
            panel.note = match self.is_paused || world.frozen.is_some() {
                true => Span::styled("paused", theme.warning).into(),
                false => Span::styled("following", theme.quiet).into(),
            };
            panel.footer = Span::styled(
                format!(
                    "the last {} of {}",
                    several(log.entries.len() as u64, "line"),
                    printable(log.source.as_bytes())
                ),
                theme.quiet,
            )
            .into();
        }
        panel.draw(look, buffer, rect);
        let mut area = Area::new(buffer, Panel::inner(rect), &look.symbols);
        match (&self.error, &self.shown) {
            (Some(error), _) => area.message(0, &Line::styled(error.clone(), theme.warning)),
            (None, None) => area.line(&Line::styled("loading", theme.quiet)),
            (None, Some(log)) if log.entries.is_empty() => {
                area.line(&Line::raw("the log is empty"))
            }
            (None, Some(_)) => {}
        }
        self.text.draw(world, &mut area);
    }
}
