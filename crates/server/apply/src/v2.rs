//! Applies v2 API requests: checks alarms, runs the `quorate_v2` state machine and adds its rows to the batch.

use super::applier::{Applier, Refusal, for_each_row};
use super::outcome::Reply;
use quorate_raft::Fatal;
use quorate_storage::{Batch, Keyspace};
use quorate_v2::{Action, Machine, Request, action_of};

impl Applier {
    pub(super) fn apply_v2(
        &mut self,
        batch: &mut Batch,
        request: &Request,
    ) -> Result<Reply, Refusal> {
        let action = action_of(request);
        let frees = matches!(action, Action::Delete | Action::CompareAndDelete | Action::Expire);
        self.check_writable(!frees)?;
        let mut rows = Vec::new();
        let outcome = self.v2.apply(request, &mut rows);
        for (key, value) in rows {
            match value {
                Some(value) => batch.put(Keyspace::V2, key, value),
                None => batch.delete(Keyspace::V2, key),
            }
        }
        if action != Action::Expire {
            self.state.v2.count(action, outcome.is_ok());
        }
        Ok(Reply::V2(outcome))
    }

    /// Loads the v2 store from its rows.
    pub(super) fn load_v2(&mut self) -> Result<(), Fatal> {
        let mut machine = Machine::default();
        for_each_row(&self.state.backend, Keyspace::V2, |key, value| {
            machine.restore(key, value).map_err(|error| error.to_string())
        })?;
        machine.replace(&self.state.v2);
        self.v2 = machine;
        Ok(())
    }
}
