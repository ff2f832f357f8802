//! Lets Compose create a service's container again, once the operator has edited its file.

use std::process::{Command, Stdio};

use quorate_host::installation::Compose;
use quorate_input::environment;

use super::engine::Engine;
use crate::program::last_lines;

/// Compose leaves a container alone if its settings have not changed. The error says why it failed.
pub fn recreate(engine: Engine<'_>, compose: &Compose) -> Result<(), String> {
    let plugin = || {
        let mut command = Command::new(engine.0);
        command.envs(environment::adopted()).args(engine.address()).arg("compose");
        command
    };
    let standalone = || {
        let mut command = Command::new(format!("{}-compose", engine.0));
        command.envs(environment::adopted()).args(engine.address());
        command
    };
    let has_plugin = run(plugin().arg("version")).is_ok();
    let in_project = |arguments: &[&str]| {
        let mut command = if has_plugin { plugin() } else { standalone() };
        run(command.args(compose.options()).args(arguments))
    };
    // Compose would substitute an empty string for a variable that only the operator's shell has.
    if in_project(&["config", "--quiet"])?.contains("is not set") {
        return Err("its file needs variables that are not set here".to_owned());
    }
    in_project(&[&Compose::CREATE[..], &[&compose.service]].concat()).map(drop)
}

/// Returns the standard error, which has Compose's warnings.
fn run(command: &mut Command) -> Result<String, String> {
    let output = command.stdin(Stdio::null()).output();
    let output = output.map_err(|error| format!("cannot run Compose: {error}"))?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stderr).into_owned()),
        false => Err(last_lines(&output.stderr)),
    }
}
