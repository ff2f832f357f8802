//! The dashboard an operator keeps open, for Quorate and for etcd 3.4 to 3.7.
//!
//! ```text
//! terminal events ──┐                               ┌─► screens, overlays  (state → cells, pure)
//! cluster pictures ─┼─► app::update(state, message) ┤
//! answers ──────────┘        (pure)                 └─► effects ─► work    (owns the connections)
//! ```
//! `run` is the only loop. It never awaits the network: workers send messages, so keys answer while members are down.
//! `keymap` is the one table of keys, `words` the one table of commands; help, hints and menus are made from them.

pub mod actions;
pub mod app;
pub mod query;
pub mod profile_picker;
pub mod cli;
pub mod export;
pub mod file_config;
pub mod files;
pub mod keymap;
pub mod style;
pub mod once;
pub mod overlays;
pub mod widgets;
pub mod replay;
pub mod report;
pub mod run;
pub mod screens;
pub mod system;
pub mod terminal;
pub mod value;
pub mod commands;
pub mod workers;
