//! Asks which cluster is behind some endpoints. Addresses cannot show that, because one cluster has many.

use futures::future::select_ok;
use quorate_client::{Client, ClientError, Config, Patience};

/// The ID of the cluster that responds first. The error is the last endpoint's.
pub(super) async fn cluster_id(config: &Config) -> Result<u64, String> {
    if config.endpoints.is_empty() {
        return Err("no endpoint is set".to_owned());
    }
    let asked = config.endpoints.iter().map(|endpoint| Box::pin(ask(config, endpoint)));
    select_ok(asked).await.map(|(id, _)| id).map_err(|error| error.to_string())
}

/// Whether both respond, as different clusters.
pub(super) async fn are_different(one: &Config, other: &Config) -> bool {
    matches!(tokio::try_join!(cluster_id(one), cluster_id(other)), Ok((one, other)) if one != other)
}

async fn ask(config: &Config, endpoint: &str) -> Result<u64, ClientError> {
    let config = Config {
        endpoints: vec![endpoint.to_owned()],
        request_timeout: Some(config.dial_timeout),
        patience: Patience::OneRound,
        ..config.clone()
    };
    // Logging in needs a quorum. Only some releases of etcd need it for the status.
    match id_in_status(Config { credentials: None, ..config.clone() }).await {
        Err(error) if error.etcd().is_some() && config.credentials.is_some() => {
            id_in_status(config).await
        }
        outcome => outcome,
    }
}

async fn id_in_status(config: Config) -> Result<u64, ClientError> {
    let status = Client::connect(config).await?.maintenance().status().await?;
    Ok(status.header.unwrap_or_default().cluster_id)
}
