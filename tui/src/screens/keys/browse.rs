//! Moving through the tree: reads what comes in sight, and forgets what lies far behind.

use super::screen::Keys;
use super::tree::Node;
use crate::app::{Effect, Request, World};
use crate::query::Entry;
use crate::keymap::Action;

/// Lines around the selected one that are kept in memory; on high terminals two screenfuls.
const LINES_KEPT: usize = 600;

/// Only when there is so much more than these in memory is anything forgotten.
const SLACK: usize = 4;

/// Lines of the screen that are no rows.
const LINES_AROUND: u16 = 8;

fn kept(world: &World) -> usize {
    LINES_KEPT.max(2 * usize::from(world.size.1))
}

impl Keys {
    /// Asks for the gaps in sight, from the side that the selection comes from.
    pub(super) fn read_in_sight(&mut self, world: &mut World) -> Vec<Request> {
        // Sorted or filtered, near and far mean nothing: what was read stays, and no more is read than fits.
        if self.is_rearranged() && self.root.n_nodes() > SLACK * kept(world) {
            return Vec::new();
        }
        let rows = self.rows(world);
        let shown = self.list.shown(&rows);
        let selected = self.list.at(&shown);
        let room = usize::from(world.size.1.saturating_sub(LINES_AROUND)).max(1);
        let window = self.list.scroll.window_at(selected, shown.len(), room);
        let in_sight: Vec<(String, bool)> = shown[window.clone()]
            .iter()
            .enumerate()
            .filter(|(_, row)| row.id.starts_with("gap "))
            .map(|(at, row)| {
                let is_last = window.start + at + 1 == shown.len();
                let is_above = window.start + at < selected
                    || (self.is_going_up && window.start + at == selected);
                (row.id.clone(), is_above || (self.wants_last && is_last))
            })
            .collect();
        let mut gaps = Vec::new();
        for line in self.root.lines() {
            let id = line.id();
            if let Node::Gap(gap) = line.node
                && let Some((_, is_from_end)) = in_sight.iter().find(|(other, _)| *other == id)
            {
                gaps.push((gap.from().to_vec(), *is_from_end));
            }
        }
        let mut requests = Vec::new();
        for (from, is_from_end) in gaps {
            let ticket = world.ticket();
            if let Some(question) = self.root.question(&from, ticket, is_from_end) {
                let endpoints = world.readers();
                requests.push(Request::Do(Effect::Ask { ticket, question, endpoints }));
            }
        }
        requests
    }

    fn is_rearranged(&self) -> bool {
        let order = self.list.order;
        order.column.is_some() || order.is_turned || !self.list.filter.is_empty()
    }

    /// Moves through the rows. A page ends at a gap: there may be any number of keys in it.
    pub(super) fn go(&mut self, action: Action, world: &World) {
        let rows = self.rows(world);
        let before = self.list.at(&self.list.shown(&rows));
        self.wants_last = action == Action::Last;
        self.is_going_up = matches!(action, Action::Up | Action::PageUp);
        self.list.act(action, &rows);
        let shown = self.list.shown(&rows);
        let now = self.list.at(&shown);
        let is_gap = |at: &usize| shown[*at].id.starts_with("gap ");
        let gap = match action {
            Action::PageUp => (now..before).rev().find(is_gap),
            Action::PageDown => (before + 1..now).find(is_gap),
            _ => None,
        };
        if let Some(gap) = gap {
            self.list.scroll.at = gap;
            self.list.selected = Some(shown[gap].id.clone());
        }
    }

    /// Puts an answer into the tree; the selected row stays where it is on the screen. `false` if nobody waits for it.
    pub(super) fn fill(
        &mut self,
        ticket: u64,
        answer: Result<Vec<Entry>, String>,
        world: &World,
    ) -> bool {
        let rows = self.rows(world);
        let shown = self.list.shown(&rows);
        let (n_before, before) = (shown.len(), self.list.at(&shown));
        let from_end = self.root.read_from_end(ticket);
        if !self.root.fill(ticket, answer) {
            return false;
        }
        let rows = self.rows(world);
        if self.wants_last {
            self.list.act(Action::Last, &rows);
            return true;
        }
        let shown = self.list.shown(&rows);
        let selected = self.list.selected.as_ref();
        let now = if from_end.is_some() && from_end.as_ref() == selected {
            // The gap itself was selected, from below: on with the key next to where we came from. What is left of the gap
            // has the same id.
            (before + shown.len()).saturating_sub(n_before)
        } else {
            shown.iter().position(|row| Some(&row.id) == selected).unwrap_or(before)
        };
        if selected.is_some() {
            let id = shown.get(now).map(|row| row.id.clone());
            self.list.scroll.follow(before, now);
            self.list.selected = id;
        }
        true
    }

    /// Keeps memory level: forgets what lies far from the selected row.
    pub(super) fn forget_what_is_far(&mut self, world: &World) {
        let kept = kept(world);
        if self.root.n_nodes() <= SLACK * kept || self.is_rearranged() {
            return;
        }
        let before = {
            let rows = self.rows(world);
            self.list.at(&self.list.shown(&rows))
        };
        self.root.forget_outside(&(before.saturating_sub(kept)..before + kept));
        let rows = self.rows(world);
        let selected = self.list.selected.as_ref();
        if let Some(now) = rows.iter().position(|row| Some(&row.id) == selected) {
            self.list.scroll.follow(before, now);
        }
    }
}
