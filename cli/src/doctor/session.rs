//! The connection that `doctor` examines a cluster through.

use std::time::Duration;

use clap::ValueEnum;
use quorate_client::{Client, Config, Patience};
use quorate_context::connection::{Chosen, ConnectionError, ConnectionFlags, Intent};
use quorate_context::{Context, Error, Result};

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
    /// After the inner error, this host can still be examined. After the outer one, that would give a verdict on a cluster that
    /// may not be meant.
    pub async fn open(context: &Context) -> Result<Result<Self>> {
        let mut connection = context.connection.clone();
        if connection.flags().lacks_password() {
            // Before the prompt, because its failure is only an inner error.
            if let Err(error @ ConnectionError::TwoClusters { .. }) =
                connection.choose(Intent::Watch).await
            {
                return Err(unusable(error));
            }
            match quorate_ctl::ask_password(&context.ui, "Password: ") {
                Ok(password) => connection = connection.with_password(password),
                Err(failure) => return Ok(Err(Error::new(UNKNOWN, failure.text))),
            }
        }
        match connection.choose(Intent::Watch).await {
            Ok(chosen) => Ok(Self::connect(chosen, &connection.flags(), context).await),
            Err(error @ ConnectionError::TwoClusters { .. }) => Err(unusable(error)),
            Err(error) => Ok(Err(unusable(error))),
        }
    }

    async fn connect(chosen: &Chosen, flags: &ConnectionFlags, context: &Context) -> Result<Self> {
        if !flags.is_local() {
            chosen.target.notes.iter().for_each(|note| context.ui.note(note));
        }
        let config =
            Config { patience: Patience::UntilTimeout, ..chosen.config().map_err(unusable)? };
        let client = Client::connect(config).await;
        Ok(Self {
            client: client.map_err(|error| Error::new(UNKNOWN, error.message()))?,
            metrics_urls: chosen.metrics_urls(),
            timeout: flags.etcdctl.command_timeout.unwrap_or(REQUEST_TIMEOUT),
            context: context.clone(),
        })
    }
}

fn unusable(error: ConnectionError) -> Error {
    error.into_error(UNKNOWN)
}
