//! Connects to a cluster, and prepares the tools' environment for it.

use std::ffi::OsString;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::Arc;

use quorate_advice::{CHART_VARIABLE, WORKLOAD_VARIABLE};
use quorate_context::{Error, Result};
use tempfile::TempDir;
use tokio::net::UnixListener;
use tokio::process::Command;

use crate::addresses::{Member, members};
use crate::arguments::Arguments;
use crate::credentials::{Credentials, OWN_FILES};
use crate::discovery::{BACKUP_URL_VARIABLE, Cluster};
use crate::down_pods::DownPods;
use crate::process::{self, Group};
use crate::relay::Relay;
use crate::request::Usage;
use crate::volumes::Objects;

/// Flags whose variables are removed from the tools' environment, because the user set them for
/// some other cluster.
const IGNORED_FLAGS: &str = "api endpoints discovery-srv local metrics-urls cacert cert key \
    insecure-skip-tls-verify user auth-jwt-token";

/// Replaces the tools' defaults of 2 s. A tunnel adds the API server's and the kubelet's delays.
const TIMEOUT: &str = "5s";

pub struct Session {
    variables: Vec<(String, OsString)>,
    /// With `--user`, the password may be in the user's own variable.
    keeps_password: bool,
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
        for flag in ["dial-timeout"].into_iter().chain(is_audit.then_some("command-timeout")) {
            if std::env::var_os(variable("ETCDCTL", flag)).is_none() {
                flags.push((flag, TIMEOUT.into()));
            }
        }
        // The operator's own flags win over these variables.
        let flags =
            flags.into_iter().map(|(flag, value)| (variable("ETCDCTL", flag), value.into()));
        let mut variables = Vec::from_iter(flags);
        variables.push((quorate_client::relay::VARIABLE.into(), socket.into()));
        variables.push((WORKLOAD_VARIABLE.into(), cluster.command(&kubectl).into()));
        variables.extend(cluster.is_chart().then(|| (CHART_VARIABLE.into(), "1".into())));
        variables.extend(cluster.backup_url().map(|url| (BACKUP_URL_VARIABLE.into(), url.into())));
        let failure = cluster.backup_agent.as_ref().and_then(|agent| agent.failure());
        variables.extend(failure.map(|why| ("QUORATE_KUBECTL_BACKUP_FAILURE".into(), why.into())));
        let keeps_password = arguments.request.connection.etcdctl.user.is_some();
        Ok(Self { variables, keeps_password, group, _socket_dir: dir })
    }

    /// `quorate`, connected through the tunnels.
    pub fn quorate(&self) -> Command {
        let mut tool = process::quorate();
        for flag in IGNORED_FLAGS.split(' ').chain((!self.keeps_password).then_some("password")) {
            tool.env_remove(variable("ETCDCTL", flag)).env_remove(variable("QUORATECTL", flag));
        }
        tool.envs(self.variables.iter().cloned());
        tool
    }

    /// Like [`Session::quorate`], for a command of the agent.
    pub fn agent(&self) -> Command {
        let mut tool = self.quorate();
        // The agent prefers its own variables, and a server on this computer, to etcdctl's variables.
        for flag in ["endpoints", "cacert", "cert", "key", "user", "password"] {
            let own = variable("QUORATE_BACKUP", flag);
            let found = self.variables.iter().find(|(name, _)| *name == variable("ETCDCTL", flag));
            match found {
                Some((_, value)) => _ = tool.env(own, value),
                None if flag == "password" && self.keeps_password => {}
                None => _ = tool.env_remove(own),
            }
        }
        tool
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
    let words = arguments.tool.iter().filter(|_| arguments.request.dials_outside);
    words.map(|word| word.to_string_lossy().into_owned()).collect()
}
