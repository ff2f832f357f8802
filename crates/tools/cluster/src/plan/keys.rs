//! Plans for keys and leases. Every change is conditional, so a concurrent write is never lost.

use std::path::PathBuf;

use super::checks::serving;
use super::command::{Etcdctl, shell_word};
use super::members::single_step_plan;
use super::operation::KeyScope;
use super::{Action, Check, Confirmation, Plan, Step, Verdict};
use quorate_advice::Flag;
use quorate_advice::text::printable;
use quorate_input::go_quote::quote as go_quote;
use quorate_observe::{AlarmKind, ClusterSnapshot};

/// Kubernetes keeps its state under this prefix, where a wrong value can take down the whole platform.
pub const REGISTRY: &[u8] = b"/registry/";

/// Writes a key if its `mod_revision` is still `read_at`. 0 means that the key must not exist.
pub(super) fn put(
    cluster: &ClusterSnapshot,
    key: &[u8],
    value: &[u8],
    read_at: i64,
    lease: i64,
) -> Plan {
    let name = printable(key);
    let size = several(value.len() as u64, "byte");
    let what = match read_at {
        0 => format!("create {name}, {size}"),
        _ => format!("write {name}, {size}, if unchanged since revision {read_at}"),
    };
    // An existing key keeps its lease.
    let keep = match (read_at, lease) {
        (0, 0) => String::new(),
        (0, lease) => format!("--lease={lease:x} "),
        _ => "--ignore-lease=true ".to_owned(),
    };
    let request =
        format!("put {keep}{}{} {}", end_of_flags(&[key, value]), go_quote(key), go_quote(value));
    let step = Step {
        what,
        command: Etcdctl::of(cluster).transaction(&compare(key, read_at), &request),
        action: Action::Put { key: key.to_vec(), value: value.to_vec(), read_at, lease },
    };
    let mut checks = write_checks(cluster);
    checks.push(Check::required("key is not empty", !key.is_empty(), "the key is empty"));
    let undo = match read_at {
        0 => "Delete the key.",
        _ => "Restore the previous value. It stays in the history until the next compaction.",
    };
    let plan =
        single_step_plan(cluster, step, checks, &["Watchers see the change immediately."], undo);
    Plan { confirmation: confirmation_for(key, 1), ..plan }
}

/// Deletes a key or a prefix if it is unchanged since revision `read_at`. A prefix is saved to a file first.
pub(super) fn delete(
    cluster: &ClusterSnapshot,
    key: &[u8],
    reach: KeyScope,
    read_at: i64,
    n_keys: u64,
) -> Plan {
    let file = format!("deleted-{}.json", cluster.at.as_second());
    let (name, etcdctl) = (printable(key), Etcdctl::of(cluster));
    let mut steps = Vec::new();
    let (what, command) = match reach {
        KeyScope::One => {
            let request = format!("del {}{}", end_of_flags(&[key]), go_quote(key));
            (format!("delete {name}"), etcdctl.transaction(&compare(key, read_at), &request))
        }
        KeyScope::Prefix => {
            let file = PathBuf::from(&file);
            steps.push(Step {
                what: format!("save the keys to {} (readable only by you)", file.display()),
                command: with_prefix(key, |prefix| {
                    let get = etcdctl.line(&["get", "--prefix", "-w", "json", "--"]);
                    format!("(umask 077; {get} {prefix} >{})", file.display())
                }),
                action: Action::SaveKeys { key: key.to_vec(), file },
            });
            let keys = match (key, n_keys) {
                (b"", 1) => "the only key".to_owned(),
                (b"", _) => format!("ALL {n_keys} keys of the cluster"),
                _ => format!("{} with prefix {name}", several(n_keys, "key")),
            };
            let what = format!("delete {keys}, if unchanged since revision {read_at}");
            let del = etcdctl.line(&["del", "--prefix", "--"]);
            (what, with_prefix(key, |prefix| format!("{del} {prefix}")))
        }
    };
    steps.push(Step {
        what: what.clone(),
        command,
        action: Action::Delete { key: key.to_vec(), reach, read_at },
    });
    let n_found = format!("keys to delete: {n_keys}");
    let mut effects = vec!["Watchers see the deletion immediately.".to_owned()];
    if reach == KeyScope::Prefix && !key.is_empty() && !key.ends_with(b"/") {
        effects.push(format!(
            "The prefix {name} also matches keys such as {name}-more. To delete only its children, use {name}/"
        ));
    }
    Plan {
        title: what,
        checks: vec![
            serving(cluster),
            Check::new("there are keys to delete", n_found, n_keys > 0, Verdict::Blocks),
        ],
        steps,
        effects,
        undo: undo_of_deletion(cluster, reach, &file),
        confirmation: confirmation_for(key, n_keys),
        cluster: cluster.cluster_id.last().copied(),
        looked_at: cluster.at,
    }
}

