//! The overview screen: cluster metrics, the member table, the selected member's details, findings and trends.

mod cells;
mod columns;
mod findings;
mod headline;
mod page;
mod screen;
mod strip;
mod table;
mod trend;

pub use findings::{severity_style, severity_symbol};
pub use page::draw_plain;
pub use screen::{Members, member_menu};
