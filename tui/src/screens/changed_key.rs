//! The diff of one key's value between an earlier state (an opened backup, point in time or file) and the live cluster.

use std::sync::Arc;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::{Line, Span};

use super::frame::screen_area;
use super::value_pane::{Content, ValuePane};
use crate::app::{Effect, Hint, Location, Request, Screen, World, with_unlabelled};
use crate::commands::restore_entries;
use crate::keymap::Action;
use crate::overlays::Menu;
use crate::past::{KeySelection, Origin};
use crate::query::{Found, KeyValue, Query, Reply, Response};
use crate::style::{Area, bytes, clip, count, printable};
use crate::widgets::{Panel, TextView};

#[derive(Debug, Default)]
pub struct ChangedKey {
    key: Vec<u8>,
    /// The key in the earlier state, and in the live cluster.
    sides: [Side; 2],
    pane: ValuePane,
}

#[derive(Debug, Default)]
enum Side {
    #[default]
    NotRequested,
    /// Waiting for the reply to the query with this ID.
    Reading(u64),
    Failed(String),
    /// `None` if the key does not exist.
    Read(Option<Arc<KeyValue>>),
}

impl ChangedKey {
    fn cancel_reads(&mut self) -> Vec<Request> {
        let cancel = |side| match side {
            Side::Reading(query_id) => Some(Request::Do(Effect::Forget(query_id))),
            _ => None,
        };
        std::mem::take(&mut self.sides).into_iter().filter_map(cancel).collect()
    }

    fn reload(&mut self, world: &mut World) -> Vec<Request> {
        let mut requests = self.cancel_reads();
        for (side, origin) in self.sides.iter_mut().zip([Origin::Past, Origin::Live]) {
            let (query_id, request) =
                world.read(origin, Query::Value { key: self.key.clone(), revision: 0 });
            *side = Side::Reading(query_id);
            requests.push(request);
        }
        requests
    }
}

fn describe(side: &Side, world: &World) -> Span<'static> {
    let (dot, theme) = (world.look.symbols.dot, &world.look.theme);
    match side {
        Side::NotRequested | Side::Reading(_) => Span::styled("loading", theme.quiet),
        Side::Failed(error) => Span::styled(format!("read failed: {error}"), theme.warning),
        Side::Read(None) => Span::styled("the key does not exist", theme.text),
        Side::Read(Some(value)) => {
            let (size, revision) = (bytes(value.size), count(value.mod_revision.unsigned_abs()));
            let stale = if value.is_local { ", local read, may be stale" } else { "" };
            let text =
                format!("{size} {dot} written at {revision} {dot} {}{stale}", value.lease_text());
            Span::styled(text, theme.text)
        }
    }
}

impl Screen for ChangedKey {
    fn location(&self) -> Location {
        Location::ChangedKey(self.key.clone())
    }

    fn hints(&self, _world: &World) -> Vec<Hint> {
        let hints = vec![
            (Action::Menu, "restore"),
            (Action::Filter, "search"),
            (Action::View, "view"),
            (Action::Refresh, "refresh"),
            (Action::Back, "back"),
        ];
        with_unlabelled(hints, &[Action::Reveal, Action::Copy])
    }

    fn open(&mut self, location: &Location, world: &mut World) -> Vec<Request> {
        if let Location::ChangedKey(key) = location {
            (self.key, self.pane) = (key.clone(), ValuePane::default());
        }
        self.reload(world)
    }

    fn handle_action(&mut self, action: Action, world: &mut World) -> Vec<Request> {
        match action {
            Action::Refresh => return self.reload(world),
            Action::Copy => return crate::export::copy_key(&self.key),
            action => self.pane.handle_action(action),
        }
        Vec::new()
    }

    fn on_reply(&mut self, query_id: u64, reply: &Response, _world: &mut World) -> Vec<Request> {
        self.pane.on_reply(query_id, reply);
        for side in &mut self.sides {
            match reply {
                _ if !matches!(side, Side::Reading(id) if *id == query_id) => {}
                Ok(Reply::Value(Found::Value(value))) => {
                    *side = Side::Read(Some(Arc::new(value.clone())))
                }
                Ok(Reply::Value(Found::Nothing)) => *side = Side::Read(None),
                Ok(_) => {}
                Err(error) => *side = Side::Failed(error.clone()),
            }
        }
        Vec::new()
    }

    fn prepare(&mut self, world: &mut World) -> Vec<Request> {
        let content = match &self.sides {
            [Side::Read(old), Side::Read(new)] => {
                Some(Content::Diff { old: old.as_ref(), new: new.as_ref() })
            }
            _ => None,
        };
        self.pane.show(content, Panel::inner(screen_area(world)).width, world)
    }

    /// Does not keep values in memory after the screen is closed.
    fn leave(&mut self) -> Vec<Request> {
        self.pane = ValuePane::default();
        self.cancel_reads()
    }

    fn text(&mut self) -> Option<&mut TextView> {
        Some(&mut self.pane.text)
    }

    fn chosen_keys(&self, _world: &World) -> Result<KeySelection, String> {
        Ok(KeySelection::key(self.key.clone()))
    }

    fn menu(&self, world: &World) -> Option<Menu> {
        Some(Menu::new(printable(&self.key), restore_entries(&self.chosen_keys(world), None)))
    }

    fn draw(&self, world: &World, buffer: &mut Buffer, rect: Rect) {
        let (look, theme) = (&world.look, &world.look.theme);
        let mut area = Area::new(buffer, rect, &look.symbols);
        let key = clip(&printable(&self.key), 2 * area.width(), look.symbols.cut);
        area.message(1, &Line::styled(key, theme.strong));
        let labels = [("- past  ", theme.removed), ("+ live  ", theme.added)];
        for (side, (label, style)) in self.sides.iter().zip(labels) {
            area.message(1, &Line::from(vec![Span::styled(label, style), describe(side, world)]));
        }
        let rect = area.rest();
        let mut panel = Panel::new(format!("DIFF  past {} live", look.symbols.advice), look);
        if let Some(rendered) = self.pane.rendered() {
            panel.note = Span::styled(format!("view: {}", rendered.view), theme.quiet).into();
        }
        panel.draw(look, buffer, rect);
        self.pane.draw(world, &mut Area::new(buffer, Panel::inner(rect), &look.symbols));
    }
}
