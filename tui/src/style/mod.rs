//! Presentation: semantic colours, symbols for each kind of terminal, and number formatting.

mod appearance;
mod draw;
mod measure;
mod names;
mod quantity;
mod scale;
mod symbols;
mod text;
mod theme;

pub use quorate_advice::text::{bytes, is_printable, milliseconds, printable, short_age};

pub use appearance::Appearance;
pub use draw::{Align, Area, highlighted, joined, prefix_name, printable_path, progress_bar};
pub use measure::{measure_of, measure_text, measure_title, measure_unit};
pub use names::distinct;
pub use quantity::{count, percent, rate, several};
pub use scale::Unit;
pub use symbols::Symbols;
pub use text::{clip, clip_middle, clip_start, wrap, wrap_line, wrapped_ranges};
pub use theme::{Colours, Theme, ThemeName};
