//! A change of keys before its plan: what is there now is read, so that nobody's newer value is lost.

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::buffer::Buffer;
use ratatui::text::Line;

use quorate_cluster::plan::{Act, Reach};

use super::frame::Dialog;
use super::{Palette, PlanDialog};
use crate::actions::{Draft, Replaced};
use crate::app::{Effect, Overlay, Request, World};
use crate::query::{Found, KeyValue, LEASE_ENDED, Question, Reply};
use crate::keymap::Action;
use crate::widgets::Scroll;

/// What is to be done.
#[derive(Debug, Clone)]
pub enum KeyChange {
    /// Write a key.
    Put {
        /// The key.
        key: Vec<u8>,
        /// The new value.
        value: Vec<u8>,
    },
    /// Delete one key or several.
    Delete {
        /// The key, or what they begin with.
        key: Vec<u8>,
        /// Whether it is the beginning of several.
        is_prefix: bool,
    },
    /// Write what a key held at a revision.
    PutBack {
        /// The key.
        key: Vec<u8>,
        /// The revision.
        revision: i64,
        /// What it held then, once that is read.
        was: Option<KeyValue>,
        /// Only while the key is not there: somebody's newer value stays.
        is_only_if_gone: bool,
    },
    /// Write what an editor makes of a key's value.
    Edit {
        /// The key.
        key: Vec<u8>,
    },
    /// End a lease.
    Revoke {
        /// Its id.
        lease: i64,
    },
}

/// The reading.
#[derive(Debug)]
pub struct ReadFirst {
    change: KeyChange,
    ticket: u64,
    /// Whether the lease that the key had still lives; asked for when the key comes back from nothing.
    is_lease_alive: Option<bool>,
    error: Option<String>,
    scroll: Scroll,
}

impl ReadFirst {
    /// Reads what is there; the plan follows by itself.
    pub fn ask(change: KeyChange, world: &mut World) -> Vec<Request> {
        let question = match &change {
            KeyChange::Put { key, .. }
            | KeyChange::Edit { key }
            | KeyChange::Delete { key, is_prefix: false } => {
                Question::Value { key: key.clone(), revision: 0 }
            }
            KeyChange::PutBack { key, revision, .. } => {
                Question::Value { key: key.clone(), revision: *revision }
            }
            KeyChange::Delete { key, .. } => Question::Count { prefix: key.clone() },
            KeyChange::Revoke { lease } => Question::Lease { id: *lease },
        };
        let (ticket, request) = world.ask(question);
        let dialog =
            Self { change, ticket, is_lease_alive: None, error: None, scroll: Scroll::default() };
        vec![Request::Lay(Box::new(dialog)), request]
    }

    /// What a change of one key replaces, for the way back.
    fn replaced(&self, reply: &Result<Reply, String>) -> Option<Replaced> {
        let (KeyChange::Put { key, .. }
        | KeyChange::PutBack { key, .. }
        | KeyChange::Delete { key, is_prefix: false }) = &self.change
        else {
            return None;
        };
        let was = match reply {
            Ok(Reply::Value(Found::Value(value))) => Some(value.clone()),
            _ => None,
        };
        Some(Replaced { key: key.clone(), was })
    }

    /// Takes in what a key held at the revision that it is put back to, and asks what it holds now; `None` if something else was read.
    fn read_past(
        &mut self,
        reply: &Result<Reply, String>,
        world: &mut World,
    ) -> Option<Result<Vec<Request>, String>> {
        let KeyChange::PutBack { key, revision, was: was @ None, .. } = &mut self.change else {
            return None;
        };
        Some(match reply {
            Ok(Reply::Value(Found::Value(value))) => {
                *was = Some(value.clone());
                let (ticket, request) =
                    world.ask(Question::Value { key: key.clone(), revision: 0 });
                self.ticket = ticket;
                Ok(vec![request])
            }
            Ok(Reply::Value(Found::Compacted)) => {
                Err(format!("revision {revision} has been compacted; only a backup can restore it"))
            }
            Ok(_) => Err(format!("the key did not exist at revision {revision}")),
            Err(error) => Err(error.clone()),
        })
    }

    /// Asks whether the lease still lives under which a key was that is to come back from nothing.
    fn ask_for_lease(
        &mut self,
        reply: &Result<Reply, String>,
        world: &mut World,
    ) -> Option<Request> {
        let KeyChange::PutBack { was: Some(was), .. } = &self.change else { return None };
        let is_gone = matches!(reply, Ok(Reply::Value(Found::Nothing | Found::Compacted)));
        if !is_gone || was.lease == 0 || self.is_lease_alive.is_some() {
            return None;
        }
        let (ticket, request) = world.ask(Question::Lease { id: was.lease });
        (self.ticket, self.is_lease_alive) = (ticket, Some(false));
        Some(request)
    }

    /// What became of the lease that a key had.
    fn warning(&self) -> Option<Request> {
        let KeyChange::PutBack { was: Some(was), .. } = &self.change else { return None };
        let lease = was.lease;
        Some(Request::Say(match self.is_lease_alive? {
            true => format!("its lease {lease:x} is still active: the restored key expires with it"),
            false => {
                format!("its lease {lease:x} has expired: the key is restored without a lease")
            }
        }))
    }

