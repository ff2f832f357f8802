//! Converts a stored CustomResourceDefinition to `v1`.
//!
//! The API server stores these as `v1beta1`, which is more compact, but has not served that version since Kubernetes 1.22.

use serde_json::{Map, Value};

use crate::limits;

/// The fields that `v1beta1` has once in `spec`, and their names in `v1`, which repeats them in each of `spec.versions`.
const SHARED: [(&str, &str); 4] = [
    ("validation", "schema"),
    ("subresources", "subresources"),
    ("additionalPrinterColumns", "additionalPrinterColumns"),
    ("selectableFields", "selectableFields"),
];

/// Leaves any other object unchanged. `None` if the repeated fields would exceed the [`limits`].
pub fn upgrade(mut object: Value) -> Option<Value> {
    if object["apiVersion"] != "apiextensions.k8s.io/v1beta1"
        || object["kind"] != "CustomResourceDefinition"
        || !object["spec"]["versions"].is_array()
    {
        return Some(object);
    }
    object["apiVersion"] = "apiextensions.k8s.io/v1".into();
    let spec = object["spec"].as_object_mut()?;
    spec.remove("version");
    spec.retain(|name, value| name != "preserveUnknownFields" || *value == true);
    let shared =
        SHARED.into_iter().filter_map(|(old, new)| Some((new.to_owned(), spec.remove(old)?)));
    let shared: Map<String, Value> = shared.collect();
    if !limits::fit(shared.values(), objects(spec.get_mut("versions")).count()) {
        return None;
    }
    for version in objects(spec.get_mut("versions")) {
        version.extend(shared.clone());
        for column in objects(version.get_mut("additionalPrinterColumns")) {
            let path = column.remove("JSONPath");
            column.extend(path.map(|path| ("jsonPath".into(), path)));
        }
    }
    if let Some(conversion) = spec.get_mut("conversion").and_then(Value::as_object_mut) {
        let versions = "conversionReviewVersions";
        for (old, new) in [("webhookClientConfig", "clientConfig"), (versions, versions)] {
            if let Some(value) = conversion.remove(old)
                && let Value::Object(webhook) =
                    conversion.entry("webhook").or_insert(Map::new().into())
            {
                webhook.insert(new.to_owned(), value);
            }
        }
    }
    Some(object)
}

fn objects(list: Option<&mut Value>) -> impl Iterator<Item = &mut Map<String, Value>> {
    list.and_then(Value::as_array_mut).into_iter().flatten().filter_map(Value::as_object_mut)
}
