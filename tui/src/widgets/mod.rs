//! The building blocks of screens: rows, lists, tables, text input and scrolling.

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
