//! Turns the stored objects of a namespace into manifests that `kubectl apply` accepts.
//!
//! The manifests hold what users declared. What the cluster assigned or generated is left for it to create again.

use std::collections::HashSet;

use serde_json::Value;

use crate::Object;

/// Metadata that the API server assigns, or that refers to UIDs which a new object does not get back.
const ASSIGNED_METADATA: [&str; 8] = [
    "uid",
    "resourceVersion",
    "generation",
    "creationTimestamp",
    "selfLink",
    "managedFields",
    "ownerReferences",
    "generateName",
];

/// Annotations that describe the old object's state.
const ASSIGNED_ANNOTATIONS: [&str; 5] = [
    "kubectl.kubernetes.io/last-applied-configuration",
    "deployment.kubernetes.io/revision",
    "kubernetes.io/service-account.uid",
    "pv.kubernetes.io/bind-completed",
    "pv.kubernetes.io/bound-by-controller",
];

/// These kinds are applied first and in this order, because the pods of other kinds need them or are restricted by them.
const FIRST_KINDS: [&str; 10] = [
    "Namespace",
    "NetworkPolicy",
    "LimitRange",
    "ServiceAccount",
    "Secret",
    "ConfigMap",
    "PersistentVolumeClaim",
    "Role",
    "RoleBinding",
    "Service",
];

#[derive(Debug, Default)]
pub struct Export {
    /// In the order in which to apply them.
    pub manifests: Vec<Manifest>,
    /// The objects that must not be applied, each with the reason.
    pub omitted: Vec<(Object, &'static str)>,
}

#[derive(Debug)]
pub struct Manifest {
    pub object: Object,
    /// The paths of the stored fields that the manifest lacks, because their names are unknown.
    pub lost_fields: Vec<String>,
    /// What the operator must know or do.
    pub notes: Vec<&'static str>,
}

impl Export {
    pub fn new(objects: Vec<Object>) -> Self {
        let has_selector = |object: &&Object| {
            is(object, "v1", "Service") && object.json["spec"]["selector"].is_object()
        };
        let selecting_services =
            objects.iter().filter(has_selector).map(|service| service.name().to_owned());
        let selecting_services: HashSet<String> = selecting_services.collect();
        let mut export = Self::default();
        for object in objects {
            match reason_to_omit(&object, &selecting_services) {
                Some(reason) => export.omitted.push((object, reason)),
                None => export.manifests.push(clean(object)),
            }
        }
        export.manifests.sort_by_key(|manifest| match manifest.object.kind() {
            // A new quota rejects all objects that it covers until its usage has been computed.
            "ResourceQuota" => usize::MAX,
            kind => FIRST_KINDS.iter().take_while(|first| **first != kind).count(),
        });
        export
    }
}

fn is(object: &Object, api_version: &str, kind: &str) -> bool {
    (object.text("/apiVersion"), object.kind()) == (api_version, kind)
}

fn reason_to_omit(object: &Object, selecting_services: &HashSet<String>) -> Option<&'static str> {
    const GENERATED: &str = "that Kubernetes creates again";
    const FINISHED: &str = "that had finished and would run again";
    let has_controller =
        object.list("/metadata/ownerReferences").iter().any(|owner| owner["controller"] == true);
    let has_ended = |condition: &Value| {
        (condition["type"] == "Complete" || condition["type"] == "Failed")
            && condition["status"] == "True"
    };
    match (object.text("/apiVersion"), object.kind()) {
        _ if object.deletion_time().is_some() => Some("whose deletion had already been requested"),
        // A controller could create these again, but not with the same data.
        ("v1", "Namespace" | "Secret" | "PersistentVolumeClaim") => None,
        _ if has_controller => Some("that the owner's controller creates again"),
        ("v1", "Event") | ("coordination.k8s.io/v1", "Lease") => {
            Some("with only short-lived state")
        }
        ("v1", "ConfigMap") if object.name() == "kube-root-ca.crt" => Some(GENERATED),
        ("v1", "Endpoints") if selecting_services.contains(object.name()) => Some(GENERATED),
        ("v1", "ServiceAccount") if is_unmodified_default(object) => Some(GENERATED),
        ("v1", "Pod") if matches!(object.text("/status/phase"), "Succeeded" | "Failed") => {
            Some(FINISHED)
        }
        ("batch/v1", "Job") if object.list("/status/conditions").iter().any(has_ended) => {
            Some(FINISHED)
        }
        _ => None,
    }
}

