//! Asks which cluster is behind some endpoints. Addresses cannot show that, because one cluster has many.

use futures::future::select_ok;
use futures::stream::{FuturesUnordered, StreamExt};
use quorate_client::{Client, ClientError, Config, Patience};

/// The ID of the cluster that responds first. The error is the last endpoint's.
pub(super) async fn cluster_id(config: &Config) -> Result<u64, String> {
    if config.endpoints.is_empty() {
        return Err("no endpoint is set".to_owned());
    }
    let asked = config.endpoints.iter().map(|endpoint| Box::pin(ask(config, endpoint)));
    select_ok(asked).await.map(|(id, _)| id).map_err(|error| error.to_string())
}

/// Whether one of the endpoints belongs to the cluster with this ID, or `None` if none responds. After a recovery, old members
/// may still serve the replaced cluster at the other endpoints.
pub(super) async fn reaches(config: &Config, id: u64) -> Option<bool> {
    let mut asked =
        FuturesUnordered::from_iter(config.endpoints.iter().map(|url| ask(config, url)));
    let mut verdict = None;
    while let Some(response) = asked.next().await {
        match response {
            Ok(found) if found == id => return Some(true),
            Ok(_) => verdict = Some(false),
            Err(_) => {}
        }
    }
    verdict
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
