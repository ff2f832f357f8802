//! A terminal dashboard for Quorate and for etcd 3.4 to 3.7.
//!
//! ```text
//! terminal events ───┐                               ┌─► screens, overlays    (state → cells, pure)
//! cluster snapshots ─┼─► app::update(state, message) ┤
//! query replies ─────┘        (pure)                 └─► effects ─► workers   (own the connections)
//! ```
//! `run` is the loop for a live cluster, `replay` for a recording and `file_browser` for a snapshot. None of them awaits
//! the network: workers send messages, so keys stay responsive while members are down. Help, hints and menus are
//! generated from the tables in `keymap` and `commands`.

#![deny(clippy::print_stdout, clippy::print_stderr)]

pub mod actions;
pub mod app;
pub mod cli;
pub mod commands;
pub mod export;
pub mod file_browser;
pub mod file_config;
pub mod files;
pub mod keymap;
pub mod launch;
pub mod once;
pub mod overlays;
pub mod past;
pub mod profile_picker;
pub mod query;
pub mod replay;
pub mod report;
pub mod run;
pub mod screens;
pub mod style;
pub mod system;
pub mod terminal;
pub mod terminal_input;
pub mod value;
pub mod widgets;
pub mod workers;

pub use cli::Flags;
pub use launch::launch;
