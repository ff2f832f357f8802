//! Draws rows as a table. The layout depends only on the width, so nothing moves when values change.

use std::ops::Range;

use super::{Column, Drawn, List, Row};
use crate::style::{Align, Appearance, Area, clip_middle};

/// The width before the first column: a margin, the selection marker and the row's symbol.
const LEFT: usize = 5;
const GAP: usize = 2;

/// The columns that fit, as (index in `columns`, x, width). Columns with the highest rank are dropped first.
pub fn place_columns(columns: &[Column], width: usize) -> Vec<(usize, usize, usize)> {
    let room = width.saturating_sub(LEFT + 1);
    let mut kept: Vec<usize> = (0..columns.len()).collect();
    let needed = |kept: &[usize]| {
        kept.iter().map(|at| columns[*at].width + GAP).sum::<usize>().saturating_sub(GAP)
    };
    while kept.len() > 1 && needed(&kept) > room {
        let Some(dropped) = (0..kept.len()).max_by_key(|at| columns[kept[*at]].rank) else { break };
        kept.remove(dropped);
    }
    let n_growing = kept.iter().filter(|at| columns[**at].is_growing).count();
    let extra_width = room.saturating_sub(needed(&kept)).checked_div(n_growing).unwrap_or(0);
    let mut x = LEFT;
    kept.into_iter()
        .map(|at| {
            let width = columns[at].width + if columns[at].is_growing { extra_width } else { 0 };
            let width = width.min(room);
            let placed = (at, x, width);
            x += width + GAP;
            placed
        })
        .collect()
}

/// Draws the headings and rows into the rest of the area. The selection is shown only if
/// `has_focus`, and `lines_below` rows are left free.
pub fn draw_table(
    columns: &[Column],
    rows: &[Row],
    list: &List,
    has_focus: bool,
    look: &Appearance,
    area: &mut Area<'_>,
    lines_below: usize,
) {
    let placed = place_columns(columns, area.width());
    let (left, top) = area.position();
    let mut drawn = Drawn {
        headings: (top, placed.iter().map(|&(at, x, width)| (span(left, x, width), at)).collect()),
        columns: span(left, 0, area.width()),
        ..Drawn::default()
    };
    for &(at, x, width) in &placed {
        let column = columns[at];
        let is_ordered = list.order.column == Some(at);
        let style = if is_ordered { look.theme.strong } else { look.theme.quiet };
        area.cell(x, width, column.align, column.heading, style);
    }
    area.skip();
    let shown = list.shown(rows);
    let room = area.lines_left().saturating_sub(lines_below);
    if room == 0 {
        return;
    }
    let selected = list.at(&shown);
    for at in list.scroll.window_at(selected, shown.len(), room) {
        let row = shown[at];
        drawn.rows.push((area.position().1, row.id.clone()));
        let is_selected = has_focus && at == selected;
        if is_selected {
            area.cell(1, 1, Align::Left, look.symbols.selected, look.theme.title);
        }
        if list.marks.contains(&row.id) {
            area.cell(2, 1, Align::Left, look.symbols.marked, look.theme.key);
        }
        if let Some((sign, style)) = row.sign {
            area.cell(3, 1, Align::Left, sign, style);
        }
        for &(column, x, width) in &placed {
            let Some(cell) = row.cells.get(column) else { continue };
            let column = columns[column];
            if column.is_cut_in_middle {
                let text =
                    clip_middle(&look.symbols.displayed(&cell.text), width, look.symbols.cut);
                area.cell(x, width, column.align, &text, cell.style);
            } else {
                area.cell(x, width, column.align, &cell.text, cell.style);
            }
        }
        if is_selected {
            area.highlight(&look.theme);
        }
        area.skip();
    }
    list.drawn.replace(drawn);
}

fn span(left: u16, x: usize, width: usize) -> Range<u16> {
    let start = left.saturating_add(u16::try_from(x).unwrap_or(u16::MAX));
    start..start.saturating_add(u16::try_from(width).unwrap_or(u16::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// On narrow terminals whole columns are dropped, highest rank first, and the rest fill the width.
    #[test]
    fn narrow_tables_drop_whole_columns() {
        let columns = [
            Column::growing("KEY", 10),
            Column::numeric("SIZE", 8, 1),
            Column::numeric("AGE", 8, 2),
        ];
        let kept = |width| place_columns(&columns, width).iter().map(|p| p.0).collect::<Vec<_>>();
        assert_eq!(kept(60), [0, 1, 2]);
        assert_eq!(kept(30), [0, 1]);
        assert_eq!(kept(20), [0]);
        let placed = place_columns(&columns, 60);
        assert_eq!(placed[0].2, 60 - 6 - 20);
    }
}
