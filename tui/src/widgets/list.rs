//! The state of a list: selection, marks, filter and sort order.

use std::cell::RefCell;
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::ops::Range;

use ratatui::layout::Rect;

use super::{Filter, Row, Scroll};
use crate::keymap::Action;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Order {
    /// `None` keeps the natural order.
    pub column: Option<usize>,
    /// Whether the order is reversed.
    pub is_reversed: bool,
}

/// Where a list was last drawn, for mouse clicks.
#[derive(Debug, Clone, Default)]
pub struct Drawn {
    /// The screen row and row ID of each visible item.
    pub rows: Vec<(u16, String)>,
    /// The screen row of the headings, and each heading's horizontal range and column index.
    pub headings: (u16, Vec<(Range<u16>, usize)>),
    /// The horizontal range of the whole list.
    pub columns: Range<u16>,
    /// The area and row ID of each item, if the list was drawn as panels instead of rows.
    pub panels: Vec<(Rect, String)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Clicked {
    /// The selection or sort order changed.
    Selected,
    /// The selected row was clicked again.
    Again,
}

#[derive(Debug, Clone, Default)]
pub struct List {
    /// The id of the selected row; `None` selects the first.
    pub selected: Option<String>,
    pub filter: Filter,
    pub order: Order,
    /// Marked rows, including those hidden by the filter.
    pub marks: BTreeSet<String>,
    /// The position of the selected row.
    pub scroll: Scroll,
    pub drawn: RefCell<Drawn>,
}

impl List {
    /// The rows after filtering and sorting.
    pub fn shown<'a>(&self, rows: &'a [Row]) -> Vec<&'a Row> {
        let mut shown: Vec<&Row> =
            rows.iter().filter(|row| self.filter.is_empty() || self.fits(row)).collect();
        if let Some(column) = self.order.column {
            // A stable sort keeps equal rows in their natural order.
            shown.sort_by(|a, b| compare(a, b, column));
        }
        if self.order.is_reversed {
            shown.reverse();
        }
        shown
    }

    fn fits(&self, row: &Row) -> bool {
        self.filter.fits(&row.text())
    }

    /// The index of the selected row in `shown`. If that row is gone, its neighbour is selected.
    pub fn at(&self, shown: &[&Row]) -> usize {
        let by_id = shown.iter().position(|row| Some(&row.id) == self.selected.as_ref());
        by_id.unwrap_or_else(|| self.scroll.at.min(shown.len().saturating_sub(1)))
    }

    /// The selected row.
    pub fn row<'a>(&self, rows: &'a [Row]) -> Option<&'a Row> {
        let shown = self.shown(rows);
        shown.get(self.at(&shown)).copied()
    }

    /// The position of the selected row in `rows`, and so of the item that it was built from.
    pub fn position(&self, rows: &[Row]) -> Option<usize> {
        let id = &self.row(rows)?.id;
        rows.iter().position(|row| row.id == *id)
    }

    /// The rows in the viewport that was last drawn.
    pub fn in_view<'a>(&self, rows: &'a [Row]) -> Vec<&'a Row> {
        let window = self.scroll.drawn();
        self.shown(rows).into_iter().skip(window.start).take(window.len()).collect()
    }

    pub fn has_marks(&self) -> bool {
        !self.marks.is_empty()
    }

    /// The rows to copy: the visible marked rows, or else the selected one.
    pub fn chosen<'a>(&self, rows: &'a [Row]) -> Vec<&'a Row> {
        let shown = self.shown(rows);
        let marked: Vec<&Row> =
            shown.iter().copied().filter(|row| self.marks.contains(&row.id)).collect();
        if marked.is_empty() {
            shown.get(self.at(&shown)).copied().into_iter().collect()
        } else {
            marked
        }
    }

    /// Handles a key. Returns `false` if lists do not use it.
    pub fn handle_action(&mut self, action: Action, rows: &[Row]) -> bool {
        let shown = self.shown(rows);
        self.scroll.at = self.at(&shown);
        match action {
            Action::Mark => {
                if let Some(row) = shown.get(self.scroll.at)
                    && !self.marks.remove(&row.id)
                {
                    self.marks.insert(row.id.clone());
                }
                self.scroll.handle_action(Action::Down, shown.len());
            }
            Action::MarkAll => {
                let ids: Vec<String> = shown.iter().map(|row| row.id.clone()).collect();
                if ids.iter().all(|id| self.marks.contains(id)) {
                    self.marks.retain(|id| !ids.contains(id));
                } else {
                    self.marks.extend(ids);
                }
            }
            Action::Sort => {
                let n_columns = rows.first().map_or(0, |row| row.cells.len());
                let next = self.order.column.map_or(0, |column| column + 1);
                self.order =
                    Order { column: (next < n_columns).then_some(next), is_reversed: false };
                return true;
            }
            Action::ReverseSort => {
                self.order.is_reversed = !self.order.is_reversed;
                return true;
            }
            action if self.scroll.handle_action(action, shown.len()) => {}
            _ => return false,
        }
        self.selected = shown.get(self.scroll.at).map(|row| row.id.clone());
        true
    }

    /// Clears the filter, or else the marks. Returns `false` if there is neither.
    pub fn go_back(&mut self) -> bool {
        if !self.filter.text().is_empty() {
            self.filter = Filter::default();
            true
        } else if !self.marks.is_empty() {
            self.marks.clear();
            true
        } else {
            false
        }
    }

    /// Handles a click: the first selects a row, the second opens it, and one on a heading sorts.
    pub fn click(&mut self, x: u16, y: u16) -> Option<Clicked> {
        let drawn = self.drawn.borrow();
        let is_in_table = drawn.columns.contains(&x);
        if is_in_table && drawn.headings.0 == y {
            let column = drawn.headings.1.iter().find(|(columns, _)| columns.contains(&x))?.1;
            let is_reversed = self.order.column == Some(column) && !self.order.is_reversed;
            self.order = Order { column: Some(column), is_reversed };
            return Some(Clicked::Selected);
        }
        let row = drawn.rows.iter().find(|(line, _)| is_in_table && *line == y).map(|(_, id)| id);
        let panel = drawn.panels.iter().find(|(rect, _)| rect.contains((x, y).into()));
        let id = row.or(panel.map(|(_, id)| id))?.clone();
        let is_again = self.selected.as_ref() == Some(&id);
        drop(drawn);
        self.selected = Some(id);
        Some(if is_again { Clicked::Again } else { Clicked::Selected })
    }

    /// Selects a row by its id.
    pub fn select(&mut self, id: impl Into<String>) {
        self.selected = Some(id.into());
    }
}

