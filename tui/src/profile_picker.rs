//! The profile picker, shown before connecting to a cluster.

use std::collections::BTreeMap;
use std::io;

use crossterm::event::{Event, KeyCode, KeyEventKind, KeyModifiers};
use futures::StreamExt;
use ratatui::buffer::Buffer;
use ratatui::text::{Line, Span};

use crate::keymap::{Action, Keymap};
use crate::style::{Align, Appearance, Area};
use crate::terminal::Screen;
use crate::widgets::{Cell, Column, List, Row, draw_table};
use quorate_context::connection::Profile;

const COLUMNS: [Column; 3] =
    [Column::text("CLUSTER", 24, 0), Column::growing("ENDPOINTS", 24), Column::text("", 10, 1)];

/// Lets the operator pick a profile, or returns `None` to quit. `status_message` is the error from the previous choice.
pub async fn choose(
    screen: &mut Screen,
    profiles: &BTreeMap<String, Profile>,
    keymap: &Keymap,
    mut look: Appearance,
    status_message: Option<&str>,
) -> io::Result<Option<String>> {
    let rows = rows(profiles, &look);
    let mut list = List::default();
    let (mut status_message, mut is_discarding_command) = (status_message, false);
    loop {
        screen.match_background(&mut look)?;
        screen.draw(|buffer| {
            draw(profiles, &list, &look, status_message, buffer);
            None
        })?;
        let Some(event) = screen.input().next().await else { return Ok(None) };
        let Event::Key(key) = event? else { continue };
        let is_interrupt =
            key.modifiers.contains(KeyModifiers::CONTROL) && key.code == KeyCode::Char('c');
        if key.kind == KeyEventKind::Release {
            continue;
        }
        match keymap.action(key) {
            _ if is_interrupt => return Ok(None),
            Some(Action::Back | Action::Open) if is_discarding_command => {
                (status_message, is_discarding_command) = (None, false)
            }
            // The operator pressed `:` out of habit. The letters that follow must not act as key bindings.
            _ if is_discarding_command => {}
            Some(Action::Palette) => {
                status_message =
                    Some("no cluster is open: press Esc and choose one before typing a command");
                is_discarding_command = true;
            }
            Some(Action::Quit) => return Ok(None),
            Some(Action::Open) => {
                if let Some(row) = list.row(&rows) {
                    return Ok(Some(row.id.clone()));
                }
            }
            Some(action) => {
                list.handle_action(action, &rows);
            }
            None => {}
        }
    }
}

fn rows(profiles: &BTreeMap<String, Profile>, look: &Appearance) -> Vec<Row> {
    let row = |(name, profile): (&String, &Profile)| Row {
        id: name.clone(),
        sign: None,
        cells: vec![
            Cell::text(name.clone(), look.theme.strong),
            Cell::text(profile.endpoints.join(", "), look.theme.quiet),
            Cell::text(if profile.protected { "protected" } else { "" }, look.theme.quiet),
        ],
    };
    profiles.iter().map(row).collect()
}

pub fn draw(
    profiles: &BTreeMap<String, Profile>,
    list: &List,
    look: &Appearance,
    status_message: Option<&str>,
    buffer: &mut Buffer,
) {
    let rows = rows(profiles, look);
    let whole = buffer.area;
    let (symbols, theme) = (&look.symbols, &look.theme);
    let mut area = Area::new(buffer, whole, symbols);
    area.line(&Line::styled(" clusters", theme.title));
    area.line(&Line::styled(symbols.rule.repeat(area.width()), theme.quiet));
    if let Some(status_message) = status_message {
        area.cell(1, 1, Align::Left, symbols.critical, theme.critical);
        area.message(3, &Line::styled(status_message, theme.text));
        area.skip();
    }
    draw_table(&COLUMNS, &rows, list, true, look, &mut area, 2);
    let last = ratatui::layout::Rect { y: whole.bottom().saturating_sub(1), height: 1, ..whole };
    Area::new(buffer, last, symbols).line(&Line::from(vec![
        Span::styled(" Enter", theme.key),
        Span::styled(" open   ", theme.quiet),
        Span::styled("q", theme.key),
        Span::styled(" quit", theme.quiet),
    ]));
}