fn undo_of_deletion(cluster: &ClusterSnapshot, reach: KeyScope, file: &str) -> String {
    match reach {
        KeyScope::One => {
            "Restore the previous value. It stays in the history until the next compaction.".into()
        }
        KeyScope::Prefix => {
            let restore = cluster.place().command(&["restore-keys", Flag::FromFile.as_ref(), file]);
            format!("`{restore}` restores the saved keys, except those that were recreated since.")
        }
    }
}

pub(super) fn revoke_lease(cluster: &ClusterSnapshot, lease: i64, n_keys: u64) -> Plan {
    let id = format!("{lease:x}");
    let step = Step {
        what: format!("revoke lease {id} and delete its {}", several(n_keys, "key")),
        command: Etcdctl::of(cluster).line(&["lease", "revoke", &id]),
        action: Action::RevokeLease { lease, n_keys },
    };
    let undo = "A revoked lease cannot be restored. Its keys stay in the history until the next compaction.";
    let effect = "The lease holder finds out at its next keep-alive.";
    let plan = single_step_plan(cluster, step, vec![serving(cluster)], &[effect], undo);
    let confirmation = if n_keys == 0 { Confirmation::Simple } else { Confirmation::Typed };
    Plan { confirmation, ..plan }
}

/// A change to several keys, or one that can touch Kubernetes' keys, needs a typed confirmation.
fn confirmation_for(key: &[u8], n_keys: u64) -> Confirmation {
    match n_keys > 1 || key.starts_with(REGISTRY) || REGISTRY.starts_with(key) {
        true => Confirmation::Typed,
        false => Confirmation::Simple,
    }
}

/// The checks of every plan that writes keys.
pub fn write_checks(cluster: &ClusterSnapshot) -> Vec<Check> {
    vec![serving(cluster), takes_writes(cluster)]
}

fn takes_writes(cluster: &ClusterSnapshot) -> Check {
    let mut kinds = cluster.alarms.last().into_iter().flatten().map(|alarm| &alarm.kind);
    let alarm = kinds.find(|kind| matches!(kind, AlarmKind::Nospace | AlarmKind::Corrupt));
    let problem = format!("alarm {} blocks writes", alarm.map_or("", AlarmKind::label));
    Check::required("cluster accepts writes", alarm.is_none(), problem)
}

/// Builds a command from the quoted prefix. A shell cuts an argument at a NUL byte, and the shorter prefix would match
/// more keys, so such a prefix gets no command.
fn with_prefix(prefix: &[u8], command: impl FnOnce(String) -> String) -> String {
    match prefix.contains(&0) {
        true => "# no equivalent command, because the prefix contains a NUL byte".to_owned(),
        false => command(shell_word(prefix)),
    }
}

/// Inserts `--` before arguments that `etcdctl` would parse as flags.
fn end_of_flags(words: &[&[u8]]) -> &'static str {
    if words.iter().any(|word| word.starts_with(b"-")) { "-- " } else { "" }
}

fn compare(key: &[u8], read_at: i64) -> String {
    format!("mod({}) = \"{read_at}\"", go_quote(key))
}

fn several(number: u64, thing: &str) -> String {
    format!("{number} {thing}{}", if number == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_observe::samples;

    #[test]
    fn commands_for_a_binary_prefix_never_match_other_keys() {
        let steps = |prefix| delete(&samples::healthy(), prefix, KeyScope::Prefix, 1, 2).steps;
        assert!(steps(b"\xff/").iter().all(|step| step.command.contains(r" -- $'\377/'")));
        assert!(steps(b"a\0/").iter().all(|step| step.command.starts_with('#')));
    }
}