/// Whether this is an unmodified `default` ServiceAccount. Applying it would race with the controller that creates it.
fn is_unmodified_default(account: &Object) -> bool {
    let n_keys = |value: &Value| value.as_object().map_or(0, |object| object.len());
    let cleaned = clean(account.clone());
    // It has only three members (`apiVersion`, `kind`, `metadata`), and two in `metadata` (`name`, `namespace`).
    account.name() == "default"
        && cleaned.lost_fields.is_empty()
        && (n_keys(&cleaned.object.json), n_keys(&cleaned.object.json["metadata"])) == (3, 2)
}

fn clean(mut object: Object) -> Manifest {
    let mut notes = Vec::from_iter(clean_kind(&mut object));
    if object.owner_uids().next().is_some() {
        notes.push("its owner references were removed, because owners get new UIDs");
    }
    object.remove("", "status");
    for name in ASSIGNED_METADATA {
        object.remove("/metadata", name);
    }
    for name in ASSIGNED_ANNOTATIONS {
        object.remove("/metadata/annotations", name);
    }
    for name in ["annotations", "labels"] {
        if object.json["metadata"][name].as_object().is_some_and(|map| map.is_empty()) {
            object.remove("/metadata", name);
        }
    }
    Manifest { lost_fields: object.remove_unknown_fields(), object, notes }
}

/// Removes what the cluster assigned to an object of a particular kind. Returns a note for the operator.
fn clean_kind(object: &mut Object) -> Option<&'static str> {
    if is(object, "v1", "Service") && !matches!(object.text("/spec/clusterIP"), "" | "None") {
        if !is_declared(object, "clusterIP") && !is_declared(object, "clusterIPs") {
            object.remove("/spec", "clusterIP");
            object.remove("/spec", "clusterIPs");
            return Some("it gets a new cluster IP");
        }
    } else if is(object, "v1", "Pod") {
        object.remove("/spec", "ephemeralContainers");
        if !is_declared(object, "nodeName") {
            object.remove("/spec", "nodeName");
        }
    } else if is(object, "batch/v1", "Job") && object.json["spec"]["manualSelector"] != true {
        object.remove("/spec", "selector");
        for labels in ["/metadata/labels", "/spec/template/metadata/labels"] {
            object.remove(labels, "controller-uid");
            object.remove(labels, "batch.kubernetes.io/controller-uid");
        }
    } else if is(object, "v1", "Secret")
        && object.text("/type") == "kubernetes.io/service-account-token"
    {
        object.remove("", "data");
        return Some(
            "it gets a new token, because the old one is bound to the old service account",
        );
    } else if is(object, "v1", "PersistentVolumeClaim")
        && !object.text("/spec/volumeName").is_empty()
    {
        return Some(
            "it binds only if its PersistentVolume still exists. Remove spec.claimRef.uid from that volume",
        );
    }
    None
}

/// Whether a client set this field of `spec`. A field that the API server filled in has no manager.
fn is_declared(object: &Object, name: &str) -> bool {
    let mut entries = object.list("/metadata/managedFields").iter();
    entries.any(|entry| entry["fieldsV1"]["f:spec"].get(format!("f:{name}")).is_some())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn object(api_version: &str, kind: &str, mut json: Value) -> Object {
        (json["apiVersion"], json["kind"]) = (api_version.into(), kind.into());
        json["metadata"]["name"] = "a".into();
        Object { json }
    }

    #[test]
    fn finished_work_is_not_repeated_and_owned_data_is_kept() {
        let owned = json!({"metadata": {"ownerReferences": [{"uid": "1", "controller": true}]}});
        let complete = json!({"status": {"conditions": [{"type": "Complete", "status": "True"}]}});
        let export = Export::new(vec![
            object("v1", "ResourceQuota", json!({})),
            object("batch/v1", "Job", complete),
            object("v1", "Pod", json!({"status": {"phase": "Succeeded"}})),
            object("v1", "ConfigMap", owned.clone()),
            object("v1", "PersistentVolumeClaim", owned.clone()),
            object("v1", "Secret", owned),
            object("v1", "Endpoints", json!({})),
        ]);
        let kinds = Vec::from_iter(export.manifests.iter().map(|manifest| manifest.object.kind()));
        assert_eq!(kinds, ["Secret", "PersistentVolumeClaim", "Endpoints", "ResourceQuota"]);
        assert_eq!(export.manifests[0].object.json["metadata"], json!({"name": "a"}));
        assert_eq!(export.manifests[0].notes.len(), 1);
    }

    #[test]
    fn only_unknown_fields_that_would_be_applied_count_as_lost() {
        let json = json!({"spec": {"<unknown field 9>": 0}, "status": {"<unknown field 8>": 1}});
        let manifest = clean(object("v1", "Pod", json));
        assert_eq!(manifest.lost_fields, ["spec.<unknown field 9>"]);
        assert_eq!(manifest.object.json["spec"], json!({}));
    }
}
