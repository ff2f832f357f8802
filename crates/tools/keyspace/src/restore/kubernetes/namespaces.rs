//! Keeps a restore out of namespaces that are missing or being deleted.

use std::collections::BTreeSet;

use super::{Item, Registry};
use crate::Result;
use crate::restore::review::{Finding, Review, name_keys};

/// Checks the restored Namespace objects whose deletion had been requested in the source.
pub async fn check_restored(registry: &Registry, review: &mut Review) -> Result<()> {
    for item in registry.items.iter().filter(|item| item.kind == "Namespace" && item.is_terminating)
    {
        let name = item
            .key
            .rsplit(|byte| *byte == b'/')
            .next()
            .unwrap_or_default()
            .escape_ascii()
            .to_string();
        let finding = Finding::new(
            format!(
                "namespace {name} is terminating in this state, so Kubernetes will delete it again"
            ),
            format!(
                "Use an earlier state. `history --namespace {name}` prints the exact revision."
            ),
        );
        let is_active =
            registry.object(&item.key).await?.is_some_and(|now| now.deletion_time().is_none());
        let is_inside =
            |other: &Item| other.key == item.key || registry.namespace_of(other) == Some(&*name);
        // Every state of a whole cluster includes the namespaces whose deletion is stuck.
        if is_active || registry.items.iter().all(is_inside) {
            review.blockers.push(finding);
        } else {
            review.warnings.push(finding);
        }
    }
    Ok(())
}

/// Checks the namespaces that get objects, but are not themselves restored.
pub async fn check_others(registry: &Registry, review: &mut Review) -> Result<()> {
    let created = registry.items.iter().filter(|item| item.is_created);
    let names: BTreeSet<_> = created.filter_map(|item| registry.namespace_of(item)).collect();
    let mut missing = Vec::new();
    for name in names {
        let key = registry.key(&format!("namespaces/{name}"));
        if registry.keys.contains(&key) {
            continue;
        }
        let stored = registry.live.get(&key).await?;
        match stored.map(|kv| registry.encryption.decode(&key, &kv.value)) {
            None => missing.push(key),
            Some(Some(object)) if object.deletion_time().is_some() => {
                review.blockers.push(Finding::still_terminating(name));
            }
            Some(_) => {}
        }
    }
    if !missing.is_empty() {
        review.blockers.push(Finding::new(
            format!("the namespace of some objects does not exist: {}", name_keys(&missing)),
            "Restore it with them, or create it first.",
        ));
    }
    Ok(())
}
