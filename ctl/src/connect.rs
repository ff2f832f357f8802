//! Builds a command's client, with etcdctl's checks, messages and password prompt.

use crate::cli::Global;
use crate::failure::{Failure, Outcome, exit};
use crate::print::Printer;
use quorate_advice::Place;
use quorate_client::{Client, Config, Credentials, Patience};
use quorate_context::connection::{ConnectionError, EtcdctlFlags, Intent};
use quorate_context::{Context, Ui};
use std::path::Path;
use std::time::Duration;

/// What every online command has. The client connects on first use.
pub struct Session {
    pub context: Context,
    /// Requests time out after `--command-timeout`.
    pub client: Client,
    /// As given or detected.
    pub metrics_urls: Vec<String>,
    pub printer: Printer,
    /// `quorate ctl`, or the name of the symlink that it was invoked through.
    pub program: &'static str,
}

impl Session {
    /// # Errors
    /// Invalid flags: an unknown format, an unreadable certificate, or no endpoints.
    pub async fn open(
        global: &Global,
        context: &Context,
        intent: Intent,
        program: &'static str,
    ) -> Outcome<Session> {
        let mut context = context.clone();
        let printer = Printer::new(&context.ui, &global.write_out, global.hex, program)?;
        let flags = context.connection.flags();
        check_tls_files(&flags.etcdctl)?;
        if flags.lacks_password() {
            let password = crate::input::ask_password(&context.ui, "Password: ")?;
            context.connection = context.connection.with_password(password);
        }
        let failure = |error| failure_of(error, &context.place);
        let chosen = context.connection.choose(intent).await.map_err(failure)?;
        // A person must see which cluster was detected, and a script gets what etcdctl prints.
        let is_read = context.ui.is_stderr_terminal() || intent == Intent::Watch;
        if chosen.target.member.is_none() || (is_read && !flags.is_local()) {
            chosen.target.notes.iter().for_each(|note| context.ui.note(note));
        }
        let config =
            Config { patience: Patience::UntilTimeout, ..chosen.config().map_err(failure)? };
        let metrics_urls = chosen.metrics_urls();
        let client = connect(config).await?;
        Ok(Session { context, client, metrics_urls, printer, program })
    }

    pub fn ui(&self) -> &Ui {
        &self.context.ui
    }

    pub fn place(&self) -> &Place {
        &self.context.place
    }

    /// The endpoints as given.
    pub fn endpoints(&self) -> Vec<String> {
        self.client.endpoints()
    }

    pub fn command_timeout(&self) -> Duration {
        self.client.config().request_timeout.unwrap_or_default()
    }
}

fn failure_of(error: ConnectionError, place: &Place) -> Failure {
    let code = match error {
        ConnectionError::Discovery(_) => exit::ERROR,
        ConnectionError::Target(_) | ConnectionError::TwoClusters { .. } => exit::BAD_CONNECTION,
        _ => exit::BAD_ARGS,
    };
    let hint = error.hint().map(|hint| hint.render(place)).unwrap_or_default();
    Failure { hint, ..Failure::new(code, error.to_string()) }
}

/// Creates a client. As in etcdctl, an empty endpoint list is a connection error, not an invalid
/// argument.
pub async fn connect(config: Config) -> Outcome<Client> {
    if config.endpoints.iter().all(|list| quorate_input::split_list(list).next().is_none()) {
        return Err(Failure::new(exit::BAD_CONNECTION, "etcdclient: no available endpoints"));
    }
    Ok(Client::connect(config).await?)
}

fn check_tls_files(flags: &EtcdctlFlags) -> Outcome {
    let EtcdctlFlags { cert, key, cacert, .. } = flags;
    for (name, value) in [("cert", cert), ("key", key), ("cacert", cacert)] {
        if value.as_ref().is_some_and(|path| path.as_os_str().is_empty()) {
            return Err(Failure::bad_args(format!("empty string is passed to --{name} option")));
        }
    }
    if cert.is_some() != key.is_some() {
        let [key, cert] = [key, cert].map(|it| it.as_deref().unwrap_or(Path::new("")).display());
        let text = format!("KeyFile and CertFile must both be present[key: {key}, cert: {cert}]");
        return Err(Failure::bad_args(text));
    }
    [cert, key, cacert].into_iter().flatten().try_for_each(|path| check_readable(path))
}

/// Fails with Go's error message if the file cannot be opened.
fn check_readable(path: &Path) -> Outcome {
    match std::fs::File::open(path) {
        Ok(_) => Ok(()),
        // Under `kubectl quorate`, the file may exist only in the plugin's memory.
        Err(_) if quorate_client::relay::read(path).is_ok() => Ok(()),
        Err(error) => {
            let text = format!("open {}: {}", path.display(), crate::go::io_text(&error));
            Err(Failure::bad_args(text))
        }
    }
}

/// Takes the password from `password`, from `name:password`, or from a prompt.
pub fn user_password(ui: &Ui, user: &str, password: &str) -> Outcome<Option<Credentials>> {
    if user.is_empty() {
        return Ok(None);
    }
    let (user, password) = quorate_input::split_login(user, password);
    let password = match password {
        Some(password) => password.to_owned(),
        None => crate::input::ask_password(ui, "Password: ")?,
    };
    // With an empty password, etcd's client skips authentication and sends anonymous requests.
    if password.is_empty() {
        return Ok(None);
    }
    Ok(Some(Credentials::Password { user: user.to_owned(), password }))
}
