//! The state of a list: what is selected, marked, hidden by the filter, and in which order it is shown.

use std::cell::RefCell;
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::ops::Range;

use super::{Filter, Row, Scroll};
use crate::keymap::Action;

/// The order of a list.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Order {
    /// The column; `None` for the list's own order.
    pub column: Option<usize>,
    /// Whether it is turned round.
    pub is_turned: bool,
}

/// Where a list was last drawn, for the mouse.
#[derive(Debug, Clone, Default)]
pub struct Drawn {
    /// The line of each row in sight.
    pub rows: Vec<(u16, String)>,
    /// The line of the headings, and the columns below each.
    pub headings: (u16, Vec<(Range<u16>, usize)>),
    /// The columns of the whole list.
    pub columns: Range<u16>,
}

/// What a click did.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Clicked {
    /// Another row is selected, or another order.
    Selected,
    /// The selected row was clicked again.
    Again,
}

/// The state.
#[derive(Debug, Clone, Default)]
pub struct List {
    /// The id of the selected row; `None` selects the first.
    pub selected: Option<String>,
    /// What is shown.
    pub filter: Filter,
    /// The order it is shown in.
    pub order: Order,
    /// Marked rows, shown or not.
    pub marks: BTreeSet<String>,
    /// The line of the selected row.
    pub scroll: Scroll,
    /// Where it was drawn.
    pub drawn: RefCell<Drawn>,
}

impl List {
    /// The rows that are shown, in their order.
    pub fn shown<'a>(&self, rows: &'a [Row]) -> Vec<&'a Row> {
        let mut shown: Vec<&Row> =
            rows.iter().filter(|row| self.filter.is_empty() || self.fits(row)).collect();
        if let Some(column) = self.order.column {
            // Stable: equal rows keep the list's own order.
            shown.sort_by(|a, b| compare(a, b, column));
        }
        if self.order.is_turned {
            shown.reverse();
        }
        shown
    }

    fn fits(&self, row: &Row) -> bool {
        self.filter.fits(&row.text())
    }

    /// The selected row's place among the shown ones. When the row is gone, its neighbour is selected.
    pub fn at(&self, shown: &[&Row]) -> usize {
        let by_id = self
            .selected
            .as_ref()
            .and_then(|selected| shown.iter().position(|row| row.id == *selected));
        by_id.unwrap_or_else(|| self.scroll.at.min(shown.len().saturating_sub(1)))
    }

    /// The selected row.
    pub fn row<'a>(&self, rows: &'a [Row]) -> Option<&'a Row> {
        let shown = self.shown(rows);
        shown.get(self.at(&shown)).copied()
    }

    /// Whether rows are marked.
    pub fn has_marks(&self) -> bool {
        !self.marks.is_empty()
    }

    /// The marked rows that are shown, else the selected one: what is copied.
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

    /// Takes a key; `false` if it means nothing to a list.
    pub fn act(&mut self, action: Action, rows: &[Row]) -> bool {
        let shown = self.shown(rows);
        self.scroll.at = self.at(&shown);
        match action {
            Action::Mark => {
                if let Some(row) = shown.get(self.scroll.at)
                    && !self.marks.remove(&row.id)
                {
                    self.marks.insert(row.id.clone());
                }
                self.scroll.act(Action::Down, shown.len());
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
                self.order = Order { column: (next < n_columns).then_some(next), is_turned: false };
                return true;
            }
            Action::TurnSort => {
                self.order.is_turned = !self.order.is_turned;
                return true;
            }
            action if self.scroll.act(action, shown.len()) => {}
            _ => return false,
        }
        self.selected = shown.get(self.scroll.at).map(|row| row.id.clone());
        true
    }

    /// Takes back the filter, then the marks; `false` if there is neither.
    pub fn take_back(&mut self) -> bool {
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

    /// Takes a click: the first selects, the second opens, one on a heading orders.
    pub fn click(&mut self, x: u16, y: u16) -> Option<Clicked> {
        let drawn = self.drawn.borrow();
        if !drawn.columns.contains(&x) {
            return None;
        }
        if drawn.headings.0 == y {
            let column = drawn.headings.1.iter().find(|(columns, _)| columns.contains(&x))?.1;
            let is_turned = self.order.column == Some(column) && !self.order.is_turned;
            self.order = Order { column: Some(column), is_turned };
            return Some(Clicked::Selected);
        }
        let id = drawn.rows.iter().find(|(line, _)| *line == y)?.1.clone();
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
        // The largest first: that is what one looks for in a column of figures.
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
        [("b", 1.0), ("a", 3.0), ("c", 2.0)]
            .map(|(name, number)| Row {
                id: name.into(),
                sign: None,
                cells: vec![
                    Cell::text(name, Style::new()),
                    Cell::number(number, number.to_string(), Style::new()),
                ],
            })
            .into()
    }

    fn names(list: &List, rows: &[Row]) -> String {
        list.shown(rows).iter().map(|row| row.id.as_str()).collect()
    }

    /// The order goes through the columns and back to the list's own; the selection stays with its row.
    #[test]
    fn order_and_selection() {
        let (mut list, rows) = (List::default(), rows());
        list.act(Action::Down, &rows);
        assert_eq!(list.row(&rows).unwrap().id, "a");
        for expected in ["abc", "acb", "bac"] {
            list.act(Action::Sort, &rows);
            assert_eq!(names(&list, &rows), expected);
            assert_eq!(list.row(&rows).unwrap().id, "a");
        }
        list.act(Action::TurnSort, &rows);
        assert_eq!(names(&list, &rows), "cab");
    }

    /// An act takes marked rows that are shown, never a hidden one.
    #[test]
    fn hidden_marks_are_not_chosen() {
        let (mut list, rows) = (List::default(), rows());
        list.act(Action::MarkAll, &rows);
        assert_eq!(list.chosen(&rows).len(), 3);
        list.filter = Filter::new("c");
        let chosen: Vec<&str> = list.chosen(&rows).iter().map(|row| row.id.as_str()).collect();
        assert_eq!(chosen, ["c"]);
        assert!(list.take_back() && list.take_back() && !list.take_back());
    }

    /// When the selected row is gone, the one in its place is selected.
    #[test]
    fn a_neighbour_takes_over() {
        let (mut list, mut rows) = (List::default(), rows());
        list.act(Action::Down, &rows);
        rows.remove(1);
        assert_eq!(list.row(&rows).unwrap().id, "c");
    }
}
