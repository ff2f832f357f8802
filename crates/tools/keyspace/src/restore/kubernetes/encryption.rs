//! Refuses values that the API server could not decrypt. One such value makes it fail to list the whole resource, and
//! keeps it from becoming ready after a restart.
//!
//! A stored value names its provider and its key in clear. A live object of the same resource with the same names shows
//! that the API server still has that key. Otherwise only its configuration can show it. The same holds for unencrypted
//! values, which it reads only if it has the provider `identity`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use quorate_kubernetes::{Encrypted, Resource};
use quorate_proto::mvccpb::KeyValue;

use super::{Item, Registry};
use crate::restore::review::{Finding, Review, name_keys};
use crate::{Progress, Result, Selection, View};

const PASS_CONFIG: &str = "Pass the API server's CURRENT --encryption-provider-config file as --encryption-config. With an older file, this could write objects that the API server cannot read.";
const ADD_KEY: &str = "Add the old key or provider to the API server's file, restart every API server, and try again. Or use `export --namespace` with the old file, which lets the API server encrypt the objects again. Never pass the old file to `restore-keys`.";

/// The resources whose contents the other checks need.
const EXAMINED: [&str; 3] = ["namespaces/", "persistentvolumeclaims/", "services/specs/"];

/// The resources that are most often encrypted, and so can show that a configuration is outdated.
const WITNESSES: [&str; 3] = ["secrets/", "configmaps/", "namespaces/"];

/// `foreign_source` is the source, unless it is known to be the target's own etcd cluster.
pub async fn check(
    registry: &Registry,
    foreign_source: Option<&View>,
    review: &mut Review,
) -> Result<()> {
    let mut groups: BTreeMap<_, Vec<&Item>> = BTreeMap::new();
    for item in &registry.items {
        groups
            .entry((registry.directory_of(item), item.encrypted.as_ref()))
            .or_default()
            .push(item);
    }
    let is_encrypted = registry.items.iter().any(|item| item.encrypted.is_some());
    let is_foreign = match foreign_source {
        Some(source) if is_encrypted => !is_same_kubernetes(registry, source).await?,
        _ => false,
    };
    let mut unchecked = BTreeSet::new();
    for ((directory, header), items) in &groups {
        if let Some(blocker) = rejected_by_config(items) {
            review.blockers.push(blocker);
        } else if registry.has_control_plane && !directory.is_empty() {
            review.blockers.extend(compare_with_live(registry, items, is_foreign).await?);
            if items[0].is_opaque() && EXAMINED.contains(directory) {
                report_undecrypted(&items[0].key, *header, review);
            }
        } else if items[0].fits_config.is_none() {
            unchecked.extend(*header);
        }
    }
    review.warnings.extend(unchecked.into_iter().map(|header| {
        Finding::new(
            format!("some values are {header}, and no API server uses their prefix yet"),
            "Give it that key before it starts.",
        )
    }));
    Ok(())
}

/// A check needs an object that could not be decoded. That blocks the restore if the operator can provide the key.
pub fn report_undecrypted(key: &[u8], header: Option<&Encrypted>, review: &mut Review) {
    let what = format!(
        "cannot check for taken addresses, missing volumes and terminating namespaces, because {} cannot be decoded",
        key.escape_ascii()
    );
    if header.is_some_and(|header| !header.is_kms()) {
        review.blockers.push(Finding::new(what, PASS_CONFIG));
    } else {
        let hint = "Create no Service for 3 minutes after the restore, and then check the namespace and its claims.";
        review.warnings.push(Finding::new(what, hint));
    }
}

fn rejected_by_config(items: &[&Item]) -> Option<Finding> {
    let rejected =
        Vec::from_iter(items.iter().copied().filter(|item| item.fits_config == Some(false)));
    if rejected.is_empty() {
        return None;
    }
    let values = describe(&rejected);
    let what = format!(
        "the API server could not read {values}: its encryption configuration lacks that key or provider"
    );
    Some(Finding::new(what, ADD_KEY))
}

