//! Reads a key's current state before planning a change to it, so that a concurrent write is never lost.
//!
//! Most changes need one read. `PutBack` needs up to three, in this order: the old value, the current value and, if the
//! key is deleted, its old lease.

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::buffer::Buffer;
use ratatui::text::Line;

use quorate_cluster::plan::{KeyScope, Operation};

use super::frame::Dialog;
use super::{Palette, PlanDialog};
use crate::actions::{Draft, Intent, OldDraft, Replaced};
use crate::app::{Effect, Overlay, Request, World};
use crate::keymap::Action;
use crate::query::{Found, KeyValue, Query, Reply, Response};
use crate::value::edit_diff;

/// In a longer diff, the old value would push the new one off the screen.
const PUT_DIFF_LINES_MAX: usize = 6;

/// The requested change.
#[derive(Debug, Clone)]
pub enum KeyChange {
    Put {
        key: Vec<u8>,
        value: Vec<u8>,
    },
    /// Delete a key or a prefix.
    Delete {
        /// The key or prefix.
        key: Vec<u8>,
        is_prefix: bool,
    },
    /// Restore a key's value from a revision.
    PutBack {
        key: Vec<u8>,
        /// 0 if `was` is known from the start.
        revision: i64,
        /// The value at that revision, once it has been read.
        was: Option<KeyValue>,
        /// Restore only if the key is absent, so that a newer value is kept.
        is_only_if_gone: bool,
    },
    Edit {
        key: Vec<u8>,
        old_draft: OldDraft,
    },
    Revoke {
        lease: i64,
    },
}

/// The dialog shown while the current state is being read.
#[derive(Debug)]
pub struct KeyChangeDialog {
    change: KeyChange,
    /// The latest query. Replies with any other ID are ignored.
    query_id: u64,
    /// Whether the key's old lease is still active. Only queried when restoring a deleted key, and
    /// `Some(false)` until the reply shows otherwise.
    is_lease_alive: Option<bool>,
    error: Option<String>,
}

impl KeyChangeDialog {
    /// Starts the read. The plan opens when the reply arrives.
    pub fn ask(change: KeyChange, world: &mut World) -> Vec<Request> {
        let query = match &change {
            KeyChange::Put { key, .. }
            | KeyChange::Edit { key, .. }
            | KeyChange::Delete { key, is_prefix: false } => {
                Query::Value { key: key.clone(), revision: 0 }
            }
            KeyChange::PutBack { key, revision, .. } => {
                Query::Value { key: key.clone(), revision: *revision }
            }
            KeyChange::Delete { key, .. } => Query::Count { prefix: key.clone() },
            KeyChange::Revoke { lease } => Query::Lease { id: *lease },
        };
        let (query_id, request) = world.ask(query);
        let dialog = Self { change, query_id, is_lease_alive: None, error: None };
        vec![Request::open(dialog), request]
    }

