//! A member whose WAL does not continue its database has two states: the database alone, and what
//! the WAL gives alone or on a backup. Nothing shows which file was replaced, so only the
//! operator can choose.

use quorate_control::Host;

use super::examine::Survivor;
use super::ranking::Comparison;
use super::source::{RecoverySource, Trust};
use crate::error::RecoveryError;

/// The error for a script that has not said which state it wants. `None` if `chosen` is another
/// member's data, whose WAL continues its database.
pub(super) fn objection(
    chosen: &RecoverySource,
    survivors: &[Survivor],
    compared: &Comparison,
) -> Option<RecoveryError> {
    if chosen.log_end.is_some() && chosen.base.is_none() && chosen.trust != Trust::Mismatched {
        return None;
    }
    let (member, reason) = survivors.iter().find_map(|each| Some((each, each.mismatch()?)))?;
    let database = member.source(&[]);
    let mut choices = Vec::new();
    if let Some(wal) = compared.sources.iter().find(|other| database.is_replaced_in(other)) {
        choices.push(format!("To use the WAL ({}), add --with-wal.", size(wal)));
    } else if !matches!(member.host, Host::Local) {
        choices.push(format!("To use the WAL, run this command on the host of {}.", member.name));
    }
    choices.push(format!("To use the database ({}), add --without-wal.", size(&database)));
    if compared.newest_stored().is_some() {
        choices.push("To use the store, pass --from-backup latest.".to_owned());
    }
    let what = format!("the WAL of {} does not continue its database: {reason}", member.name);
    Some(RecoveryError::refused(what, choices.join(" ")))
}

/// What a recovery from the survivor `chosen` leaves behind on such members.
pub(super) fn losses(chosen: &RecoverySource, compared: &Comparison) -> Vec<String> {
    let databases = compared.sources.iter().filter(|source| source.trust == Trust::Mismatched);
    let mut losses = Vec::new();
    for database in databases {
        let name = &database.member;
        if database.is_replaced_in(chosen) {
            losses.push(format!("what only the database of {name} has ({})", size(database)));
        } else if database.log_end > chosen.log_end {
            losses.push(format!("the later writes in the WAL of {name}"));
        }
    }
    losses
}

fn size(source: &RecoverySource) -> String {
    format!("revision {}, {} keys", source.revision, source.n_keys.unwrap_or_default())
}
