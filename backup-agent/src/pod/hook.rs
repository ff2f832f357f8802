//! The chart's hook, which runs before every installation, upgrade, rollback and Argo CD sync. If it
//! fails, nothing is applied.
//!
//! The templates cannot see the cluster under Argo CD, so everything that depends on it is decided here.

use quorate_recovery::chart::{Kubernetes, Release};
use quorate_recovery::error::{RecoveryError, Result};

use super::installed::Installed;
use super::shrink::shrink;
use super::{Proposal, rollout, secrets};

pub async fn hook(release: &Release, proposal: &Proposal) -> Result<()> {
    let api = &Kubernetes::in_cluster(release)?;
    secrets::protect(api, release).await?;
    let Some(installed) = Installed::read(api, release).await? else {
        check_name(api, release, proposal).await?;
        return secrets::provide(api, release, proposal, false).await;
    };
    // This comes first, because a certificate for another clusterDomain would cut the members off.
    check_fixed_settings(api, proposal).await?;
    secrets::provide(api, release, proposal, installed.is_serving()).await?;
    if installed.pod_checksum.as_ref() != Some(&proposal.pod_checksum) {
        Box::pin(rollout::check(api, release, proposal, &installed)).await?;
    }
    Box::pin(shrink(api, release, proposal.replicas)).await
}

/// Under a new name, the chart would delete the members and found an empty cluster.
async fn check_name(api: &Kubernetes, release: &Release, proposal: &Proposal) -> Result<()> {
    let helm_release = proposal.owner.split('/').next();
    for set in api.stateful_sets("app.kubernetes.io/name=quorate").await? {
        let name = set["metadata"]["name"].as_str();
        let is_ours = match set["metadata"]["annotations"]["quorate/owner"].as_str() {
            Some(owner) => owner == proposal.owner,
            // Chart 0.1.0 recorded no owner, and always used the release's name.
            None => name == helm_release,
        };
        if let Some(name) = name.filter(|_| is_ours) {
            return Err(RecoveryError::refused(
                format!(
                    "cannot rename {name} to {}: its volumes would be left behind",
                    release.name
                ),
                format!("Set fullnameOverride={name}, or start a new release from a backup."),
            ));
        }
    }
    Ok(())
}

async fn check_fixed_settings(api: &Kubernetes, proposal: &Proposal) -> Result<()> {
    if api.record().await?.cluster_id.is_none() {
        return Ok(());
    }
    let config_map = api.config_map().await?.unwrap_or_default();
    for (name, value) in &proposal.fixed {
        if let Some(old) = config_map["data"][name].as_str().filter(|old| old != value) {
            return Err(RecoveryError::refused(
                format!("{name} must stay {old}: old and new pods could not connect to each other"),
                "To change it, start a release under a new name from a backup.",
            ));
        }
    }
    Ok(())
}
