//! What every screen and every overlay can do. Each has its own state, keys, changes and drawing.

use std::fmt::Debug;

use crossterm::event::KeyEvent;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use super::{Place, Request, World};
use crate::query::Reply;
use crate::keymap::Action;
use crate::overlays::Menu;
use crate::widgets::{List, Listing};

/// A key that works here, with one word for the hint line; without a word it is only in the help.
pub type Hint = (Action, &'static str);

/// A screen. Drawing changes nothing but what is in sight.
pub trait Screen: Debug + Send {
    /// Where we are.
    fn place(&self) -> Place;

    /// Its part of the path in the first line.
    fn crumb(&self, world: &World) -> String;

    /// The keys that work here, the most useful first.
    fn hints(&self, world: &World) -> Vec<Hint>;

    /// Comes into sight; `place` says what is to be selected.
    fn open(&mut self, place: &Place, world: &mut World) -> Vec<Request>;

    /// Takes a key that the table knows.
    fn act(&mut self, action: Action, world: &mut World) -> Vec<Request>;

    /// Takes an answer; the ticket is one of its own or somebody else's.
    fn hear(
        &mut self,
        _ticket: u64,
        _reply: &Result<Reply, String>,
        _world: &mut World,
    ) -> Vec<Request> {
        Vec::new()
    }

    /// There is a new picture of the cluster.
    fn look(&mut self, _world: &mut World) -> Vec<Request> {
        Vec::new()
    }

    /// Takes back one thing of its own, such as a full screen; `false` if there is none.
    fn take_back(&mut self, _world: &mut World) -> bool {
        false
    }

    /// Goes out of sight.
    fn leave(&mut self) -> Vec<Request> {
        Vec::new()
    }

    /// The list that filter and marks belong to.
    fn list(&mut self) -> Option<&mut List> {
        None
    }

    /// What can be done with the selected row.
    fn menu(&self, _world: &World) -> Option<Menu> {
        None
    }

    /// What is shown, for export, copy and programs.
    fn listing(&self, _world: &World) -> Listing {
        Listing::default()
    }

    /// Writes what is shown to a file, where that is another thing than the listing.
    fn export(&self, _world: &World) -> Option<Vec<Request>> {
        None
    }

    /// Draws it.
    fn draw(&self, world: &World, buffer: &mut Buffer, rect: Rect);
}

/// What lies over a screen and has the keyboard: a dialog, a menu, a text field.
pub trait Overlay: Debug + Send {
    /// Takes a key; `None` if it has no use for it.
    fn press(&mut self, key: KeyEvent, world: &mut World) -> Option<Vec<Request>>;

    /// Takes pasted text. Only text fields do.
    fn paste(&mut self, _text: &str, _world: &mut World) -> Vec<Request> {
        Vec::new()
    }

    /// There is a new picture of the cluster.
    fn look(&mut self, _world: &mut World) -> Vec<Request> {
        Vec::new()
    }

    /// Takes an answer.
    fn hear(
        &mut self,
        _ticket: u64,
        _reply: &Result<Reply, String>,
        _world: &mut World,
    ) -> Vec<Request> {
        Vec::new()
    }

    /// The keys that work, as shown, with a word each.
    fn hints(&self, world: &World) -> Vec<(String, &'static str)>;

    /// Draws it over the whole screen.
    fn draw(&self, world: &World, buffer: &mut Buffer);
}