    /// The state that a single-key change replaces, for undo.
    fn replaced(&self, reply: &Response) -> Option<Replaced> {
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

    /// Handles the reply with the old value to restore, then queries the current value. Returns `None` for any other
    /// reply.
    fn on_old_value(
        &mut self,
        reply: &Response,
        world: &mut World,
    ) -> Option<Result<Vec<Request>, String>> {
        let KeyChange::PutBack { key, revision, was: was @ None, .. } = &mut self.change else {
            return None;
        };
        Some(match reply {
            Ok(Reply::Value(Found::Value(value))) => {
                *was = Some(value.clone());
                let (query_id, request) = world.ask(Query::Value { key: key.clone(), revision: 0 });
                self.query_id = query_id;
                Ok(vec![request])
            }
            Ok(Reply::Value(Found::Compacted)) => {
                Err(format!("revision {revision} has been compacted; only a backup can restore it"))
            }
            Ok(_) => Err(format!("the key did not exist at revision {revision}")),
            Err(error) => Err(error.clone()),
        })
    }

    /// When restoring a deleted key that had a lease, queries whether that lease is still active.
    fn query_lease(&mut self, reply: &Response, world: &mut World) -> Option<Request> {
        let KeyChange::PutBack { was: Some(was), .. } = &self.change else { return None };
        let is_gone = matches!(reply, Ok(Reply::Value(Found::Nothing | Found::Compacted)));
        if !is_gone || was.lease == 0 || self.is_lease_alive.is_some() {
            return None;
        }
        let (query_id, request) = world.ask(Query::Lease { id: was.lease });
        (self.query_id, self.is_lease_alive) = (query_id, Some(false));
        Some(request)
    }

    /// Tells the operator what happened to the key's old lease.
    fn lease_notice(&self) -> Option<Request> {
        let KeyChange::PutBack { was: Some(was), .. } = &self.change else { return None };
        let lease = was.lease;
        Some(Request::ShowMessage(match self.is_lease_alive? {
            true => {
                format!("its lease {lease:x} is still active: the restored key expires with it")
            }
            false => {
                format!("its lease {lease:x} has expired: the key is restored without a lease")
            }
        }))
    }

    /// The plan of a `put` shows the value, because splitting the line into words may have changed it.
    fn open_plan(&self, operation: Operation, world: &World) -> Request {
        let KeyChange::Put { key, value } = &self.change else {
            return PlanDialog::open(operation, world);
        };
        let was = world.replaced.as_ref().and_then(|replaced| replaced.was.as_ref());
        let old = was.map_or(&[][..], |was| &was.value);
        let is_hidden = [old, value].iter().any(|value| world.settings.is_value_hidden(key, value));
        let mut diff = edit_diff(old, value, is_hidden);
        let shows_only_new = was.is_none() || diff.len() > PUT_DIFF_LINES_MAX;
        if shows_only_new {
            diff = edit_diff(b"", value, is_hidden);
            diff.retain(|(_, line)| line != "- ");
        }
        Request::open(PlanDialog::of(Intent::Operation(operation), world).with_diff(diff))
    }

    /// The operation to plan, given the reply with the current state. The error says why there is nothing to do.
    fn operation(&self, reply: &Reply) -> Result<Operation, String> {
        Ok(match (&self.change, reply) {
            (KeyChange::Put { key, value }, Reply::Value(found)) => {
                let read_at = found.mod_revision();
                Operation::Put { key: key.clone(), value: value.clone(), read_at, lease: 0 }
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
                let read_at = found.mod_revision();
                let lease = if self.is_lease_alive == Some(true) { was.lease } else { 0 };
                Operation::Put { key: key.clone(), value: was.value.clone(), read_at, lease }
            }
            (KeyChange::Delete { key, .. }, Reply::Value(Found::Value(value))) => {
                let (key, read_at) = (key.clone(), value.mod_revision);
                Operation::Delete { key, reach: KeyScope::One, read_at, n_keys: 1 }
            }
            (KeyChange::Delete { key, .. }, &Reply::Count { n_keys, revision: read_at }) => {
                Operation::Delete { key: key.clone(), reach: KeyScope::Prefix, read_at, n_keys }
            }
            (KeyChange::Revoke { lease }, Reply::Lease { n_keys }) => {
                Operation::RevokeLease { lease: *lease, n_keys: *n_keys }
            }
            (_, Reply::LeaseExpired) => return Err("the lease has expired".into()),
            _ => return Err("key not found".into()),
        })
    }
}

impl Overlay for KeyChangeDialog {
    fn press(&mut self, key: KeyEvent, world: &mut World) -> Option<Vec<Request>> {
        let close = vec![Request::Do(Effect::Forget(self.query_id)), Request::Close];
        if world.keymap.action(key) == Some(Action::Palette) {
            // Cancel the change. Otherwise its plan dialog could open while the operator types a command, and would
            // receive the keystrokes.
            let palette = Request::open(Palette::new(""));
            let status_message = Request::ShowMessage("the pending change was cancelled".into());
            return Some(close.into_iter().chain([palette, status_message]).collect());
        }
        Some(if matches!(key.code, KeyCode::Esc | KeyCode::Enter) { close } else { Vec::new() })
    }

    fn on_reply(&mut self, query_id: u64, reply: &Response, world: &mut World) -> Vec<Request> {
        if query_id != self.query_id {
            return Vec::new();
        }
        match self.on_old_value(reply, world) {
            Some(Ok(requests)) => return requests,
            Some(Err(error)) => {
                self.error = Some(error);
                return Vec::new();
            }
            None => {}
        }
        if let Some(request) = self.query_lease(reply, world) {
            return vec![request];
        }
        let absent = Ok(Reply::Value(Found::Nothing));
        // The last query was for the lease, and the key is already known to be absent.
        let reply = match (&self.change, reply) {
            (KeyChange::PutBack { .. }, Ok(Reply::Lease { .. })) => {
                self.is_lease_alive = Some(true);
                &absent
            }
            (KeyChange::PutBack { .. }, Ok(Reply::LeaseExpired)) => &absent,
            _ => reply,
        };
        let next = match (&self.change, reply) {
            (KeyChange::Edit { old_draft, .. }, Ok(Reply::Value(Found::Value(value)))) => {
                Draft::open_editor(value.clone(), *old_draft, world)
            }
            (KeyChange::Edit { key, old_draft }, Ok(Reply::Value(Found::Nothing))) => {
                let absent = KeyValue { key: key.clone(), ..KeyValue::default() };
                Draft::open_editor(absent, *old_draft, world)
            }
            _ => reply.clone().and_then(|reply| self.operation(&reply)).map(|operation| {
                world.replaced = self.replaced(reply);
                let notice = self.lease_notice();
                let plan = self.open_plan(operation, world);
                std::iter::once(plan).chain(notice).collect()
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
        let footer = Line::styled("[ Cancel ]", theme.button);
        Dialog::new("Preparing plan", &[line], 70).footer(footer).draw(&world.look, buffer);
    }
}
