//! Builds a v2 client from the global flags and their environment variables.

use super::arguments::ParsedArgs;
use super::client::{Client, Limits};
use super::endpoint::Endpoint;
use super::error::{Outcome, RequestError, exit};
use super::tls::{Files, configure};
use super::transport::Transport;
use crate::input::ask_password;
use quorate_context::{Error, Ui};
use quorate_input::{secret_in_variable, split_login, strip_line_ending};
use std::time::Duration;

/// Where members listen by default; 4001 was etcd's port before 2.0.
const ENDPOINTS: &str = "http://127.0.0.1:2379,http://127.0.0.1:4001";

const DIAL_TIMEOUT: Duration = Duration::from_secs(30);

pub struct Session {
    pub ui: Ui,
    /// The name that the binary was invoked as.
    pub program: &'static str,
    pub global: ParsedArgs,
    /// The command's own flags and arguments.
    pub args: ParsedArgs,
}

impl Session {
    pub fn format(&self) -> &str {
        self.global.text("output")
    }

    /// Returns the positional arguments, or fails with `usage` unless there are exactly `count`.
    pub fn expect_args(&self, count: usize, usage: &str) -> Outcome<Vec<String>> {
        let words = &self.args.words;
        if words.len() != count {
            return Err(Error::failed(usage));
        }
        Ok(words.iter().map(|word| word.to_string_lossy().into_owned()).collect())
    }

    /// Creates a client and, unless `--no-sync` is set, syncs its endpoints with the member list.
    pub async fn client(&self) -> Outcome<Client> {
        let ui = &self.ui;
        let mut client = self.client_as_given().await?;
        let is_debug = self.global.is_on("debug");
        if !self.global.is_on("no-sync") {
            if is_debug {
                let endpoints = client.endpoints(",");
                ui.note(format!("start to sync cluster using endpoints({endpoints})"));
            }
            match client.sync().await {
                Err(error @ RequestError::NoEndpoints) => {
                    let hint = format!(
                        "etcd cluster has no published client endpoints.\nTry '--no-sync' if you want to access \
                         non-published client endpoints({}).",
                        client.endpoints(",")
                    );
                    ui.note(hint);
                    return Err(error.report(exit::SERVER));
                }
                Err(error) if error.is_connection() => {
                    return Err(error.report(exit::CONNECTION));
                }
                // A member that fails to list members may still serve the command.
                Ok(()) | Err(_) => {}
            }
            if is_debug {
                ui.note(format!("got endpoints({}) after sync", client.endpoints(",")));
            }
        }
        if is_debug {
            ui.note(format!("Cluster-Endpoints: {}", client.endpoints(", ")));
        }
        Ok(client)
    }

    /// Creates a client without syncing its endpoints.
    pub async fn client_as_given(&self) -> Outcome<Client> {
        let global = &self.global;
        let domain = self.setting("discovery-srv");
        let is_insecure =
            global.is_on("insecure-discovery") || variable("insecure-discovery").is_some();
        let files = Files {
            ca: self.setting("ca-file"),
            cert: self.setting("cert-file"),
            key: self.setting("key-file"),
        };
        let tls = configure(&files)?;
        let mut urls = Vec::new();
        if !domain.is_empty() {
            let service = variable("discovery-srv-name").unwrap_or_default();
            let found = quorate_context::connection::discover(&domain, &service, is_insecure).await;
            let found = found.map_err(Error::failed)?;
            found.notes.iter().for_each(|note| self.ui.note(note));
            urls = found.endpoints;
        }
        if urls.is_empty() {
            urls = quorate_input::split_list(&self.endpoints()).map(str::to_owned).collect();
        }
        let endpoints = urls.iter().map(|text| Endpoint::parse(text, files.has_any()));
        let endpoints = endpoints.collect::<Result<Vec<_>, _>>();
        let endpoints = endpoints.map_err(Error::failed)?;
        if endpoints.is_empty() {
            return Err(Error::failed("--endpoints is empty"));
        }
        // With secure discovery, the certificate must name the domain, not the host in the SRV
        // record.
        let server_name = Some(domain).filter(|domain| !domain.is_empty() && !is_insecure);
        let total = global.duration("total-timeout");
        let dial = if total.is_zero() { DIAL_TIMEOUT } else { total.min(DIAL_TIMEOUT) };
        let limits = Limits { member: global.duration("timeout"), total };
        let transport = Transport::new(tls, server_name, dial);
        let debug = global.is_on("debug").then(|| self.ui.clone());
        Ok(Client::new(transport, endpoints, self.user()?, limits, debug))
    }

    /// The value of `--endpoints`, of one of its aliases, or of their variables.
    fn endpoints(&self) -> String {
        let names = ["endpoints", "endpoint", "peers"];
        let value = names.iter().map(|name| self.setting(name)).find(|value| !value.is_empty());
        value.unwrap_or_else(|| ENDPOINTS.to_owned())
    }

    fn user(&self) -> Outcome<Option<(String, String)>> {
        let user = self.setting("username");
        match split_login(&user, "") {
            _ if user.is_empty() => Ok(None),
            (name, Some(password)) => Ok(Some((name.to_owned(), password.to_owned()))),
            (name, None) => Ok(Some((name.to_owned(), ask_password(&self.ui, "Password: ")?))),
        }
    }

    /// A global flag's value, falling back to its variable and then to the empty string.
    fn setting(&self, flag: &str) -> String {
        match self.global.text(flag) {
            "" => variable(flag).unwrap_or_default(),
            value => value.to_owned(),
        }
    }
}

/// The value of a flag's environment variable, unless it is unset or empty.
fn variable(flag: &str) -> Option<String> {
    let value = crate::cli::variable_of(flag)?;
    let text = value.to_string_lossy();
    let text =
        if flag == "username" { secret_in_variable(&text) } else { strip_line_ending(&text) };
    Some(text.to_owned())
}
