//! Divides the keys screen between the tree and the pane that describes the selected row.

use ratatui::layout::Rect;

use crate::app::World;
use crate::screens::frame::screen_area;
use crate::widgets::{split_left, split_top};

/// From this width on, the pane is beside the tree.
const SIDE_BY_SIDE_WIDTH: u16 = 130;

/// Below this height, a pane under the tree would leave too little of both.
const STACKED_HEIGHT_MIN: u16 = 16;

/// The borders, the summary and the headings.
const TREE_FRAME_HEIGHT: u16 = 4;

pub(super) fn is_side_by_side(rect: Rect) -> bool {
    rect.width >= SIDE_BY_SIDE_WIDTH
}

/// The areas of the tree and the pane. The pane's is empty if it has no room.
pub(super) fn split(rect: Rect) -> (Rect, Rect) {
    if is_side_by_side(rect) {
        split_left(rect, rect.width / 2)
    } else if rect.height >= STACKED_HEIGHT_MIN {
        split_top(rect, rect.height - rect.height / 5 * 2)
    } else {
        split_top(rect, rect.height)
    }
}

pub(super) fn pane_area(world: &World) -> Rect {
    split(screen_area(world)).1
}

/// The number of rows that the tree shows.
pub(super) fn n_visible_rows(world: &World) -> usize {
    usize::from(split(screen_area(world)).0.height.saturating_sub(TREE_FRAME_HEIGHT)).max(1)
}
