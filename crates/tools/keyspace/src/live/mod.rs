//! Keys in a live cluster, read page by page at one revision.

mod changes;
mod pacer;
mod pager;
mod scan;
mod view;
mod window;

pub(crate) use changes::{ChangeReader, Wanted};
pub use pacer::{Pacer, Turn};
pub use view::LiveView;
pub use window::Seeker;
