//! The value that every command receives.

use quorate_advice::Place;

use crate::connection::Connection;
use crate::ui::Ui;

#[derive(Clone, Debug, Default)]
pub struct Context {
    pub ui: Ui,
    /// Decides how the commands in hints are written.
    pub place: Place,
    pub connection: Connection,
}
