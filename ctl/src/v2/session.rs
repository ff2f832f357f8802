//! From the global flags and their variables to a client. The only place of the v2 commands that reads the environment.

use super::arguments::Given;
use super::client::{Client, Limits};
use super::endpoint::Endpoint;
use super::error::{CallError, Ending, Outcome, exit};
use super::tls::{Files, Tls};
use super::transport::Wire;
use crate::terminal::print_error;
use std::time::Duration;

/// Where members listen by default; 4001 was etcd's port before 2.0.
const ENDPOINTS: &str = "http://127.0.0.1:2379,http://127.0.0.1:4001";

/// Longest wait for a connection.
const DIAL_TIMEOUT: Duration = Duration::from_secs(30);

/// What every command gets.
pub struct Session {
    /// The name we were called by.
    pub program: &'static str,
    pub global: Given,
    /// The command's own flags and arguments.
    pub given: Given,
}

impl Session {
    /// The format of answers.
    pub fn format(&self) -> &str {
        self.global.text("output")
    }

    /// The arguments as text, if there are as many as the command takes.
    ///
    /// # Errors
    /// There are more or fewer; `usage` says what is wanted.
    pub fn expect_words(&self, count: usize, usage: &str) -> Outcome<Vec<String>> {
        let words = &self.given.words;
        match words.len() == count {
            true => Ok(words.iter().map(|word| word.to_string_lossy().into_owned()).collect()),
            false => Err(Ending::new(exit::ARGUMENTS, usage)),
        }
    }

    /// A client that has asked the cluster for its members, unless it must not.
    ///
    /// # Errors
    /// Flags that cannot be used, or no way to a member.
    pub async fn client(&self) -> Outcome<Client> {
        let mut client = self.client_as_given().await?;
        let is_debug = self.global.is_on("debug");
        if !self.global.is_on("no-sync") {
            if is_debug {
                let endpoints = client.endpoints(",");
                print_error(format!("start to sync cluster using endpoints({endpoints})"));
            }
            match client.sync().await {
                Err(error @ CallError::NoEndpoints) => {
                    let hint = format!(
                        "etcd cluster has no published client endpoints.\nTry '--no-sync' if you want to access \
                         non-published client endpoints({}).",
                        client.endpoints(",")
                    );
                    print_error(hint);
                    return Err(Ending::failed(exit::SERVER, &error));
                }
                Err(error) if error.is_connection() => {
                    return Err(Ending::failed(exit::CONNECTION, &error));
                }
                // A member that does not tell may still serve the command.
                Ok(()) | Err(_) => {}
            }
            if is_debug {
                print_error(format!("got endpoints({}) after sync", client.endpoints(",")));
            }
        }
        if is_debug {
            print_error(format!("Cluster-Endpoints: {}", client.endpoints(", ")));
        }
        Ok(client)
    }

    /// A client of the endpoints as they were given.
    ///
    /// # Errors
    /// Flags that cannot be used.
    pub async fn client_as_given(&self) -> Outcome<Client> {
        let global = &self.global;
        let domain = self.setting("discovery-srv");
        let takes_insecure =
            global.is_on("insecure-discovery") || variable("insecure-discovery").is_some();
        let tls = Tls::new(Files {
            ca: self.setting("ca-file"),
            cert: self.setting("cert-file"),
            key: self.setting("key-file"),
        })?;
        let mut texts = Vec::new();
        if !domain.is_empty() {
            let service = variable("discovery-srv-name").unwrap_or_default();
            texts = crate::discovery::look_up(&domain, &service, takes_insecure)
                .await
                .map_err(|failure| Ending::new(exit::ARGUMENTS, failure.text))?;
        }
        if texts.is_empty() {
            texts = quorate_input::tidy_list(&self.endpoints()).map(str::to_owned).collect();
        }
        let endpoints = texts.iter().map(|text| Endpoint::parse(text, tls.is_wanted()));
        let endpoints = endpoints.collect::<Result<Vec<_>, _>>();
        let endpoints = endpoints.map_err(|reason| Ending::new(exit::ARGUMENTS, reason))?;
        if endpoints.is_empty() {
            return Err(Ending::new(exit::ARGUMENTS, "--endpoints names no member"));
        }
        // Who does not trust DNS wants a certificate of the domain, whatever host a record names.
        let server_name = Some(domain).filter(|domain| !domain.is_empty() && !takes_insecure);
        let total = global.duration("total-timeout");
        let dial = if total.is_zero() { DIAL_TIMEOUT } else { total.min(DIAL_TIMEOUT) };
        let limits = Limits { member: global.duration("timeout"), total };
        let wire = Wire::new(tls, server_name, dial);
        Ok(Client::new(wire, endpoints, self.user()?, limits, global.is_on("debug")))
    }

    /// The endpoints by whichever flag or variable names them.
    fn endpoints(&self) -> String {
        let names = ["endpoints", "endpoint", "peers"];
        let given = names.iter().map(|name| self.setting(name)).find(|value| !value.is_empty());
        given.unwrap_or_else(|| ENDPOINTS.to_owned())
    }

    fn user(&self) -> Outcome<Option<(String, String)>> {
        let user = self.setting("username");
        match user.split_once(':') {
            _ if user.is_empty() => Ok(None),
            Some((name, password)) => Ok(Some((name.to_owned(), password.to_owned()))),
            None => {
                let password = ask_password("Password: ")?;
                Ok(Some((user, password)))
            }
        }
    }

    /// A global flag, else its variable, else nothing.
    fn setting(&self, flag: &str) -> String {
        match self.global.text(flag) {
            "" => variable(flag).unwrap_or_default(),
            value => value.to_owned(),
        }
    }
}

/// Asks for a password without showing it.
///
/// # Errors
/// Nobody can be asked, or the prompt was interrupted.
pub fn ask_password(prompt: &str) -> Outcome<String> {
    crate::password::ask(prompt).map_err(|failure| Ending::new(failure.code, failure.text))
}

/// The variable of a flag, if it is set to something.
fn variable(flag: &str) -> Option<String> {
    let value = crate::cli::variable_of(flag)?;
    Some(value.to_string_lossy().trim_end_matches(['\r', '\n']).to_owned())
}
