//! The value that every command receives.

use std::path::PathBuf;

use quorate_advice::Place;

use crate::connection::Connection;
use crate::ui::Ui;

#[derive(Clone, Debug, Default)]
pub struct Context {
    pub ui: Ui,
    /// Decides how the commands in hints are written.
    pub place: Place,
    pub connection: Connection,
    /// `None` unless `kubectl quorate` runs this command, and answers its requests.
    pub session: Option<PluginSession>,
}

#[derive(Clone, Debug)]
pub struct PluginSession {
    pub directory: PathBuf,
    /// Whether the command runs in a pod, and not on the operator's computer.
    pub is_in_pod: bool,
}
