//! What `get`, `history`, `restore-keys` and `export` must know about Kubernetes namespaces.
//!
//! Deleting a namespace first marks it as terminating. A controller then deletes its objects, and finally the namespace.

use std::collections::{BTreeSet, HashMap};
use std::ops::RangeInclusive;

use bytes::Bytes;
use clap::Args;
use quorate_cluster::text::printable;
use quorate_keyspace::restore::Plan;
use quorate_keyspace::{Change, Entry, Namespace, Selection, View};
use quorate_kubernetes::{Encrypted, EncryptionConfig, Object};

use super::display;
use crate::error::{AgentError, Result};

/// The maximum length of an owner chain. A limit is needed because owner references can form a cycle.
const OWNER_DEPTH_MAX: usize = 8;

#[derive(Args, Debug)]
pub struct NamespaceFlags {
    /// Select a Kubernetes namespace and all objects in it, including custom resources
    #[arg(long, short, value_name = "NS", value_parser = parse_name)]
    namespace: Option<String>,
    /// The API server's --etcd-prefix [default: /registry]
    #[arg(long, value_name = "PREFIX", requires = "namespace")]
    etcd_prefix: Option<String>,
}

fn parse_name(text: &str) -> Result<String, &'static str> {
    let name = quorate_input::tidy(text).value;
    let is_valid = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
    match !name.is_empty() && name.bytes().all(is_valid) {
        true => Ok(name.to_owned()),
        false => Err("a namespace's name consists of lower-case letters, digits and dashes"),
    }
}

impl NamespaceFlags {
    pub fn namespace(&self) -> Option<Namespace> {
        let prefix = self.etcd_prefix.as_deref().unwrap_or(Namespace::DEFAULT_PREFIX);
        Some(Namespace::new(prefix, self.namespace.as_deref()?))
    }

    /// These flags, for a printed command.
    pub fn arguments(&self) -> Vec<String> {
        let flags = [("--namespace", &self.namespace), ("--etcd-prefix", &self.etcd_prefix)];
        flags
            .into_iter()
            .filter_map(|(flag, value)| Some([flag.into(), value.clone()?]))
            .flatten()
            .collect()
    }
}

/// Whether `argument` is the key, or names its object as `RESOURCE/NAME`.
pub fn is_named(namespace: &Namespace, key: &[u8], argument: &[u8]) -> bool {
    let Some((directory, name)) = namespace.split(key) else { return false };
    let Some(wanted) = argument.strip_suffix(name).and_then(|rest| rest.strip_suffix(b"/")) else {
        return false;
    };
    let [directory, wanted] = [directory, wanted].map(String::from_utf8_lossy);
    let (group, plural) = match directory.trim_end_matches('/') {
        "services/specs" => ("", "services"),
        "services/endpoints" => ("", "endpoints"),
        "ingress" => ("", "ingresses"),
        "controllers" => ("", "replicationcontrollers"),
        directory => directory.split_once('/').unwrap_or(("", directory)),
    };
    let wanted = wanted.to_lowercase();
    let (resource, wanted_group) = wanted.split_once('.').unwrap_or((&wanted, group));
    let is_resource = matches!(plural.strip_prefix(resource), Some("" | "s" | "es"))
        || plural.strip_suffix("ies").is_some_and(|stem| resource.strip_suffix('y') == Some(stem));
    // The keys of built-in resources do not name their group.
    key == argument || is_resource && (group.is_empty() || group == wanted_group)
}

fn decode(key: &[u8], value: &[u8], encryption: &EncryptionConfig) -> Option<Object> {
    Object::decode(&encryption.decrypt(key, value).ok()?)
}

async fn read(view: &View, entry: &Entry, encryption: &EncryptionConfig) -> Result<Option<Object>> {
    Ok(decode(&entry.key, &view.value(entry).await?, encryption))
}

/// The revisions of each deletion of the namespace, from the request to the removal.
pub async fn deletions(
    view: &View,
    namespace: &Namespace,
    encryption: EncryptionConfig,
) -> Result<Vec<RangeInclusive<i64>>> {
    type State = (Vec<RangeInclusive<i64>>, EncryptionConfig);
    let fold = |(deletions, encryption): &mut State, change: Change<'_>| {
        let object = decode(change.key, change.value, encryption);
        let is_terminating = object.is_some_and(|object| object.deletion_time().is_some());
        match deletions.last_mut().filter(|last| *last.end() == i64::MAX) {
            Some(open) if !is_terminating => *open = *open.start()..=change.revision,
            None if is_terminating => deletions.push(change.revision..=i64::MAX),
            _ => {}
        }
    };
    let (selection, progress) =
        (Selection::key(namespace.key()), display::progress("reading changes"));
    let (state, _) =
        view.fold_changes(&selection, 0, &progress, (Vec::new(), encryption), fold).await?;
    Ok(state.0)
}

