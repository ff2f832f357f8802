//! The dashboard's state and update logic. It is pure: messages in, effects out, with no terminal, network or clock.
//!
//! ```text
//! Message ─► update ─► overlay on top, else the screen on top ─► Request ─► another screen, an overlay, or an Effect
//!                └───► World: the state that all screens share
//! ```

mod location;
mod message;
mod navigation;
mod screen;
mod settings;
mod state;
mod update;
mod verdict;
mod world;

pub use location::Location;
pub use message::{Effect, Message, Request};
pub use screen::{Hint, Overlay, Screen, with_unlabelled};
pub use settings::Settings;
pub use state::App;
pub use update::update;
pub use verdict::{Verdict, verdict, votes};
pub use world::{Mode, Playing, World};
