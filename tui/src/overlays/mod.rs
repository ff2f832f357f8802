//! What lies over a screen: help, menu, palette, text fields. One file each; `frame` draws their border.

mod filter_field;
mod frame;
mod external_command;
mod help;
mod login;
mod menu;
mod palette;
mod plan;
mod key_change;
mod running;
mod unlock;

pub use filter_field::FilterField;
pub use frame::{Dialog, field, paragraph};
pub use external_command::HandOver;
pub use help::Help;
pub use login::{Login, PasswordField};
pub use menu::{Menu, MenuEntry};
pub use palette::Palette;
pub use plan::PlanDialog;
pub use key_change::{KeyChange, ReadFirst};
pub use running::{Leave, Running, put_back};
pub use unlock::AllowWrite;
