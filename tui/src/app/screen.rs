//! The traits of screens and overlays. Each implementation owns its state, key handling and drawing.

use std::fmt::Debug;

use crossterm::event::KeyEvent;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use super::{Location, Request, World};
use crate::keymap::Action;
use crate::overlays::Menu;
use crate::past::KeySelection;
use crate::query::Response;
use crate::widgets::{Filter, List, Listing, TextView};

/// A key that works on a screen, with its footer label. With an empty label it only appears in the help.
pub type Hint = (Action, &'static str);

/// Adds the keys that only appear in the help: up, down and `others`.
pub fn with_unlabelled(mut hints: Vec<Hint>, others: &[Action]) -> Vec<Hint> {
    hints.extend([Action::Up, Action::Down].iter().chain(others).map(|action| (*action, "")));
    hints
}

/// A full-screen view. Drawing may only change the scroll position.
pub trait Screen: Debug + Send {
    fn location(&self) -> Location;

    /// The screen's segment of the breadcrumb in the header. By default, it is the name of its location.
    fn breadcrumb(&self, _world: &World) -> String {
        <&str>::from(self.location()).to_owned()
    }

    /// The keys that work here, the most useful first.
    fn hints(&self, world: &World) -> Vec<Hint>;

    /// Called when the screen is shown. The location says what to select.
    fn open(&mut self, _location: &Location, _world: &mut World) -> Vec<Request> {
        Vec::new()
    }

    /// Handles a bound key.
    fn handle_action(&mut self, action: Action, world: &mut World) -> Vec<Request>;

    /// Handles a query reply. Every open screen gets every reply, so it must check `query_id`.
    fn on_reply(&mut self, _query_id: u64, _reply: &Response, _world: &mut World) -> Vec<Request> {
        Vec::new()
    }

    /// Called for each new cluster snapshot.
    fn on_snapshot(&mut self, _world: &mut World) -> Vec<Request> {
        Vec::new()
    }

    /// Like [`Screen::on_snapshot`], but not while another screen covers this one.
    fn on_snapshot_in_front(&mut self, _world: &mut World) -> Vec<Request> {
        Vec::new()
    }

    /// Called on the front screen after every message, to prepare what is too slow to compute in [`Screen::draw`].
    fn prepare(&mut self, _world: &mut World) -> Vec<Request> {
        Vec::new()
    }

    /// Handles Esc within the screen, such as leaving full screen. Returns `false` if there is nothing to go back from.
    fn go_back(&mut self) -> bool {
        self.text().is_some_and(TextView::end_search)
    }

    /// Called when the screen is closed.
    fn leave(&mut self) -> Vec<Request> {
        Vec::new()
    }

    /// The list that the filter and marks apply to.
    fn list(&mut self) -> Option<&mut List> {
        None
    }

    /// The text that a search applies to, on a screen without a list.
    fn text(&mut self) -> Option<&mut TextView> {
        None
    }

    /// Called when the operator opens the search field. Returns its initial text, or `None` if there is nothing to search.
    fn begin_search(&mut self) -> Option<String> {
        match self.text() {
            Some(view) => view.begin_search(),
            None => self.list().map(|list| list.filter.text().to_owned()),
        }
    }

    /// Called for each edit of the search field. By default, it searches the text or filters the list.
    fn search(&mut self, text: &str, world: &mut World) -> Vec<Request> {
        if let Some(view) = self.text() {
            view.search(text, world);
        } else if let Some(list) = self.list() {
            list.filter = Filter::new(text);
        }
        Vec::new()
    }

    /// The actions for the selected row.
    fn menu(&self, _world: &World) -> Option<Menu> {
        None
    }

    /// The keys and prefixes that a restore applies to: the marked rows, or else the selected one.
    fn chosen_keys(&self, _world: &World) -> Result<KeySelection, String> {
        Err("name a prefix, or select one in the earlier state: restore-keys /app/".into())
    }

    /// The keys and prefixes that `:export` saves if it names none.
    fn exported_keys(&self, _world: &World) -> Result<KeySelection, String> {
        Err("name a prefix, or open the key tree: export /app/".into())
    }

    /// Why the listing lacks rows, apart from a filter.
    fn why_partial(&self, _world: &World) -> Option<String> {
        None
    }

    /// The displayed data as a table, for export and copy.
    fn listing(&self, _world: &World) -> Listing {
        Listing::default()
    }

    /// A custom export, for screens that do not export their listing.
    fn export(&self, _world: &World) -> Option<Vec<Request>> {
        None
    }

    fn draw(&self, world: &World, buffer: &mut Buffer, rect: Rect);
}

/// A dialog, menu or text field that covers a screen and has the keyboard focus.
pub trait Overlay: Debug + Send {
    /// Handles a key. Returns `None` if the overlay does not use it.
    fn press(&mut self, key: KeyEvent, world: &mut World) -> Option<Vec<Request>>;

    /// Handles pasted text. Only text fields accept it.
    fn paste(&mut self, _text: &str, _world: &mut World) -> Vec<Request> {
        Vec::new()
    }

    /// Called for each new cluster snapshot.
    fn on_snapshot(&mut self, _world: &mut World) -> Vec<Request> {
        Vec::new()
    }

    fn on_reply(&mut self, _query_id: u64, _reply: &Response, _world: &mut World) -> Vec<Request> {
        Vec::new()
    }

    /// Called when the overlay is closed, for whatever reason.
    fn on_close(&mut self) -> Vec<Request> {
        Vec::new()
    }

    /// The footer hints, as (key, label) pairs.
    fn hints(&self, world: &World) -> Vec<(String, &'static str)>;

    fn draw(&self, world: &World, buffer: &mut Buffer);
}
