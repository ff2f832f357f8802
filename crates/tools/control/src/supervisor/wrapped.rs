//! Stops and starts a container through the unit that owns it.

use std::time::Duration;

use quorate_host::installation::Kind;

use super::container::Container;
use super::interface::{Commands, Observed, SETTLE_TIME, Supervisor};
use super::systemd::Unit;
use crate::edit::{Change, Draft};
use crate::error::Result;

pub struct Wrapped<'a> {
    pub unit: Unit<'a>,
    pub container: Container<'a>,
}

impl Supervisor for Wrapped<'_> {
    fn label(&self) -> String {
        self.unit.label()
    }

    fn commands(&self) -> Commands {
        self.unit.commands()
    }

    fn observe(&self) -> Result<Observed> {
        let Container { engine, name, .. } = self.container;
        // The container exists only at times, and only its restart policy is needed.
        let container =
            engine.inspect(name).ok().map(|found| Box::new(engine.specification(&found)));
        Ok(Observed { container, ..self.unit.observe()? })
    }

    /// A unit without `ExecStop=` may end only the engine's client, and the container may have a
    /// separate restart policy.
    fn stop(&self, id: &str) -> Result<()> {
        self.unit.stop(id)?;
        self.container.stop(id)?;
        self.container.engine.remove_if_abandoned(self.container.name)
    }

    fn unblock(&self, should_start: bool) -> Result<()> {
        self.container.allow_restarts()?;
        self.unit.unblock(should_start)
    }

    /// A unit's variables reach the server only if detection has found its settings in them.
    fn edit(&self, changes: &[Change], draft: &mut Draft) -> Result<(), String> {
        match self.unit.member.installation.kind {
            Kind::Container => Err("its settings are in the command of its container".to_owned()),
            _ => self.unit.edit(changes, draft),
        }
    }

    fn settle_time(&self) -> Duration {
        SETTLE_TIME
    }

    fn has_restarted(&self) -> Result<bool> {
        self.container.has_restarted()
    }
}