/// `items` are of one resource, and have the same header.
async fn compare_with_live(
    registry: &Registry,
    items: &[&Item],
    is_foreign: bool,
) -> Result<Option<Finding>> {
    let directory = registry.directory_of(items[0]);
    let header = items[0].encrypted.as_ref();
    let sample = live_sample(registry, directory, header).await?;
    if items[0].fits_config.is_some() {
        // An outdated file, such as the one for `export`, has the old key too.
        let unreadable = match sample {
            None if header.is_some() => unreadable_witness(registry, header).await?,
            sample => sample.filter(|kv| is_unreadable(registry, directory, kv)),
        };
        return Ok(unreadable.map(|kv| {
            let key = kv.key.escape_ascii();
            let what = format!("the encryption configuration is not the API server's current one: it cannot read {key}");
            Finding::new(what, PASS_CONFIG)
        }));
    }
    let reason = match sample.map(|kv| Encrypted::of(&kv.value)) {
        // Many clusters have a key named `key1`.
        _ if is_foreign && header.is_some() => "they may be from another cluster".to_owned(),
        Some(live) if live.as_ref() == header => return Ok(None),
        Some(live) => {
            format!("the live objects of that resource are {}", protection(live.as_ref()))
        }
        None if header.is_none() => return Ok(None),
        None => "no live object of that resource shows which keys it has".to_owned(),
    };
    Ok(Some(Finding::new(
        format!(
            "the API server may be unable to read {}: {reason}. It could then not list that resource at all",
            describe(items)
        ),
        PASS_CONFIG,
    )))
}

fn is_unreadable(registry: &Registry, directory: &str, kv: &KeyValue) -> bool {
    registry.encryption.can_read(Resource::stored_in(directory), &kv.key, &kv.value) == Some(false)
}

/// An encrypted live object that the operator's configuration cannot read.
async fn unreadable_witness(
    registry: &Registry,
    header: Option<&Encrypted>,
) -> Result<Option<KeyValue>> {
    for directory in WITNESSES {
        if let Some(kv) = live_sample(registry, directory, header).await?
            && Encrypted::of(&kv.value).is_some()
            && is_unreadable(registry, directory, &kv)
        {
            return Ok(Some(kv));
        }
    }
    Ok(None)
}

/// A live object in `directory` that has this header, or else any other.
async fn live_sample(
    registry: &Registry,
    directory: &str,
    header: Option<&Encrypted>,
) -> Result<Option<KeyValue>> {
    let mut sample = None;
    let visit = |page: &[KeyValue], _: u64| {
        let same = page.iter().find(|kv| Encrypted::of(&kv.value).as_ref() == header);
        if let Some(kv) = same.or(page.first()) {
            sample = Some(kv.clone());
        }
        if same.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    };
    registry.live.scan_pages(&Selection::Prefix(registry.key(directory)), visit).await?;
    Ok(sample)
}

/// The UID of `kube-system` identifies a Kubernetes cluster, even after its etcd has got a new ID in a recovery.
async fn is_same_kubernetes(registry: &Registry, source: &View) -> Result<bool> {
    let key = registry.key("namespaces/kube-system");
    let found = source.entries(&Selection::key(key.clone()), &Progress::default()).await?;
    let Some((entry, live)) = found.first().zip(registry.live.get(&key).await?) else {
        return Ok(false);
    };
    let stored = source.value(entry).await?;
    let decoded = |value: &[u8]| registry.encryption.decode(&key, value);
    let objects = decoded(&stored).zip(decoded(&live.value));
    Ok(stored == live.value || objects.is_some_and(|(then, now)| then.uid() == now.uid()))
}

fn describe(items: &[&Item]) -> String {
    let keys = Vec::from_iter(items.iter().map(|item| item.key.clone()));
    format!("{} ({})", name_keys(&keys), protection(items[0].encrypted.as_ref()))
}

fn protection(header: Option<&Encrypted>) -> String {
    header.map_or_else(|| "not encrypted".to_owned(), ToString::to_string)
}
