//! The keys screen: a lazily loaded key tree, the selected value, and space usage by prefix.

mod browse;
mod follow;
mod layout;
mod lock;
mod menu;
mod preview;
mod row;
mod screen;
mod search;
mod space;
mod space_view;
mod tree;
mod update;

pub use screen::Keys;
