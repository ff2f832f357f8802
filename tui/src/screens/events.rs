//! The events screen, newest first. Enter opens the screen that an event links to.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::Line;

use quorate_cluster::timeline::{EVENTS_MAX, Event, Source};

use crate::app::{Hint, Location, Request, Screen, World, with_unlabelled};
use crate::keymap::Action;
use crate::style::{Align, wrap_line};
use crate::widgets::{Cell, Column, List, Listing, Panel, Row, draw_table, place_columns};

const COLUMNS: [Column; 3] =
    [Column::text("TIME", 9, 0), Column::text("SOURCE", 8, 1), Column::growing("EVENT", 30)];

#[derive(Debug, Default)]
pub struct Events {
    list: List,
}

/// The event's time of day. An event derived from metrics shows its age instead, because only the order of such events
/// is reliable.
pub(super) fn time(event: &Event, world: &World) -> String {
    match event.source {
        Source::Metrics => format!("{} ago", world.short_age(event.at)),
        Source::Seen | Source::Here => world.clock(event.at),
    }
}

fn source_cell(source: Source, style: Style) -> Cell {
    match source {
        Source::Seen => Cell::text("observed", style),
        Source::Metrics => Cell::text("metrics", style),
        Source::Here => Cell::text("action", style),
    }
}

fn rows(world: &World) -> Vec<Row> {
    let (look, theme) = (&world.look, &world.look.theme);
    let row = |event: &Event| {
        let (weight, text) = event.line();
        let cells = vec![
            Cell::text(time(event, world), theme.quiet),
            source_cell(event.source, theme.quiet),
            Cell::text(text.into_owned(), theme.text),
        ];
        let id = format!("{} {}", event.at, event.text);
        Row { id, sign: Some(look.event_sign(weight)), cells }
    };
    world.timeline.events().rev().map(row).collect()
}

impl Screen for Events {
    fn location(&self) -> Location {
        Location::Events
    }

    fn hints(&self, _world: &World) -> Vec<Hint> {
        let hints = vec![
            (Action::Open, "open"),
            (Action::Filter, "filter"),
            (Action::CopyRow, "copy"),
            (Action::Back, "back"),
        ];
        with_unlabelled(hints, &[Action::First, Action::Last])
    }

    fn handle_action(&mut self, action: Action, world: &mut World) -> Vec<Request> {
        let rows = rows(world);
        if action == Action::Open {
            let event =
                self.list.position(&rows).and_then(|at| world.timeline.events().rev().nth(at));
            let location = event.and_then(|event| event.places.first());
            return location.map(|location| Request::Go(location.into())).into_iter().collect();
        }
        // At the top of the list, follow new events.
        if self.list.handle_action(action, &rows) && self.list.scroll.at == 0 {
            self.list.selected = None;
        }
        Vec::new()
    }

    fn list(&mut self) -> Option<&mut List> {
        Some(&mut self.list)
    }

    fn why_partial(&self, world: &World) -> Option<String> {
        (world.timeline.events().len() >= EVENTS_MAX).then(|| "only the newest".into())
    }

    fn listing(&self, world: &World) -> Listing {
        Listing::of("events", &COLUMNS, &rows(world), &self.list)
    }

    fn draw(&self, world: &World, buffer: &mut Buffer, rect: Rect) {
        let (look, theme) = (&world.look, &world.look.theme);
        let mut area = Panel::new("EVENTS", look).around(look, buffer, rect);
        let rows = rows(world);
        if rows.is_empty() {
            area.skip();
            let text = "no events since the dashboard started";
            area.cell(5, area.width().saturating_sub(6), Align::Left, text, theme.text);
            return;
        }
        // The selected event is repeated below the table if its row cannot hold it.
        let column_width =
            place_columns(&COLUMNS, area.width()).last().map_or(0, |&(_, _, width)| width);
        let selected = self.list.row(&rows).and_then(|row| row.cells.last());
        let text = selected.map(|cell| Line::styled(&*cell.text, theme.text));
        let text = text.filter(|text| text.width() > column_width);
        let height = |text| 1 + wrap_line(text, area.width() - 2, &look.symbols).len();
        let reserved_lines = text.as_ref().map_or(0, height);
        draw_table(&COLUMNS, &rows, &self.list, true, look, &mut area, reserved_lines);
        if let Some(text) = text {
            area.skip();
            area.message(1, &text);
        }
    }
}