/// The time at which the namespace's deletion was requested, if it is terminating in this view.
async fn terminating_since(
    view: &View,
    namespace: &Namespace,
    encryption: &EncryptionConfig,
) -> Result<Option<String>> {
    let key = namespace.key();
    let found =
        view.entries(&Selection::key(key.clone()), &display::progress("reading keys")).await?;
    let Some(entry) = found.first() else { return Ok(None) };
    let value = view.value(entry).await?;
    if let Err(error) = encryption.decrypt(&key, &value) {
        tracing::warn!("cannot check whether the namespace is terminating, because it is {error}");
    }
    Ok(decode(&key, &value, encryption).and_then(|it| it.deletion_time().map(str::to_owned)))
}

/// The error for a source in which the namespace is terminating.
pub fn partly_deleted(name: &str, since: &str) -> AgentError {
    AgentError::refused(
        format!(
            "namespace {name} is terminating in this state, so some of its objects may already be gone"
        ),
        format!(
            "Use a state from before {}. `history --namespace {name}` prints the exact revision.",
            since.escape_debug()
        ),
    )
}

/// Rejects a restore that Kubernetes would revert, and orders the writes so that controllers do not delete or duplicate
/// the restored objects.
pub async fn prepare_restore(
    plan: &mut Plan,
    source: &View,
    namespace: &Namespace,
    encryption: &EncryptionConfig,
) -> Result<()> {
    let name = namespace.name();
    if let Some(since) = terminating_since(source, namespace, encryption).await? {
        return Err(partly_deleted(name, &since));
    }
    if terminating_since(&View::Live(plan.target.clone()), namespace, encryption).await?.is_some() {
        return Err(AgentError::refused(
            format!(
                "namespace {name} is still terminating in the cluster, so Kubernetes would delete the restored objects"
            ),
            format!(
                "Wait until it is gone. `kubectl describe namespace {name}` shows what remains."
            ),
        ));
    }
    check_addresses(plan, source, namespace, encryption).await?;
    let (mut uids, mut owners) = (HashMap::new(), HashMap::new());
    let mut encryption_keys = BTreeSet::new();
    for entry in plan.steps.iter().filter_map(|step| step.wanted.as_ref()) {
        let value = source.value(entry).await?;
        encryption_keys.extend(Encrypted::of(&value).map(|encrypted| encrypted.to_string()));
        if let Some(object) = decode(&entry.key, &value, encryption) {
            owners
                .insert(object.uid().to_owned(), object.owner_uids().map(str::to_owned).collect());
            uids.insert(entry.key.clone(), object.uid().to_owned());
        }
    }
    for encrypted in encryption_keys {
        tracing::warn!(
            "some values are {encrypted}. The API server must still have that key, or it cannot list their resource"
        );
    }
    let depths = depths(&owners);
    let rank = |key: &Bytes| match namespace.split(key) {
        // The token controller deletes a token whose account is missing.
        Some((b"serviceaccounts/", _)) if uids.get(key).is_none_or(|uid| depths[uid] == 0) => 0,
        // Controllers cannot create competing objects while the namespace is missing.
        Some((b"namespaces/", _)) => usize::MAX,
        // The garbage collector deletes an object whose owner is missing.
        _ => 1 + uids.get(key).map_or(OWNER_DEPTH_MAX, |uid| depths[uid]),
    };
    plan.steps.sort_by_cached_key(|step| rank(&step.key));
    Ok(())
}

