//! Kubernetes namespace support for the key commands: the `--namespace` flag, `RESOURCE/NAME` arguments, and finding
//! when a namespace was deleted.
//!
//! Deleting a namespace first marks it as terminating. A controller then deletes its objects, and finally the namespace.

use std::ops::RangeInclusive;

use clap::Args;
use jiff::{SignedDuration, Timestamp};
use quorate_advice::{Call, Flag};
use quorate_backup::error::Result;
use quorate_keyspace::{Change, Namespace, Progress, Selection, View};
use quorate_kubernetes::{EncryptionConfig, Resource};

use super::source::Source;

/// The API server dates a deletion, and the agent its deltas.
const CLOCK_MARGIN: SignedDuration = SignedDuration::from_mins(2);

#[derive(Args, Debug, Default)]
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

    /// Repeats these flags in a printed command.
    pub fn add_to(&self, call: Call) -> Call {
        call.with_each(Flag::Namespace, &self.namespace)
            .with_each(Flag::EtcdPrefix, &self.etcd_prefix)
    }
}

/// Whether `argument` is the key, or names its object as `RESOURCE/NAME`.
pub fn is_named(namespace: &Namespace, key: &[u8], argument: &[u8]) -> bool {
    let Some((directory, name)) = namespace.split(key) else { return false };
    let Some(wanted) = argument.strip_suffix(name).and_then(|rest| rest.strip_suffix(b"/")) else {
        return false;
    };
    let [directory, wanted] = [directory, wanted].map(String::from_utf8_lossy);
    let Resource { group, plural } = Resource::stored_in(&directory);
    let group = group.unwrap_or_default();
    let wanted = wanted.to_lowercase();
    let (resource, wanted_group) = wanted.split_once('.').unwrap_or((&wanted, group));
    let is_resource = matches!(plural.strip_prefix(resource), Some("" | "s" | "es"))
        || plural.strip_suffix("ies").is_some_and(|stem| resource.strip_suffix('y') == Some(stem));
    // The keys of built-in resources do not name their group.
    key == argument || is_resource && (group.is_empty() || group == wanted_group)
}

/// The revisions of each deletion of the namespace, from the request to the removal. A range ends at `i64::MAX` if the
/// namespace is still terminating.
pub async fn deletion_ranges(
    view: &View,
    namespace: &Namespace,
    encryption: EncryptionConfig,
) -> Result<Vec<RangeInclusive<i64>>> {
    type State = (Vec<RangeInclusive<i64>>, EncryptionConfig);
    let fold = |(deletions, encryption): &mut State, change: Change<'_>| {
        let object = encryption.decode(change.key, change.value);
        let is_terminating = object.is_some_and(|object| object.deletion_time().is_some());
        let unfinished = deletions.last_mut().filter(|last| *last.end() == i64::MAX);
        match unfinished {
            Some(last) if !is_terminating => *last = *last.start()..=change.revision,
            None if is_terminating => deletions.push(change.revision..=i64::MAX),
            _ => {}
        }
    };
    let (selection, progress) =
        (Selection::key(namespace.key()), Progress::labelled("reading changes"));
    let (state, _) =
        view.fold_changes(&selection, 0, &progress, (Vec::new(), encryption), fold).await?;
    Ok(state.0)
}

/// Whether the namespace is known not to have been terminating where `preview` starts. Otherwise the preview may show
/// only a part of its deletion.
pub async fn starts_intact(preview: &Source, namespace: &Namespace) -> Result<bool> {
    let Some(unread_until) = preview.unread_until else { return Ok(true) };
    let fold = |first: &mut Option<Vec<u8>>, change: Change<'_>| {
        first.get_or_insert_with(|| change.value.to_vec());
    };
    let key = namespace.key();
    let selection = Selection::key(key.clone());
    let (first, _) =
        preview.view.fold_changes(&selection, 0, &Progress::default(), None, fold).await?;
    let Some(object) = first.and_then(|value| preview.encryption.decode(&key, &value)) else {
        return Ok(false);
    };
    let is_later =
        |time: &str| time.parse().is_ok_and(|time: Timestamp| time > unread_until + CLOCK_MARGIN);
    Ok(object.deletion_time().is_none_or(is_later))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_are_named_as_in_kubectl() {
        let namespace = Namespace::new("/registry", "shop");
        let names = |directory: &str, argument: &str| {
            let key = format!("/registry/{directory}/shop/web");
            is_named(&namespace, key.as_bytes(), argument.as_bytes())
        };
        assert!(names("deployments", "deployment/web"));
        assert!(names("deployments", "deployments.apps/web"));
        assert!(names("services/specs", "Service/web"));
        assert!(!names("services/endpoints", "service/web"));
        assert!(names("networkpolicies", "networkpolicy/web") && names("ingress", "ingress/web"));
        assert!(names("a.io/widgets", "widget.a.io/web"));
        assert!(!names("a.io/widgets", "widget.b.io/web"));
        assert!(names("pods", "/registry/pods/shop/web"));
        assert!(!names("pods", "/registry/pods/other/web"));
        assert!(!names("pods", "pod/eb") && !names("pods", "web"));
    }
}
