//! Scrolling through the key tree: loads rows as they become visible, and evicts those far away.
//!
//! A gap is a single row that stands for a range of keys that are not loaded.

use super::screen::Keys;
use super::tree::Node;
use crate::app::{Request, World};
use crate::keymap::Action;
use crate::past::Origin;
use crate::query::Entry;

/// Rows kept in memory on each side of the selection. Tall terminals keep two screens' worth.
const LINES_KEPT: usize = 600;

/// Eviction starts only when the loaded rows exceed the number to keep by this factor.
const EVICTION_FACTOR: usize = 4;

/// Screen rows not available to the tree.
const NON_TREE_LINES: u16 = 10;

fn rows_kept(world: &World) -> usize {
    LINES_KEPT.max(2 * usize::from(world.size.1))
}

impl Keys {
    /// Queries the visible gaps, starting from the side that the selection is coming from.
    pub(super) fn load_visible_gaps(&mut self, world: &mut World) -> Vec<Request> {
        // The snapshot file given with `--open` cannot be read until it has been opened.
        if self.origin == Origin::Past && world.past.is_none() {
            return Vec::new();
        }
        // Distance is meaningless in a sorted or filtered list, so nothing is evicted and loading stops at the limit.
        if self.is_sorted_or_filtered() && self.root.n_nodes() > EVICTION_FACTOR * rows_kept(world)
        {
            return Vec::new();
        }
        let rows = self.rows(world);
        let shown = self.list.shown(&rows);
        let selected = self.list.at(&shown);
        let room = usize::from(world.size.1.saturating_sub(NON_TREE_LINES)).max(1);
        let window = self.list.scroll.window_at(selected, shown.len(), room);
        // The row ID of each visible gap, and whether to read that gap from its end.
        let visible: Vec<(String, bool)> = shown[window.clone()]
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
                && let Some((_, is_from_end)) = visible.iter().find(|(other, _)| *other == id)
            {
                gaps.push((gap.from().to_vec(), *is_from_end));
            }
        }
        let mut requests = Vec::new();
        for (from, is_from_end) in gaps {
            let query_id = world.next_query_id();
            if let Some(question) = self.root.start_read(&from, query_id, is_from_end) {
                requests.push(world.request(self.origin, query_id, question));
            }
        }
        requests
    }

    fn is_sorted_or_filtered(&self) -> bool {
        let order = self.list.order;
        order.column.is_some() || order.is_reversed || !self.list.filter.is_empty()
    }

    /// Moves the selection. Paging stops at a gap, which may hold any number of keys.
    pub(super) fn move_selection(&mut self, action: Action, world: &World) {
        let rows = self.rows(world);
        let before = self.list.at(&self.list.shown(&rows));
        self.wants_last = action == Action::Last;
        self.is_going_up = matches!(action, Action::Up | Action::PageUp);
        self.list.handle_action(action, &rows);
        let shown = self.list.shown(&rows);
        let after = self.list.at(&shown);
        let is_gap = |at: &usize| shown[*at].id.starts_with("gap ");
        let gap = match action {
            Action::PageUp => (after..before).rev().find(is_gap),
            Action::PageDown => (before + 1..after).find(is_gap),
            _ => None,
        };
        if let Some(gap) = gap {
            self.list.scroll.at = gap;
            self.list.selected = Some(shown[gap].id.clone());
        }
    }

    /// Inserts a reply into the tree, keeping the selected row in place. Returns `false` if no gap was waiting for it.
    pub(super) fn fill(
        &mut self,
        query_id: u64,
        answer: Result<Vec<Entry>, String>,
        world: &World,
    ) -> bool {
        let rows = self.rows(world);
        let shown = self.list.shown(&rows);
        let (n_before, before) = (shown.len(), self.list.at(&shown));
        let backward_gap = self.root.gap_read_backward(query_id);
        if !self.root.fill(query_id, answer) {
            return false;
        }
        let rows = self.rows(world);
        if self.wants_last {
            self.list.handle_action(Action::Last, &rows);
            return true;
        }
        let shown = self.list.shown(&rows);
        let selected = self.list.selected.as_ref();
        let after = if backward_gap.is_some() && backward_gap.as_ref() == selected {
            // The selection moved up onto the gap, so select the loaded key nearest to the previous selection. The rest
            // of the gap keeps the same ID.
            (before + shown.len()).saturating_sub(n_before)
        } else {
            shown.iter().position(|row| Some(&row.id) == selected).unwrap_or(before)
        };
        if selected.is_some() {
            let id = shown.get(after).map(|row| row.id.clone());
            self.list.scroll.follow(before, after);
            self.list.selected = id;
        }
        true
    }

    /// Bounds memory by evicting rows far from the selection.
    pub(super) fn evict_distant_rows(&mut self, world: &World) {
        let kept = rows_kept(world);
        if self.root.n_nodes() <= EVICTION_FACTOR * kept || self.is_sorted_or_filtered() {
            return;
        }
        let before = self.list.at(&self.list.shown(&self.rows(world)));
        self.root.evict_outside(&(before.saturating_sub(kept)..before + kept));
        let rows = self.rows(world);
        let selected = self.list.selected.as_ref();
        if let Some(after) = rows.iter().position(|row| Some(&row.id) == selected) {
            self.list.scroll.follow(before, after);
        }
    }
}
