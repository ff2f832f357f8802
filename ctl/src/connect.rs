//! Builds a client from the global flags: endpoints, TLS and credentials, including the password
//! prompt.

use crate::cli::Global;
use crate::failure::{Failure, Outcome, exit};
use crate::print::Printer;
use quorate_advice::Place;
use quorate_client::{Client, Config, Credentials, Patience, Tls};
use quorate_cluster::connection::Target;
use quorate_context::Ui;
use std::path::{Path, PathBuf};

/// The context of every online command. The client connects on first use.
pub struct Session {
    pub flags: Global,
    /// Requests time out after `--command-timeout`.
    pub client: Client,
    /// How the cluster was chosen, if the flags did not name it.
    pub target: Target,
    pub printer: Printer,
    /// `quorate ctl`, or the name of the symlink that it was invoked through.
    pub program: &'static str,
}

impl Session {
    /// Creates the client, which connects on first use.
    ///
    /// # Errors
    /// Invalid flags: an unknown format, an unreadable certificate, or no endpoints.
    pub async fn open(mut flags: Global, program: &'static str) -> Outcome<Session> {
        let printer = Printer::from_flags(&flags, program)?;
        let endpoints = crate::discovery::endpoints(&flags).await?;
        let config = config(&flags, endpoints)?;
        let target = choose_target(&flags, &config).await?;
        if flags.metrics_urls.is_empty() {
            flags.metrics_urls = target.metrics_urls().to_vec();
        }
        let client = connect(target.apply(config)).await?;
        Ok(Session { flags, client, target, printer, program })
    }

    /// Whether to suggest `--local`: the default endpoint was used, and the member on this host
    /// needs other connection settings.
    pub async fn would_need_local(&self) -> bool {
        let used_default = !self.flags.has_endpoints && self.target.member.is_none();
        used_default && Target::would_differ(self.client.config()).await
    }

    pub fn ui(&self) -> &Ui {
        &self.flags.ui
    }

    pub fn place(&self) -> &Place {
        &self.flags.place
    }

    /// The endpoints as given.
    pub fn endpoints(&self) -> Vec<String> {
        self.client.endpoints()
    }
}

/// Creates a client. As in etcdctl, an empty endpoint list is a connection error, not an invalid
/// argument.
pub async fn connect(config: Config) -> Outcome<Client> {
    if config.endpoints.iter().all(|list| quorate_input::split_list(list).next().is_none()) {
        return Err(Failure::new(exit::BAD_CONNECTION, "etcdclient: no available endpoints"));
    }
    Ok(Client::connect(config).await?)
}

/// With `--local`, selects this host's member. Without endpoints, `doctor` and `du` may select it
/// too. The default `Target` leaves the connection flags as they are.
async fn choose_target(flags: &Global, config: &Config) -> Outcome<Target> {
    let chosen = match (flags.local, flags.has_endpoints) {
        (true, true) => {
            return Err(Failure::bad_args(
                "--local cannot be combined with --endpoints, --discovery-srv or their variables",
            ));
        }
        (true, false) => Target::local().await,
        (false, false) if flags.detects => Target::choose_quietly(config).await,
        (false, _) => return Ok(Target::default()),
    };
    let target = chosen.map_err(|error| Failure {
        hint: error.hint().render(&flags.place),
        ..Failure::new(exit::BAD_CONNECTION, error.to_string())
    })?;
    // With --local, the operator asked for this member, and a script expects no extra output.
    if !flags.local {
        target.notes.iter().for_each(|note| flags.ui.note(note));
    }
    Ok(target)
}

fn config(flags: &Global, endpoints: Vec<String>) -> Outcome<Config> {
    let mut config = Config {
        dial_timeout: flags.dial_timeout,
        request_timeout: Some(flags.command_timeout()),
        keepalive_time: flags.keepalive_time,
        keepalive_timeout: flags.keepalive_timeout,
        tls: tls(flags, &endpoints)?,
        credentials: credentials(flags)?,
        patience: Patience::UntilTimeout,
        endpoints,
        ..Config::default()
    };
    if let Ok(limit @ 1..) = usize::try_from(flags.max_request_bytes) {
        config.send_limit_bytes = limit;
    }
    if let Ok(limit @ 1..) = usize::try_from(flags.max_recv_bytes) {
        config.receive_limit_bytes = limit;
    }
    Ok(config)
}

fn tls(flags: &Global, endpoints: &[String]) -> Outcome<Option<Tls>> {
    let (cert, key, ca) = (&flags.cert, &flags.key, &flags.cacert);
    for (name, value) in [("cert", cert), ("key", key), ("cacert", ca)] {
        if value.as_ref().is_some_and(|path| path.is_empty()) {
            return Err(Failure::bad_args(format!("empty string is passed to --{name} option")));
        }
    }
    if cert.is_some() != key.is_some() {
        let (key, cert) = (key.as_deref().unwrap_or(""), cert.as_deref().unwrap_or(""));
        let text = format!("KeyFile and CertFile must both be present[key: {key}, cert: {cert}]");
        return Err(Failure::bad_args(text));
    }
    [cert, key, ca].into_iter().flatten().try_for_each(|path| check_readable(Path::new(path)))?;
    // An endpoint without a scheme uses TLS if and only if TLS is configured. Skipping verification
    // does not count as configuring it.
    let is_https = endpoints.iter().any(|text| text.starts_with("https:"));
    // Rejecting insecure SRV records implies TLS. A certificate must name the host in the SRV
    // record, not the domain. The same holds for etcdctl: it sets the domain as the TLS server
    // name, but the host name of each address overrides that setting.
    let is_secure_domain = !flags.insecure_discovery && !flags.discovery_srv.is_empty();
    let uses_tls = cert.is_some()
        || ca.is_some()
        || is_secure_domain
        || !flags.insecure_transport
        || (flags.insecure_skip_tls_verify && is_https);
    Ok(uses_tls.then(|| Tls {
        ca: ca.clone().map(PathBuf::from),
        cert: cert.clone().map(PathBuf::from),
        key: key.clone().map(PathBuf::from),
        server_name: None,
        skip_verify: flags.insecure_skip_tls_verify,
    }))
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

fn credentials(flags: &Global) -> Outcome<Option<Credentials>> {
    if !flags.auth_jwt_token.is_empty() {
        return Ok(Some(Credentials::Token(flags.auth_jwt_token.clone())));
    }
    user_password(&flags.ui, &flags.user, &flags.password)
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
