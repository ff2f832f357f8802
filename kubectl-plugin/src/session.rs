//! Connects to a cluster, and prepares the tools' environment for it.
//!
//! The connection settings are etcdctl's variables, because the programs that `ctl lock` and `ctl watch` start inherit those. They
//! must reach this cluster, and not the one that the user's own variables name.

use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::Arc;

use quorate_advice::Workload;
use quorate_context::{Error, Result};
use tempfile::TempDir;
use tokio::net::UnixListener;
use tokio::process::Command;

use crate::addresses::{Member, members};
use crate::arguments::Arguments;
use crate::credentials::Credentials;
use crate::discovery::Cluster;
use crate::down_pods::DownPods;
use crate::pod_files::OWN_FILES;
use crate::process::{self, Group};
use crate::relay::Relay;
use crate::request::Usage;
use crate::volumes::Objects;

/// The user's variables for these settings are removed, because they are for some other cluster.
const IGNORED: &str = "api endpoints discovery-srv local metrics-urls cacert cert key \
    insecure-skip-tls-verify user auth-jwt-token";
/// These too, unless `--user` needs them.
const PASSWORDS: [&str; 2] = ["password", "password-file"];

/// Replaces the tools' defaults of 2 s. A tunnel adds the API server's and the kubelet's delays.
const TIMEOUT: &str = "5s";

pub struct Session {
    /// The endpoints, the TLS files and the login that were found.
    settings: Vec<(&'static str, String)>,
    keeps_password: bool,
    is_audit: bool,
    workload: Workload,
    socket: PathBuf,
    pub group: Group,
    _socket_dir: TempDir,
}

impl Session {
    pub async fn open(cluster: &Cluster, arguments: &Arguments) -> Result<Self> {
        let kubectl = arguments.kubectl.in_namespace(&cluster.namespace);
        let objects = Objects::with_settings(&kubectl, &cluster.pods).await;
        let mut members = members(&cluster.pods, &objects);
        settle_scheme(&mut members, arguments);
        let (dir, socket, listener, group) = listen().map_err(|error| {
            Error::failed(format!("cannot create a socket for the tools: {error}"))
                .hint("set TMPDIR to a writable directory with a short path")
        })?;
        let tool_args = args_if_dialling_outside(arguments);
        let relay = Arc::new(Relay::new(&kubectl, cluster, &members, &group, tool_args));
        let is_audit = arguments.request.usage == Usage::Audit;
        let credentials = Credentials::find(&kubectl, &members[0], objects.clone(), arguments);
        let (credentials, opened) = tokio::join!(credentials, relay.open(is_audit));
        let Credentials { mut flags, files } = credentials?;
        opened?;
        let down_pods = Arc::new(DownPods::new(&kubectl, cluster, &objects));
        tokio::spawn(relay.clone().serve(listener, files.into(), down_pods));
        tokio::spawn(relay.refresh_pods(objects));

        let endpoints = Vec::from_iter(members.iter().map(|member| member.endpoint.url()));
        flags.push(("endpoints", endpoints.join(",")));
        Ok(Self {
            settings: flags,
            keeps_password: arguments.request.connection.etcdctl.user.is_some(),
            is_audit,
            workload: cluster.workload(&kubectl),
            socket,
            group,
            _socket_dir: dir,
        })
    }

    /// `quorate`, connected through the tunnels. The operator's own flags win over these variables.
    pub fn quorate(&self) -> Command {
        let mut tool = process::quorate_for(&self.workload);
        tool.env(quorate_client::relay::VARIABLE, &self.socket);
        self.remove_variables(&mut tool, "QUORATECTL");
        self.replace_variables(&mut tool, "ETCDCTL");
        let for_audit = self.is_audit.then_some("ETCDCTL_COMMAND_TIMEOUT");
        for timeout in ["ETCDCTL_DIAL_TIMEOUT"].into_iter().chain(for_audit) {
            if std::env::var_os(timeout).is_none() {
                tool.env(timeout, TIMEOUT);
            }
        }
        tool
    }

    /// Like [`Session::quorate`], for a command of the agent, which prefers its own variables and config file to etcdctl's.
    pub fn agent(&self) -> Command {
        let mut tool = self.quorate();
        self.replace_variables(&mut tool, "QUORATE_BACKUP");
        tool
    }

    fn remove_variables(&self, tool: &mut Command, prefix: &str) {
        let passwords = if self.keeps_password { &[][..] } else { &PASSWORDS[..] };
        for setting in IGNORED.split(' ').chain(passwords.iter().copied()) {
            tool.env_remove(variable(prefix, setting));
        }
    }

    fn replace_variables(&self, tool: &mut Command, prefix: &str) {
        self.remove_variables(tool, prefix);
        tool.envs(self.settings.iter().map(|(setting, value)| (variable(prefix, setting), value)));
    }
}

/// Lets the user's flags decide on TLS for the members whose settings are unknown.
fn settle_scheme(members: &mut [Member], arguments: &Arguments) {
    let typed = &arguments.request.connection.etcdctl;
    let has_tls = typed.cacert.is_some() || typed.cert.is_some();
    let mut unknown = members.iter_mut().filter(|member| member.unread_config.is_some());
    if has_tls {
        unknown.for_each(|member| member.endpoint.is_secure = true);
    } else if let Some(path) = unknown.find_map(|member| member.unread_config.as_ref()) {
        arguments.ui().note(format!(
            "Assuming plain HTTP: cannot read the config file {path}. For TLS, {OWN_FILES}."
        ));
    }
}

fn variable(prefix: &str, flag: &str) -> String {
    format!("{prefix}_{}", flag.to_uppercase().replace('-', "_"))
}

/// Only the user can enter the socket's directory.
fn listen() -> std::io::Result<(TempDir, PathBuf, UnixListener, Group)> {
    let private = std::fs::Permissions::from_mode(0o700);
    let dir = tempfile::Builder::new().prefix("quorate-").permissions(private).tempdir()?;
    let socket = dir.path().join("relay");
    let (listener, group) = (UnixListener::bind(&socket)?, Group::start(&socket)?);
    Ok((dir, socket, listener, group))
}

/// The tool's arguments if it also connects to an address outside the cluster, and otherwise none.
fn args_if_dialling_outside(arguments: &Arguments) -> Vec<String> {
    if !arguments.request.dials_outside {
        return Vec::new();
    }
    arguments.tool.iter().map(|word| word.to_string_lossy().into_owned()).collect()
}
