//! The command palette, with Tab completion. Enter runs the typed text or the completion selected with the arrow keys,
//! and never guesses.

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::Line;
use ratatui::widgets::{Clear, Widget};

use super::frame::CONFIRMATION_HEADING;
use crate::app::{Overlay, Request, World};
use crate::commands::{self, Completion, PartialKey};
use crate::past::Origin;
use crate::query::{Reply, Response};
use crate::style::{Align, Area};
use crate::widgets::Input;

/// The maximum number of visible completions.
const SHOWN_MAX: usize = 10;

#[derive(Debug, Default)]
pub struct Palette {
    input: Input,
    /// The completion that Tab accepts.
    selected: usize,
    /// Enter accepts that completion too, but only if the arrow keys selected it.
    has_used_arrows: bool,
    /// The position in the history, counted from the end.
    history_depth: usize,
    /// Where keys are completed from.
    origin: Origin,
    /// The query for the key that Tab is completing. After an edit, its reply is ignored.
    key_query: Option<(u64, PartialKey)>,
    key_choices: Vec<Completion>,
}

impl Palette {
    pub fn new(text: &str) -> Self {
        Self { input: Input::new(text), ..Self::default() }
    }

    pub fn with_keys_of(self, origin: Origin) -> Self {
        Self { origin, ..self }
    }

    fn completions(&self, world: &World) -> Vec<Completion> {
        [commands::complete(self.input.text(), world), self.key_choices.clone()].concat()
    }

    fn accept(&mut self, line: &str) {
        self.input.set(line);
        self.on_edit();
    }

    fn on_edit(&mut self) {
        (self.selected, self.has_used_arrows, self.history_depth) = (0, false, 0);
        (self.key_query, self.key_choices) = (None, Vec::new());
    }

    fn on_tab(&mut self, world: &mut World) -> Option<Request> {
        if let Some(completion) = self.completions(world).get(self.selected) {
            self.accept(&completion.line);
            return None;
        }
        let partial = PartialKey::at_end_of(self.input.text(), self.origin)
            .filter(|_| self.key_query.is_none())?;
        let (query_id, request) = world.read(partial.origin, partial.query());
        self.key_query = Some((query_id, partial));
        Some(request)
    }

    fn move_selection(&mut self, world: &World, is_up: bool) {
        let history = &world.command_history;
        // On an empty line, or one recalled from the history, the arrow keys browse the history.
        if self.input.text().is_empty() || self.history_depth > 0 {
            self.history_depth = if is_up {
                (self.history_depth + 1).min(history.len())
            } else {
                self.history_depth.saturating_sub(1)
            };
            let line = history.len().checked_sub(self.history_depth).and_then(|at| history.get(at));
            self.input.set(line.cloned().unwrap_or_default());
            self.key_query = None;
            return;
        }
        let last = self.completions(world).len().saturating_sub(1);
        self.selected =
            if is_up { self.selected.saturating_sub(1) } else { (self.selected + 1).min(last) };
        self.has_used_arrows = true;
    }
}

impl Overlay for Palette {
    fn press(&mut self, key: KeyEvent, world: &mut World) -> Option<Vec<Request>> {
        match key.code {
            KeyCode::Enter => {
                let chosen = self.completions(world).into_iter().nth(self.selected);
                if let Some(chosen) = chosen.filter(|_| self.has_used_arrows) {
                    self.accept(&chosen.line);
                    // The command takes arguments, so let the operator add them.
                    if chosen.line.ends_with(' ') {
                        return Some(Vec::new());
                    }
                }
                let line = self.input.text().trim().to_owned();
                if line.is_empty() {
                    return Some(vec![Request::Close]);
                }
                world.add_to_history(&line);
                return Some(vec![Request::Close, Request::Run(line)]);
            }
            KeyCode::Esc => return Some(vec![Request::Close]),
            KeyCode::Up => self.move_selection(world, true),
            KeyCode::Down => self.move_selection(world, false),
            KeyCode::Tab => return Some(Vec::from_iter(self.on_tab(world))),
            _ => {
                if self.input.press(key) {
                    self.on_edit();
                }
            }
        }
        Some(Vec::new())
    }

