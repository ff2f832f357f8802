//! What the screens are built from: rows, a list with selection, filter and order, a text field, scrolled text.

mod filter;
mod input;
mod list;
mod row;
mod scroll;
mod table;

pub use filter::Filter;
pub use input::Input;
pub use list::{Clicked, Drawn, List, Order};
pub use row::{Cell, Column, Listing, Row};
pub use scroll::Scroll;
pub use table::{draw_table, place_columns};