fn compare(a: &Row, b: &Row, column: usize) -> Ordering {
    let (Some(a), Some(b)) = (a.cells.get(column), b.cells.get(column)) else {
        return Ordering::Equal;
    };
    match (a.number, b.number) {
        // Numbers sort in descending order, since the largest are usually of interest.
        (Some(a), Some(b)) => b.total_cmp(&a),
        (Some(_), None) => Ordering::Less,
        (None, Some(_)) => Ordering::Greater,
        (None, None) => a.text.to_lowercase().cmp(&b.text.to_lowercase()),
    }
}

#[cfg(test)]
mod tests {
    use super::super::Cell;
    use super::*;
    use ratatui::style::Style;

    fn rows() -> Vec<Row> {
        let row = |(name, number): (&str, u64)| {
            let cells = vec![Cell::text(name, Style::new()), Cell::count(number, Style::new())];
            Row::new(name.into(), cells)
        };
        [("b", 1), ("a", 3), ("c", 2)].map(row).into()
    }

    fn names(list: &List, rows: &[Row]) -> String {
        list.shown(rows).iter().map(|row| row.id.as_str()).collect()
    }

    /// Sorting cycles through the columns and back to the natural order, and the selection follows its row.
    #[test]
    fn order_and_selection() {
        let (mut list, rows) = (List::default(), rows());
        list.handle_action(Action::Down, &rows);
        assert_eq!(list.row(&rows).unwrap().id, "a");
        for expected in ["abc", "acb", "bac"] {
            list.handle_action(Action::Sort, &rows);
            assert_eq!(names(&list, &rows), expected);
            assert_eq!(list.row(&rows).unwrap().id, "a");
        }
        list.handle_action(Action::ReverseSort, &rows);
        assert_eq!(names(&list, &rows), "cab");
    }

    /// Marked rows that the filter hides are never chosen.
    #[test]
    fn hidden_marks_are_not_chosen() {
        let (mut list, rows) = (List::default(), rows());
        list.handle_action(Action::MarkAll, &rows);
        assert_eq!(list.chosen(&rows).len(), 3);
        list.filter = Filter::new("c");
        let chosen: Vec<&str> = list.chosen(&rows).iter().map(|row| row.id.as_str()).collect();
        assert_eq!(chosen, ["c"]);
        assert!(list.go_back() && list.go_back() && !list.go_back());
    }

    /// When the selected row is gone, the one in its place is selected.
    #[test]
    fn selection_moves_to_a_neighbour() {
        let (mut list, mut rows) = (List::default(), rows());
        list.handle_action(Action::Down, &rows);
        rows.remove(1);
        assert_eq!(list.row(&rows).unwrap().id, "c");
    }
}
