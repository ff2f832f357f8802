//! Scrolling through the key tree: loads rows as they become visible, and evicts those far away.
//!
//! A gap is a single row that stands for a range of keys that are not loaded. Each node of the tree is one row, unless
//! it is inside a collapsed folder.

use super::layout::n_visible_rows;
use super::screen::Keys;
use super::tree::Node;
use crate::app::{Request, World};
use crate::keymap::Action;
use crate::past::Origin;
use crate::query::Entry;

/// Rows kept in memory on each side of the selection. Tall terminals keep two screens' worth.
const ROWS_KEPT_MIN: usize = 600;

/// Eviction starts only when the tree holds this many times more nodes than `rows_kept`.
const EVICTION_FACTOR: usize = 4;

fn rows_kept(world: &World) -> usize {
    ROWS_KEPT_MIN.max(2 * usize::from(world.size.1))
}

impl Keys {
    /// Queries the visible gaps, starting from the side that the selection is coming from.
    pub(super) fn load_visible_gaps(&mut self, world: &mut World) -> Vec<Request> {
        // The snapshot file given with `--open` cannot be read until it has been opened.
        if self.origin == Origin::Past && world.past.is_none() {
            return Vec::new();
        }
        // Sorting makes the distance from the selection meaningless, so nothing can be evicted. To bound
        // memory, stop loading instead.
        if self.is_sorted() && self.root.n_nodes() > EVICTION_FACTOR * rows_kept(world) {
            return Vec::new();
        }
        let rows = self.rows(world);
        let shown = self.list.shown(&rows);
        let selected_index = self.list.at(&shown);
        let room = n_visible_rows(world);
        let window = self.list.scroll.window_at(selected_index, shown.len(), room);
        // The row ID of each visible gap, and whether to read that gap from its end.
        let visible_gaps: Vec<(String, bool)> = shown[window.clone()]
            .iter()
            .enumerate()
            .filter(|(_, row)| row.id.starts_with("gap "))
            .map(|(offset, row)| {
                let index = window.start + offset;
                let is_last = index + 1 == shown.len();
                let is_above =
                    index < selected_index || (self.is_going_up && index == selected_index);
                (row.id.clone(), is_above || (self.wants_last && is_last))
            })
            .collect();
        let mut reads = Vec::new();
        for tree_row in self.root.rows() {
            let id = tree_row.node.id();
            if let Node::Gap(gap) = tree_row.node
                && let Some((_, is_from_end)) = visible_gaps.iter().find(|(other, _)| *other == id)
            {
                reads.push((gap.from().to_vec(), *is_from_end));
            }
        }
        let mut requests = Vec::new();
        for (from, is_from_end) in reads {
            let query_id = world.next_query_id();
            if let Some(query) = self.root.start_read(&from, query_id, is_from_end) {
                requests.push(world.request(self.origin, query_id, query));
            }
        }
        requests
    }

    fn is_sorted(&self) -> bool {
        let order = self.list.order;
        order.column.is_some() || order.is_reversed
    }

    /// Moves the selection. Paging stops at a gap, which may hold any number of keys.
    pub(super) fn move_selection(&mut self, action: Action, world: &World) {
        let rows = self.rows(world);
        let old_index = self.list.at(&self.list.shown(&rows));
        self.wants_last = action == Action::Last;
        self.is_going_up = matches!(action, Action::Up | Action::PageUp);
        self.list.handle_action(action, &rows);
        let shown = self.list.shown(&rows);
        let new_index = self.list.at(&shown);
        let is_gap = |index: &usize| shown[*index].id.starts_with("gap ");
        let gap = match action {
            Action::PageUp => (new_index..old_index).rev().find(is_gap),
            Action::PageDown => (old_index + 1..new_index).find(is_gap),
            _ => None,
        };
        if let Some(gap) = gap {
            self.list.scroll.at = gap;
            self.list.selected = Some(shown[gap].id.clone());
        }
    }

    /// Inserts a reply into the tree, keeping the selected row in place. Returns `false` if no gap was waiting for it.
    pub(super) fn fill_gap(
        &mut self,
        query_id: u64,
        entries: Result<Vec<Entry>, String>,
        world: &World,
    ) -> bool {
        let rows = self.rows(world);
        let shown = self.list.shown(&rows);
        let (old_len, old_index) = (shown.len(), self.list.at(&shown));
        let backward_gap_id = self.root.gap_read_backward(query_id);
        if !self.root.fill(query_id, entries) {
            return false;
        }
        let rows = self.rows(world);
        if self.wants_last {
            self.list.handle_action(Action::Last, &rows);
            return true;
        }
        let shown = self.list.shown(&rows);
        let selected_id = self.list.selected.as_ref();
        let new_index = if backward_gap_id.is_some() && backward_gap_id.as_ref() == selected_id {
            // The selection moved up onto this gap, and the keys were read from its end. Select the last new row. The
            // selected ID cannot be used, because it now names the rest of the gap, above the new rows.
            (old_index + shown.len()).saturating_sub(old_len)
        } else {
            shown.iter().position(|row| Some(&row.id) == selected_id).unwrap_or(old_index)
        };
        if selected_id.is_some() {
            let id = shown.get(new_index).map(|row| row.id.clone());
            self.list.scroll.follow(old_index, new_index);
            self.list.selected = id;
        }
        true
    }

    /// Bounds memory by evicting rows far from the selection.
    pub(super) fn evict_distant_rows(&mut self, world: &World) {
        let kept = rows_kept(world);
        if self.root.n_nodes() <= EVICTION_FACTOR * kept || self.is_sorted() {
            return;
        }
        let old_index = self.list.at(&self.list.shown(&self.rows(world)));
        self.root.evict_outside(&(old_index.saturating_sub(kept)..old_index + kept));
        let rows = self.rows(world);
        let selected_id = self.list.selected.as_ref();
        if let Some(new_index) = rows.iter().position(|row| Some(&row.id) == selected_id) {
            self.list.scroll.follow(old_index, new_index);
        }
    }
}
