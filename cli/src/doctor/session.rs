//! The connection that `doctor` examines a cluster through.

use std::time::Duration;

use clap::ValueEnum;
use quorate_client::{Client, Config, Patience};
use quorate_context::connection::{ConnectionError, Intent};
use quorate_context::{Context, Error, Result};

use super::endpoints;

/// The exit code if the cluster could not be checked. It cannot be 1 or 2, which monitoring systems interpret as
/// warning and critical.
pub const UNKNOWN: u8 = 3;

/// The default of `--command-timeout`. A member that takes longer counts as not responding, as in the dashboard.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    #[default]
    #[value(alias = "text")]
    Simple,
    Json,
}

pub(super) struct Session {
    pub context: Context,
    pub client: Client,
    pub metrics_urls: Vec<String>,
    /// For the polling of each member.
    pub timeout: Duration,
}

impl Session {
    pub async fn open(context: &Context) -> Result<Self> {
        let mut connection = context.connection.clone();
        if connection.flags().lacks_password() {
            let password = quorate_ctl::ask_password(&context.ui, "Password: ")
                .map_err(|failure| Error::new(UNKNOWN, failure.text))?;
            connection = connection.with_password(password);
        }
        if let Some(flags) = endpoints::of_local_members(&connection).await {
            context
                .ui
                .note(format!("using this host's members at {}", flags.endpoints().join(", ")));
            connection = connection.with_flags(flags);
        }
        let unusable = |error: ConnectionError| error.into_error(UNKNOWN);
        let chosen = connection.choose(Intent::Watch).await.map_err(unusable)?;
        if !connection.flags().is_local() {
            chosen.target.notes.iter().for_each(|note| context.ui.note(note));
        }
        let config =
            Config { patience: Patience::UntilTimeout, ..chosen.config().map_err(unusable)? };
        let client = Client::connect(config).await;
        Ok(Self {
            client: client.map_err(|error| Error::new(UNKNOWN, error.message()))?,
            metrics_urls: chosen.metrics_urls(),
            timeout: connection.flags().etcdctl.command_timeout.unwrap_or(REQUEST_TIMEOUT),
            context: context.clone(),
        })
    }
}