    fn paste(&mut self, text: &str, _world: &mut World) -> Vec<Request> {
        self.on_edit();
        let before = self.input.text().len();
        self.input.paste_whole(text);
        match self.input.text().len() == before && !text.trim().is_empty() {
            true => vec![Request::ShowMessage(
                "too long to paste: save it to a file and run etcdctl put KEY <FILE".into(),
            )],
            false => Vec::new(),
        }
    }

    fn on_reply(&mut self, query_id: u64, reply: &Response, _world: &mut World) -> Vec<Request> {
        let Some((_, partial)) = self.key_query.take_if(|(own, _)| *own == query_id) else {
            return Vec::new();
        };
        match reply {
            Ok(Reply::Folder(entries)) if !entries.is_empty() => {
                let (line, choices) = partial.complete(entries);
                self.accept(&line);
                if choices.len() > 1 {
                    self.key_choices = choices;
                }
                Vec::new()
            }
            Ok(_) => vec![Request::ShowMessage("no key starts with that".into())],
            Err(error) => vec![Request::ShowMessage(format!("cannot list the keys: {error}"))],
        }
    }

    fn hints(&self, world: &World) -> Vec<(String, &'static str)> {
        let arrows = world.look.symbols.arrows.to_owned();
        vec![
            ("Tab".into(), "complete"),
            ("Enter".into(), "run"),
            (arrows, "select, history"),
            ("Esc".into(), "cancel"),
        ]
    }

    fn draw(&self, world: &World, buffer: &mut Buffer) {
        let (symbols, theme, whole) = (&world.look.symbols, &world.look.theme, buffer.area);
        let completions = self.completions(world);
        let n_shown = completions.len().min(SHOWN_MAX).min(usize::from(whole.height) / 2);
        let first = (self.selected + 1).saturating_sub(n_shown.max(1));
        let height = n_shown as u16 + 2;
        let y = whole.bottom().saturating_sub(height + 1);
        buffer.set_style(Rect { height: y, ..whole }, theme.behind);
        let rect = Rect { y, height, ..whole };
        Clear.render(rect, buffer);
        let mut area = Area::new(buffer, rect, symbols);
        area.spans(0, &Line::styled(symbols.rule.repeat(area.width()), theme.quiet));
        if completions.iter().skip(first).take(n_shown).any(|it| !it.confirmation.is_empty()) {
            area.cell(0, area.width(), Align::Right, CONFIRMATION_HEADING, theme.quiet);
        }
        area.skip();
        for (at, completion) in completions.iter().enumerate().skip(first).take(n_shown) {
            let is_current = at == self.selected && self.history_depth == 0;
            if is_current {
                area.cell(1, 1, Align::Left, symbols.selected, theme.title);
            }
            draw_row(completion, is_current, world, &mut area);
        }
        self.input.draw(" :", world, &mut area);
    }
}

fn draw_row(completion: &Completion, is_current: bool, world: &World, area: &mut Area<'_>) {
    let theme = &world.look.theme;
    let width = area.width();
    let (name_width, synopsis_width) = (18, if width >= 100 { 26 } else { 18 });
    let confirmation_width = 7;
    // A key's name also takes the columns that it has no other use for.
    let room = match (&*completion.synopsis, &*completion.help) {
        ("", "") => width.saturating_sub(4),
        ("", _) => name_width + 1 + synopsis_width,
        _ => name_width,
    };
    area.cell(3, room, Align::Left, &completion.shown, theme.text);
    area.cell(3 + name_width + 1, synopsis_width, Align::Left, &completion.synopsis, theme.quiet);
    let x = 3 + name_width + 1 + synopsis_width + 1;
    area.cell(
        x,
        width.saturating_sub(x + confirmation_width + 2),
        Align::Left,
        &completion.help,
        theme.quiet,
    );
    let x = width.saturating_sub(confirmation_width + 1);
    area.cell(x, confirmation_width, Align::Right, completion.confirmation, theme.quiet);
    if is_current {
        area.highlight(theme);
    }
    area.skip();
}
