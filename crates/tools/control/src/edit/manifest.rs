//! Reads and edits the command of a static pod.

use std::path::Path;

use serde_yaml_ng::Value;

use super::change::Change;
use super::lines::newline;
use super::{flags, yaml};
use crate::error::{ControlError, Result};

/// The container fields that together form its command line.
const LISTS: [&str; 2] = ["command", "args"];

pub struct PodManifest(Value);

impl PodManifest {
    pub fn parse(path: &Path, text: &str) -> Result<Self> {
        yaml::parse(text).map(Self).map_err(|reason| {
            ControlError::refused(
                format!("{} is not a valid manifest: {reason}", path.display()),
                "Correct it, then run this command again.",
            )
        })
    }

    /// The position of the server's container. A sidecar does not have the server's name or flags.
    fn server_index(&self) -> usize {
        let mut containers = self.0["spec"]["containers"].as_sequence().into_iter().flatten();
        let is_server = |container: &Value| {
            container["name"] == self.0["metadata"]["name"]
                || flags::find(&command(container), "data-dir").is_some()
        };
        containers.position(is_server).unwrap_or(0)
    }

    pub fn command(&self) -> Vec<String> {
        command(&self.0["spec"]["containers"][self.server_index()])
    }

    pub fn flag(&self, name: &str) -> Option<String> {
        flags::find(&self.command(), name).map(|(_, value)| value.to_owned())
    }
}

fn words(list: &Value) -> Vec<String> {
    let items = list.as_sequence().into_iter().flatten();
    items.map(|item| item.as_str().unwrap_or_default().to_owned()).collect()
}

fn command(container: &Value) -> Vec<String> {
    LISTS.iter().flat_map(|list| words(&container[list])).collect()
}

pub fn edit_manifest(text: &str, changes: &[Change]) -> Result<String, String> {
    let mut pod = PodManifest(yaml::parse(text)?);
    flags::reject_script(&pod.command())?;
    let index = pod.server_index();
    let container =
        pod.0.get_mut("spec").and_then(|spec| spec.get_mut("containers")?.get_mut(index));
    let container =
        container.filter(|container| container.is_mapping()).ok_or("it has no container")?;
    // Each change is made twice: in the parsed document, and in the text, which keeps comments and layout.
    let mut edited = text.to_owned();
    for change in changes {
        if edit_container(container, change)? {
            edited = edit_lines(&edited, change);
        }
    }
    yaml::verified(edited, &pod.0)
}

/// Returns whether anything has changed.
fn edit_container(container: &mut Value, change: &Change) -> Result<bool, String> {
    // etcd does not start if a setting is both a flag and a variable.
    let before = container.clone();
    if let Some(variables) = container.get_mut("env").and_then(Value::as_sequence_mut) {
        variables.retain(|variable| variable["name"] != *change.variable());
    }
    let has_flag = |list: &&str| flags::find(&words(&container[list]), &change.name).is_some();
    let last_nonempty = LISTS.into_iter().rfind(|list| !words(&container[list]).is_empty());
    let list = LISTS
        .into_iter()
        .rfind(has_flag)
        .or(last_nonempty)
        .ok_or("its container has no command")?;
    let mut words = words(&container[list]);
    if !flags::edit_words(&mut words, change) {
        let insert_at =
            flags::find(&words, "initial-cluster").map_or(words.len(), |(found, _)| found.end);
        words.splice(insert_at..insert_at, flags::word(change));
    }
    container[list] = words.into();
    Ok(*container != before)
}

/// Applies `change` to the manifest's text, assuming a YAML list with one argument on each line.
fn edit_lines(text: &str, change: &Change) -> String {
    let mut lines: Vec<_> = text.split_inclusive('\n').collect();
    let item = |line: &&str| {
        let value = line.trim_start().strip_prefix("- ").unwrap_or_default();
        value.split(" #").next().unwrap_or_default().trim().trim_matches(['"', '\'']).to_owned()
    };
    let items: Vec<_> = lines.iter().map(item).collect();
    let anchor = flags::find(&items, "initial-cluster").map(|(found, _)| found.end - 1);
    let anchor = anchor.or_else(|| items.iter().rposition(|item| item.starts_with("--")));
    // The new line replaces the lines in `range`, and copies the indentation of line `model`.
    let (model, range) = match (flags::find(&items, &change.name), anchor) {
        (Some((found, _)), _) => (found.start, found),
        (None, Some(anchor)) => (anchor, anchor + 1..anchor + 1),
        (None, None) => return text.to_owned(),
    };
    let indent = &lines[model][..lines[model].len() - lines[model].trim_start().len()];
    let new = flags::word(change).map(|word| format!("{indent}- {word}{}", newline(text)));
    lines.splice(range, new.as_deref());
    lines.concat()
}
