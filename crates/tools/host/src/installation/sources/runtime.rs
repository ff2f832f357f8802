//! Queries Docker and Podman through their command-line clients.

use std::path::PathBuf;
use std::process::Command;

use quorate_input::environment;
use serde_json::Value;

use crate::installation::host::Host;
use crate::installation::program::{self, Capture, Output};

pub(crate) struct Runtime {
    pub name: &'static str,
    program: PathBuf,
    /// Pins the client to this host, whatever `DOCKER_HOST` or a context says.
    flags: Vec<String>,
}

impl Runtime {
    pub fn installed(host: &Host) -> Vec<Runtime> {
        let socket = host.path("/run/docker.sock");
        let docker = ("docker", vec![format!("--host=unix://{}", socket.display())], socket);
        let podman = ("podman", Vec::new(), host.path("/var/lib/containers/storage"));
        let find = |(name, flags, state): (&'static str, Vec<String>, PathBuf)| {
            let program = host.exists(&state).then(|| program::find(host, name))??;
            Some(Runtime { name, program, flags })
        };
        [docker, podman].into_iter().filter_map(find).collect()
    }

    pub fn named(host: &Host, name: &str) -> Option<Runtime> {
        Self::installed(host).into_iter().find(|runtime| runtime.name == name)
    }

    pub fn inspect_all(&self) -> Result<Vec<Value>, String> {
        let ids = self.run(&["ps", "--all", "--quiet"])?;
        if ids.trim().is_empty() {
            return Ok(Vec::new());
        }
        let args = ["container", "inspect"].into_iter().chain(ids.split_whitespace());
        serde_json::from_str(&self.run(&Vec::from_iter(args))?)
            .map_err(|error| format!("`{} inspect` printed invalid JSON: {error}", self.name))
    }

    /// Describes a `container`, an `image` or a `volume`. `None` if it does not exist.
    pub fn inspect(&self, kind: &str, name: &str) -> Option<Value> {
        let printed = self.run(&[kind, "inspect", "--", name]).ok()?;
        serde_json::from_str::<Vec<Value>>(&printed).ok()?.pop()
    }

    /// The end of a container's stdout and stderr. Each line starts with its time.
    pub fn logs(&self, name: &str, n_lines: usize) -> Result<String, String> {
        let args = ["logs", "--timestamps", &format!("--tail={n_lines}"), "--", name];
        let output = self.output(&args, Capture::StdoutAndStderr)?;
        output.succeeded.then_some(output.text).ok_or(format!("`{} logs` failed", self.name))
    }

    /// Returns the output. `inspect` fails if a container has just been removed, but still prints the others.
    fn run(&self, args: &[&str]) -> Result<String, String> {
        let Output { text, succeeded } = self.output(args, Capture::Stdout)?;
        (succeeded || !text.is_empty()).then_some(text).ok_or_else(|| {
            format!(
                "`{} {}` failed; it may need sudo, or its daemon may be down",
                self.name, args[0]
            )
        })
    }

    fn output(&self, args: &[&str], capture: Capture) -> Result<Output, String> {
        let mut command = Command::new(&self.program);
        command.envs(environment::adopted());
        command.args(&self.flags).args(args).env_remove("CONTAINER_HOST");
        command.env_remove("CONTAINER_CONNECTION").env_remove("DOCKER_TLS_VERIFY");
        program::run(command, capture).map_err(|why| format!("`{} {}` {why}", self.name, args[0]))
    }
}

pub(super) fn text(value: &Value) -> Option<&str> {
    value.as_str().filter(|text| !text.is_empty())
}
