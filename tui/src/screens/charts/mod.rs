//! The charts screen, and the per-member chart that other screens embed.

mod measure;
mod screen;

pub use measure::{MeasureChart, filled_span};
pub use screen::Charts;