/// Rejects a plan that would give a Service the cluster IP or node port of another. The API server cannot check this.
async fn check_addresses(
    plan: &Plan,
    source: &View,
    namespace: &Namespace,
    encryption: &EncryptionConfig,
) -> Result<()> {
    let services = Selection::Prefix([&namespace.root()[..], b"services/specs/"].concat().into());
    let mut wanted: HashMap<String, Bytes> = HashMap::new();
    let mut unreadable = Vec::new();
    let mut addresses_of = |entry: &Entry, service: Option<Object>| {
        unreadable.extend(service.is_none().then(|| entry.key.clone()));
        service.iter().flat_map(addresses).collect::<Vec<_>>()
    };
    for entry in plan.steps.iter().filter_map(|step| step.wanted.as_ref()) {
        if services.contains(&entry.key) {
            let found = addresses_of(entry, read(source, entry, encryption).await?);
            wanted.extend(found.into_iter().map(|address| (address, entry.key.clone())));
        }
    }
    let live = View::Live(plan.target.clone());
    let mut others = match wanted.is_empty() {
        true => Vec::new(),
        false => live.entries(&services, &display::progress("reading Services")).await?,
    };
    others.retain(|entry| plan.steps.iter().all(|step| step.key != entry.key));
    for other in &others {
        for address in addresses_of(other, read(&live, other, encryption).await?) {
            if let Some(key) = wanted.get(&address) {
                return Err(AgentError::refused(
                    format!(
                        "{} had {address}, which now belongs to {}",
                        printable(key),
                        printable(&other.key)
                    ),
                    "Use `export --namespace` instead, which lets the API server assign addresses. In its output, change any node port that is taken.",
                ));
            }
        }
    }
    if let Some(key) = unreadable.first() {
        tracing::warn!(
            "cannot check for cluster IPs and node ports that are already taken, because {} cannot be decoded. If Services are encrypted at rest, pass --encryption-config",
            printable(key)
        );
    }
    Ok(())
}

/// A Service's cluster IPs and node ports, as text for a message.
fn addresses(service: &Object) -> Vec<String> {
    let spec = &service.json()["spec"];
    let ips = spec["clusterIPs"].as_array().into_iter().flatten().chain([&spec["clusterIP"]]);
    let ips = ips.filter_map(|ip| ip.as_str()).filter(|ip| *ip != "None");
    let ports = spec["ports"].as_array().into_iter().flatten().map(|port| &port["nodePort"]);
    let ports = ports.chain([&spec["healthCheckNodePort"]]).filter_map(|port| port.as_i64());
    let ips = ips.map(|ip| format!("cluster IP {}", ip.escape_debug()));
    ips.chain(ports.map(|port| format!("node port {port}"))).collect()
}

/// The length of the longest chain of owners above each object, by UID.
fn depths(owners: &HashMap<String, Vec<String>>) -> HashMap<&String, usize> {
    let mut depths: HashMap<_, _> = owners.keys().map(|uid| (uid, 0)).collect();
    for _ in 0..OWNER_DEPTH_MAX {
        let depth =
            |above: &[String]| above.iter().filter_map(|uid| Some(depths.get(uid)? + 1)).max();
        depths = owners.iter().map(|(uid, above)| (uid, depth(above).unwrap_or(0))).collect();
    }
    depths
}

/// Warns about each terminating namespace that a plan for a plain prefix would write.
pub async fn warn_of_terminating(
    plan: &Plan,
    source: &View,
    encryption: &EncryptionConfig,
) -> Result<()> {
    let entries = plan.steps.iter().filter_map(|step| step.wanted.as_ref());
    for entry in
        entries.filter(|it| it.key.rsplit(|byte| *byte == b'/').nth(1) == Some(b"namespaces"))
    {
        if let Some(object) = read(source, entry, encryption).await?
            && object.deletion_time().is_some()
        {
            tracing::warn!(
                "namespace {0} is terminating in this state, so Kubernetes will delete it again. Use `history --namespace {0}` instead",
                object.name().escape_debug()
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_are_named_as_in_kubectl() {
        let namespace = Namespace::new("/registry", "shop");
        let names = |directory: &str, argument: &str| {
            is_named(
                &namespace,
                format!("/registry/{directory}/shop/web").as_bytes(),
                argument.as_bytes(),
            )
        };
        assert!(
            names("deployments", "deployment/web") && names("deployments", "deployments.apps/web")
        );
        assert!(
            names("services/specs", "Service/web") && !names("services/endpoints", "service/web")
        );
        assert!(names("networkpolicies", "networkpolicy/web") && names("ingress", "ingress/web"));
        assert!(
            names("a.io/widgets", "widget.a.io/web") && !names("a.io/widgets", "widget.b.io/web")
        );
        assert!(
            names("pods", "/registry/pods/shop/web") && !names("pods", "/registry/pods/other/web")
        );
        assert!(!names("pods", "pod/eb") && !names("pods", "web"));
    }
}
