//! The checks of a restore from a key file, which may lack keys and values that the cluster had.

use bytes::Bytes;

use super::review::name_keys;
use super::{Action, Finding, Plan, Review, Step};
use crate::json::KeyFile;
use crate::{Entry, Progress, Result, Selection, View};

pub(super) async fn check(source: &View, plan: &Plan, review: &mut Review) -> Result<()> {
    let Some(file) = source.key_file() else { return Ok(()) };
    let steps = &plan.steps;
    let empties = |step: &&Step| {
        step.action() == Action::Overwrite && step.current.as_ref().is_some_and(|now| now.size > 0)
    };
    let emptied = Vec::from_iter(steps.iter().filter(empties).map(|step| step.key.clone()));
    if file.lacks_values && !emptied.is_empty() {
        review.blockers.push(Finding::new(
            format!(
                "all values in the file are empty, so this would erase the value of {}",
                name_keys(&emptied)
            ),
            "Export the keys again without --keys-only.",
        ));
    }
    let deletions = steps.iter().filter(|step| step.action() == Action::Delete);
    let mut deleted = Vec::from_iter(deletions.map(|step| step.key.clone()));
    if deleted.is_empty() {
        return Ok(());
    }
    let exported = source.entries(&Selection::Prefix(Bytes::new()), &Progress::default()).await?;
    let prefix = common_prefix(&exported);
    deleted.retain(|key| prefix.is_none_or(|prefix| !key.starts_with(prefix)));
    match prefix {
        None => review.blockers.push(Finding::new(
            "the file has no keys, so --delete-extra would delete all selected keys",
            "Check the file.",
        )),
        Some(prefix) if !deleted.is_empty() => {
            let prefix = prefix.escape_ascii();
            review.blockers.push(Finding::new(
                format!("the file has only keys under {prefix}, but --delete-extra would also delete {}", name_keys(&deleted)),
                format!("Select no more than {prefix}."),
            ));
        }
        Some(_) => review.blockers.extend(why_partial(file, source.revision(), plan).map(|what| {
            Finding::new(
                what,
                "Omit --delete-extra, or restore from a snapshot or a backup, which has all keys.",
            )
        })),
    }
    Ok(())
}

/// The file does not record what was selected. Only its own cluster can show that an extra key is newer than the export.
fn why_partial(file: &KeyFile, revision: i64, plan: &Plan) -> Option<String> {
    let deletions = plan.steps.iter().filter(|step| step.action() == Action::Delete);
    let is_older =
        |step: &&Step| step.current.as_ref().is_some_and(|now| now.create_revision <= revision);
    let left_out = Vec::from_iter(deletions.filter(is_older).map(|step| step.key.clone()));
    if file.lacks_keys {
        Some("the file has only some of the keys that it counts, and --delete-extra would delete the others".to_owned())
    } else if !plan.is_same_cluster {
        Some(
            "the file is not from this cluster, and may lack keys that --delete-extra would delete"
                .to_owned(),
        )
    } else if !left_out.is_empty() {
        Some(format!(
            "the export left out keys that existed then, and --delete-extra would delete them: {}",
            name_keys(&left_out)
        ))
    } else {
        None
    }
}

/// What all of these ordered keys start with, up to its last slash if it has one.
fn common_prefix(entries: &[Entry]) -> Option<&[u8]> {
    let first = &entries.first()?.key;
    let length = first.iter().zip(&entries.last()?.key).take_while(|(a, b)| a == b).count();
    let slash = first[..length].iter().rposition(|byte| *byte == b'/');
    Some(&first[..slash.map_or(length, |slash| slash + 1)])
}