    fn act(&self, reply: &Reply) -> Result<Act, String> {
        Ok(match (&self.change, reply) {
            (KeyChange::Put { key, value }, Reply::Value(found)) => {
                let read_at = match found {
                    Found::Value(value) => value.mod_revision,
                    Found::Nothing | Found::Compacted => 0,
                };
                Act::Put { key: key.clone(), value: value.clone(), read_at, lease: 0 }
            }
            (KeyChange::PutBack { was: Some(was), .. }, Reply::Value(Found::Value(now)))
                if now.value == was.value =>
            {
                return Err("nothing to restore: the key already has that value".into());
            }
            (KeyChange::PutBack { is_only_if_gone: true, .. }, Reply::Value(Found::Value(_))) => {
                return Err("not restored: the key has been written since".into());
            }
            (KeyChange::PutBack { key, was: Some(was), .. }, Reply::Value(found)) => {
                let read_at = match found {
                    Found::Value(now) => now.mod_revision,
                    Found::Nothing | Found::Compacted => 0,
                };
                let lease = if self.is_lease_alive == Some(true) { was.lease } else { 0 };
                Act::Put { key: key.clone(), value: was.value.clone(), read_at, lease }
            }
            (KeyChange::Delete { key, .. }, Reply::Value(Found::Value(value))) => Act::Delete {
                key: key.clone(),
                reach: Reach::One,
                read_at: value.mod_revision,
                n_keys: 1,
            },
            (KeyChange::Delete { key, .. }, Reply::Count { n_keys, revision }) => Act::Delete {
                key: key.clone(),
                reach: Reach::Prefix,
                read_at: *revision,
                n_keys: *n_keys,
            },
            (KeyChange::Revoke { lease }, Reply::Lease { n_keys }) => {
                Act::RevokeLease { lease: *lease, n_keys: *n_keys }
            }
            _ => return Err("key not found".into()),
        })
    }
}

impl Overlay for ReadFirst {
    fn press(&mut self, key: KeyEvent, world: &mut World) -> Option<Vec<Request>> {
        if world.keymap.action(key) == Some(Action::Palette) {
            // The plan must not come up under the letters of the next command.
            let palette = Request::Lay(Box::new(Palette::new("")));
            let said = Request::Say("the pending change was cancelled".into());
            return Some(vec![
                Request::Do(Effect::Forget(self.ticket)),
                Request::Close,
                palette,
                said,
            ]);
        }
        match key.code {
            KeyCode::Esc | KeyCode::Enter => {
                Some(vec![Request::Do(Effect::Forget(self.ticket)), Request::Close])
            }
            _ => Some(Vec::new()),
        }
    }

    fn hear(
        &mut self,
        ticket: u64,
        reply: &Result<Reply, String>,
        world: &mut World,
    ) -> Vec<Request> {
        if ticket != self.ticket {
            return Vec::new();
        }
        match self.read_past(reply, world) {
            Some(Ok(requests)) => return requests,
            Some(Err(error)) => {
                self.error = Some(error);
                return Vec::new();
            }
            None => {}
        }
        if let Some(request) = self.ask_for_lease(reply, world) {
            return vec![request];
        }
        let nothing = Ok(Reply::Value(Found::Nothing));
        // What was asked for last was the lease; that the key is not there is known.
        let reply = match (&self.change, reply) {
            (KeyChange::PutBack { .. }, Ok(Reply::Lease { .. })) => {
                self.is_lease_alive = Some(true);
                &nothing
            }
            (KeyChange::PutBack { .. }, Err(error)) if error == LEASE_ENDED => &nothing,
            _ => reply,
        };
        let next = match (&self.change, reply) {
            (KeyChange::Edit { .. }, Ok(Reply::Value(Found::Value(value)))) => {
                Draft::begin(value.clone(), world)
            }
            _ => reply.clone().and_then(|reply| self.act(&reply)).map(|act| {
                world.replaced = self.replaced(reply);
                let warning = self.warning();
                let plan = Request::Lay(Box::new(PlanDialog::new(act, world)));
                std::iter::once(plan).chain(warning).collect()
            }),
        };
        match next {
            Ok(mut next) => {
                next.insert(0, Request::Close);
                next
            }
            Err(error) => {
                self.error = Some(error);
                Vec::new()
            }
        }
    }

    fn hints(&self, _world: &World) -> Vec<(String, &'static str)> {
        vec![("Esc".into(), "cancel")]
    }

    fn draw(&self, world: &World, buffer: &mut Buffer) {
        let theme = &world.look.theme;
        let line = match &self.error {
            Some(error) => Line::styled(error.clone(), theme.warning),
            None => Line::styled("reading the current state", theme.quiet),
        };
        let dialog = Dialog {
            title: "Preparing plan",
            lines: &[line],
            footer: Some(Line::styled("[ Cancel ]", theme.selected)),
            scroll: &self.scroll,
            selected: None,
            width: 70,
        };
        dialog.draw(&world.look, buffer);
    }
}
