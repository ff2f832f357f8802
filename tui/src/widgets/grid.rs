//! Divides an area into equal cells.

use ratatui::layout::Rect;

/// The cells of a grid that fills `rect`, row by row.
pub fn grid(rect: Rect, n_columns: u16, n_rows: u16) -> impl Iterator<Item = Rect> {
    let edge =
        |length: u16, i: u16, n: u16| (u32::from(length) * u32::from(i) / u32::from(n)) as u16;
    let start_and_size = move |start: u16, length: u16, i: u16, n: u16| {
        (start + edge(length, i, n), edge(length, i + 1, n) - edge(length, i, n))
    };
    (0..n_rows).flat_map(move |row| {
        let (y, height) = start_and_size(rect.y, rect.height, row, n_rows);
        (0..n_columns).map(move |column| {
            let (x, width) = start_and_size(rect.x, rect.width, column, n_columns);
            Rect { x, y, width, height }
        })
    })
}

/// Splits `rect` into its first `height` rows and the rest.
pub fn split_top(rect: Rect, height: u16) -> (Rect, Rect) {
    let height = height.min(rect.height);
    (Rect { height, ..rect }, Rect { y: rect.y + height, height: rect.height - height, ..rect })
}

/// Splits `rect` into its first `width` columns and the rest.
pub fn split_left(rect: Rect, width: u16) -> (Rect, Rect) {
    let width = width.min(rect.width);
    (Rect { width, ..rect }, Rect { x: rect.x + width, width: rect.width - width, ..rect })
}
