//! Follows a container's paths and variables to Secrets and ConfigMaps, which stay in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine};
use futures::future::join_all;
use quorate_context::{Error, Result};
use serde_json::Value;

use crate::kubectl::{Kubectl, items, text};
use crate::pod::Pod;

/// `secret/NAME` or `configmap/NAME`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Object(pub String);

impl Object {
    /// Looks in `parent` for a field named `secret` or `configMap` followed by `suffix`, such as
    /// `secretKeyRef`. Returns the object that the field names, and the field itself.
    pub fn referenced<'a>(parent: &'a Value, suffix: &str) -> Option<(Self, &'a Value)> {
        ["secret", "configMap"].into_iter().find_map(|kind| {
            let reference = &parent[format!("{kind}{suffix}")];
            let name = reference["name"].as_str().or(reference["secretName"].as_str())?;
            Some((Self(format!("{}/{name}", kind.to_lowercase())), reference))
        })
    }

    pub fn is_secret(&self) -> bool {
        self.0.starts_with("secret/")
    }
}

/// Where a file of the member's container comes from.
#[derive(Debug, PartialEq, Eq)]
pub enum Source {
    /// A key of a Secret or ConfigMap.
    Object(Object, String),
    /// A path on the node.
    Host(String),
    /// Only the container can read it.
    Container,
}

/// Resolves a path in the container through the innermost volume mount that contains it.
pub fn source(pod: &Pod, path: &str) -> Source {
    let matching = mounts(pod).filter_map(|(mount, volume)| {
        Some((Path::new(path).strip_prefix(text(&mount["mountPath"])).ok()?, mount, volume))
    });
    let Some((rest, mount, volume)) = matching.min_by_key(|(rest, ..)| rest.iter().count()) else {
        return Source::Container;
    };
    let inner = format!("{}/{}", text(&mount["subPath"]), rest.display());
    let inner = inner.trim_matches('/');
    if let Some(root) = volume["hostPath"]["path"].as_str() {
        return Source::Host(format!("{root}/{inner}").trim_end_matches('/').to_owned());
    }
    let listed = parts(volume).find_map(|(object, reference)| {
        let item = items(&reference["items"]).find(|item| item["path"] == inner)?;
        Some(Source::Object(object, text(&item["key"]).to_owned()))
    });
    // An object without `items` mounts all of its keys. With several such objects, the pod's spec
    // does not show which one has the file.
    let mut unlisted = parts(volume).filter(|(_, reference)| reference["items"].is_null());
    listed.unwrap_or_else(|| match (unlisted.next(), unlisted.next()) {
        (Some((object, _)), None) => Source::Object(object, inner.to_owned()),
        _ => Source::Container,
    })
}

fn mounts(pod: &Pod) -> impl Iterator<Item = (&Value, &Value)> {
    items(&pod.container()["volumeMounts"]).filter_map(|mount| {
        let mut volumes = items(&pod.json["spec"]["volumes"]);
        Some((mount, volumes.find(|volume| volume["name"] == mount["name"])?))
    })
}

/// The Secrets and ConfigMaps of a volume, each with its reference. A projected volume has several.
fn parts(volume: &Value) -> impl Iterator<Item = (Object, &Value)> {
    let parts = items(&volume["projected"]["sources"]).chain([volume]);
    parts.filter_map(|part| Object::referenced(part, ""))
}

/// The Secrets and ConfigMaps of the pod's volumes.
pub fn mounted(pod: &Pod) -> impl Iterator<Item = Object> {
    items(&pod.json["spec"]["volumes"]).flat_map(parts).map(|(object, _)| object)
}

/// The objects behind the container's variables whose names pass `filter`.
pub fn of_variables(pod: &Pod, filter: fn(&str) -> bool) -> impl Iterator<Item = Object> {
    let variables = items(&pod.container()["env"]);
    let wanted = variables.filter(move |variable| filter(text(&variable["name"])));
    wanted.filter_map(|variable| Some(Object::referenced(&variable["valueFrom"], "KeyRef")?.0))
}

/// The objects that were requested, or why they could not be read.
#[derive(Clone, Default)]
pub struct Objects(pub BTreeMap<Object, Result<Value>>);

impl Objects {
    /// Loads the objects that can hold the pods' settings.
    pub async fn with_settings(kubectl: &Kubectl, pods: &[Pod]) -> Self {
        let mut wanted = Vec::new();
        for pod in pods {
            let imported = items(&pod.container()["envFrom"]);
            wanted.extend(imported.filter_map(|from| Some(Object::referenced(from, "Ref")?.0)));
            wanted.extend(of_variables(pod, |_| true));
            wanted.extend(mounted(pod).filter(|object| !object.is_secret()));
        }
        wanted.retain(|object| object.0 != "configmap/kube-root-ca.crt");
        let mut objects = Self::default();
        objects.load(kubectl, wanted).await;
        objects
    }

    /// Requests each object by name, because a role may allow only some of them.
    pub async fn load(&mut self, kubectl: &Kubectl, wanted: impl IntoIterator<Item = Object>) {
        let missing = wanted.into_iter().filter(|object| !self.0.contains_key(object));
        let missing = BTreeSet::from_iter(missing);
        let load = async |object: Object| (object.clone(), kubectl.get(&[&object.0]).await);
        self.0.extend(join_all(missing.into_iter().map(load)).await);
    }

    pub fn failure(&self, object: &Object) -> Option<Error> {
        let error = self.0.get(object)?.as_ref().err()?;
        Some(error.clone().context(format!("cannot read {}", object.0)))
    }

    pub fn text(&self, object: &Object, key: &str) -> Option<String> {
        self.entries(object).find(|(name, _)| *name == key).map(|(_, value)| value)
    }

    pub fn entries(&self, object: &Object) -> impl Iterator<Item = (&str, String)> {
        let data = self.0.get(object).and_then(|found| found.as_ref().ok()?["data"].as_object());
        data.into_iter().flatten().filter_map(move |(key, value)| {
            let value = match object.is_secret() {
                true => String::from_utf8(BASE64_STANDARD.decode(text(value)).ok()?).ok()?,
                false => text(value).to_owned(),
            };
            Some((key.as_str(), value))
        })
    }
}
