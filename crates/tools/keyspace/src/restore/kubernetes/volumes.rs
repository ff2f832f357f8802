//! Checks that restored claims and volumes find each other.
//!
//! Kubernetes marks a bound claim as Lost if its volume is gone, or names the UID of another claim (`syncBoundClaim` in
//! `pkg/controller/volume/persistentvolume`). It deletes the data of a volume whose claim is gone, if the volume's reclaim
//! policy is `Delete`.

use std::collections::{HashMap, HashSet};
use std::fmt;

use bytes::Bytes;
use quorate_kubernetes::Object;

use super::{Item, Registry};
use crate::Result;
use crate::restore::review::{Finding, Review, name_keys};

/// The other end of a claim or a volume that was bound.
pub enum Binding {
    Claim {
        volume: String,
    },
    /// A volume whose data is deleted with its claim. `claim` is `NAMESPACE/NAME`.
    DeletableVolume {
        claim: String,
        uid: String,
    },
}

impl Binding {
    pub fn of(object: &Object) -> Option<Self> {
        let spec = &object.json()["spec"];
        let claim = |field: &str| spec["claimRef"][field].as_str();
        if object.json()["status"]["phase"] != "Bound" {
            return None;
        }
        match object.kind() {
            "PersistentVolumeClaim" => {
                Some(Self::Claim { volume: spec["volumeName"].as_str()?.to_owned() })
            }
            "PersistentVolume" if spec["persistentVolumeReclaimPolicy"] == "Delete" => {
                Some(Self::DeletableVolume {
                    claim: format!("{}/{}", claim("namespace")?, claim("name")?),
                    uid: claim("uid")?.to_owned(),
                })
            }
            _ => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostClaim {
    pub key: Bytes,
    pub volume: String,
    /// Continues a sentence about the volume.
    pub reason: &'static str,
}

impl fmt::Display for LostClaim {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { key, volume, reason } = self;
        write!(formatter, "{}: its volume {} {reason}", key.escape_ascii(), volume.escape_debug())
    }
}

impl LostClaim {
    /// Names each of `claims` on a line. `None` if there are none.
    pub(crate) fn finding(heading: &str, claims: &[Self]) -> Option<Finding> {
        if claims.is_empty() {
            return None;
        }
        let lines = String::from_iter(claims.iter().map(|claim| format!("\n  {claim}")));
        let hint = "Their data is not in etcd. Create each volume again from a storage snapshot, under the same name. To start with an empty volume instead, delete the claim and create it again.";
        Some(Finding::new(format!("{heading}:{lines}"), hint))
    }
}

pub async fn check(registry: &Registry, review: &mut Review) -> Result<()> {
    let heading = "these claims will come back as Lost, so their Pods cannot start";
    review.warnings.extend(LostClaim::finding(heading, &lost_claims(registry).await?));
    let restored: HashMap<&Bytes, &Item> =
        registry.items.iter().map(|item| (&item.key, item)).collect();
    let mut unclaimed = Vec::new();
    for item in &registry.items {
        let Some(Binding::DeletableVolume { claim, uid }) = &item.binding else { continue };
        let key = registry.key(&format!("persistentvolumeclaims/{claim}"));
        let is_other = match (restored.get(&key), registry.live.get(&key).await?) {
            (Some(claim), _) => !claim.is_opaque() && claim.uid != *uid,
            (None, Some(kv)) => {
                registry.encryption.decode(&key, &kv.value).is_some_and(|claim| claim.uid() != uid)
            }
            (None, None) => true,
        };
        if is_other {
            unclaimed.push(item.key.clone());
        }
    }
    if !unclaimed.is_empty() {
        review.blockers.push(Finding::new(
            format!(
                "Kubernetes would delete the data of volumes whose claim is gone: {}",
                name_keys(&unclaimed)
            ),
            "Restore their claims first, or with them.",
        ));
    }
    Ok(())
}

/// The restored claims whose volume is neither restored too, nor still theirs.
pub async fn lost_claims(registry: &Registry) -> Result<Vec<LostClaim>> {
    let restored: HashSet<&Bytes> = registry.items.iter().map(|item| &item.key).collect();
    let mut lost = Vec::new();
    for item in &registry.items {
        let Some(Binding::Claim { volume }) = &item.binding else { continue };
        let key = registry.key(&format!("persistentvolumes/{volume}"));
        if restored.contains(&key) {
            continue;
        }
        let reason = match registry.live.get(&key).await? {
            Some(kv) => registry
                .encryption
                .decode(&key, &kv.value)
                .and_then(|volume| why_unusable(&volume, &item.uid)),
            None => Some("no longer exists"),
        };
        lost.extend(reason.map(|reason| LostClaim {
            key: item.key.clone(),
            volume: volume.clone(),
            reason,
        }));
    }
    Ok(lost)
}

fn why_unusable(volume: &Object, claim_uid: &str) -> Option<&'static str> {
    let spec = &volume.json()["spec"];
    let is_released = volume.json()["status"]["phase"] == "Released";
    let is_reclaimed = is_released && spec["persistentVolumeReclaimPolicy"] == "Delete";
    if is_reclaimed || is_released && volume.deletion_time().is_some() {
        Some("is being deleted")
    } else if spec["claimRef"].is_object() && spec["claimRef"]["uid"] != claim_uid {
        Some("is reserved for another claim")
    } else {
        None
    }
}
