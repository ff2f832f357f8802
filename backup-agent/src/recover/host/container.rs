//! Stops, recreates and starts a Docker or Podman container.
//!
//! A container's command and environment cannot be changed. To edit them, it is renamed and kept,
//! and a new one takes its name. `id` identifies the recovery, not a container.

use super::state;
use super::supervisor::{Commands, Observed, Supervisor};
use crate::error::{AgentError, Result};
use crate::recover::edit::{Change, Draft, edit_container};
use crate::recover::member::{ContainerSpec, MemberSetup};
use crate::recover::text::quote;
use crate::system::durable::write_atomic;
use crate::system::{config_file, program};

/// Part of the name of a container that has been replaced.
pub const OLD_INFIX: &str = "-before-recovery-";
/// A shell that runs the server without `exec` ignores the signal, and the usual grace period would
/// only extend the outage. Both servers are safe to kill.
const GRACE_SECONDS: &str = "2";

pub struct Container<'a> {
    pub member: &'a MemberSetup,
    pub runtime: &'a str,
    pub name: &'a str,
}

impl Supervisor for Container<'_> {
    fn label(&self) -> String {
        format!("the container {}", self.name)
    }

    fn commands(&self) -> Commands {
        let (runtime, name) = (self.runtime, quote(self.name));
        Commands {
            stop: format!("{runtime} update --restart=no {name} && {runtime} stop {name}"),
            start: format!("{runtime} start {name}"),
            log: format!("{runtime} logs {name}"),
        }
    }

    fn observe(&self) -> Result<Observed> {
        let spec = match state::held_by() {
            // An unfinished recovery has left only a copy; see `stop`.
            Some(id) if !self.exists(self.name)? => ContainerSpec {
                restart_policy: "always".to_owned(),
                ..ContainerSpec::read(self.runtime, &self.old_name(&id))?
            },
            _ => ContainerSpec::read(self.runtime, self.name)?,
        };
        let (was_started, container) = (spec.is_running, Some(Box::new(spec)));
        Ok(Observed { was_started, container, ..Observed::default() })
    }

    fn stop(&self, id: &str) -> Result<()> {
        if !self.exists(self.name)? {
            return Ok(());
        }
        let is_restart_off = self.set_restart_policy(self.name, "no")?;
        self.run(&["stop", "-t", GRACE_SECONDS, self.name])?;
        // This Podman cannot change the restart policy, so `podman-restart.service` would start the
        // container at the next boot. Replace the container with a copy that has no restart policy.
        if !is_restart_off && self.spec().restart_policy == "always" {
            self.create(&self.old_name(id), self.spec(), "no")?;
            self.run(&["rm", self.name])?;
        }
        Ok(())
    }

    fn unblock(&self, should_start: bool) -> Result<()> {
        let policy = &self.spec().restart_policy;
        self.create(self.name, self.spec(), policy)?;
        self.set_restart_policy(self.name, policy)?;
        if should_start { self.run(&["start", self.name]) } else { Ok(()) }
    }

    fn edit(&self, changes: &[Change], draft: &mut Draft) -> Result<(), String> {
        draft.container.iter_mut().try_for_each(|spec| edit_container(spec, changes))
    }

    fn recreate(&self, id: &str, new: &ContainerSpec) -> Result<()> {
        let old = self.old_name(id);
        if !self.exists(&old)? {
            self.run(&["rename", self.name, &old])?;
        }
        self.create(self.name, new, &new.restart_policy)
    }

    /// Removes the new container, which has no data of its own, and restores the old one's name.
    fn revert(&self, id: &str) -> Result<()> {
        let (old, spec) = (self.old_name(id), self.spec());
        if !self.exists(&old)? {
            return Ok(());
        }
        if self.exists(self.name)? {
            self.run(&["rm", self.name])?;
        }
        // If Podman cannot change the policy, the old container may be the copy that `stop` made without one.
        if self.set_restart_policy(&old, "no")? || spec.restart_policy != "always" {
            return self.run(&["rename", &old, self.name]);
        }
        self.create(self.name, spec, &spec.restart_policy)?;
        self.run(&["rm", &old])
    }

    fn leftover(&self, id: &str) -> Option<String> {
        let (old, is_edited) = (self.old_name(id), self.member.installation.start_script.is_none());
        is_edited.then(|| format!("the container {old}, if it exists; never start it"))
    }
}

impl Container<'_> {
    fn spec(&self) -> &ContainerSpec {
        self.member.container.as_deref().expect("`observe` has read the container")
    }

    fn old_name(&self, id: &str) -> String {
        format!("{}{OLD_INFIX}{id}", self.name)
    }

    fn run(&self, arguments: &[&str]) -> Result<()> {
        program::run(self.runtime, arguments).map(drop)
    }

    fn exists(&self, name: &str) -> Result<bool> {
        let names = program::run(self.runtime, &["ps", "--all", "--format", "{{.Names}}"])?;
        Ok(names.lines().any(|line| line == name))
    }

    /// Returns false for Podman before 5.1, which cannot change the policy.
    fn set_restart_policy(&self, name: &str, policy: &str) -> Result<bool> {
        match self.run(&["update", &format!("--restart={policy}"), name]) {
            Err(error) if !self.runtime.ends_with("podman") => Err(error),
            updated => Ok(updated.is_ok()),
        }
    }

    /// Does nothing if a container with that name exists.
    fn create(&self, name: &str, spec: &ContainerSpec, restart_policy: &str) -> Result<()> {
        if self.exists(name)? {
            return Ok(());
        }
        if let Some(obstacle) = &spec.obstacle {
            return Err(AgentError::host(
                format!("cannot create a copy of the container {}: {obstacle}", self.name),
                "Roll back with --undo. Then recover with --from-data-dir and --data-dir.",
            ));
        }
        // Variables may hold secrets, so they are not passed as arguments.
        let variables = state::path("container.env");
        write_atomic(&variables, (spec.environment.join("\n") + "\n").as_bytes())?;
        let mut arguments = vec![
            "create".to_owned(),
            format!("--name={name}"),
            format!("--restart={restart_policy}"),
            format!("--env-file={}", variables.display()),
        ];
        arguments.extend(spec.options.iter().chain([&spec.image]).chain(&spec.arguments).cloned());
        let created = program::run(self.runtime, &arguments);
        config_file::remove(&variables)?;
        created.map(drop)
    }
}
