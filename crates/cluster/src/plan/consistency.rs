//! Checks that all members hold the same data by comparing their hashes at one revision.

use std::collections::BTreeMap;

use futures::future::join_all;

use super::execute::{StepError, StepOutput};
use super::run::Runner;
use super::wait::State;
use crate::model::{MemberId, MemberSnapshot};

/// Hash and compact revision. Hashes are only comparable at the same compact revision.
type Hash = (u32, i64);

/// Compares all members' hashes. If `except` is set, that member must differ and all others must agree.
pub(super) async fn compare(runner: &Runner, except: Option<MemberId>) -> Result<State, StepError> {
    let cluster = runner.poll().await;
    // A revision that every member has applied.
    let revision = cluster.members.iter().filter_map(|m| m.revision.known().copied()).min();
    let Some(revision) = revision else {
        return Err(StepError::Refused("no member is responding".into()));
    };
    let asked = cluster.members.iter().map(|member| hash(runner, member, revision));
    let answers = join_all(asked).await;
    let silent: Vec<&str> =
        answers.iter().filter(|(_, _, hash)| hash.is_none()).map(|(name, ..)| &**name).collect();
    if !silent.is_empty() {
        let text = format!("no hash received from {}", silent.join(", "));
        return Err(StepError::Refused(text));
    }
    let mut groups: BTreeMap<Hash, Vec<(&str, MemberId)>> = BTreeMap::new();
    for (name, id, hash) in &answers {
        if let Some(hash) = hash {
            groups.entry(*hash).or_default().push((name, *id));
        }
    }
    let mut groups: Vec<_> = groups.into_values().collect();
    groups.sort_by_key(Vec::len);
    match (except, &groups[..]) {
        (None, [_]) => {
            let text = format!("all {} members agree at revision {revision}", answers.len());
            Ok(State::Done(StepOutput::Other(text)))
        }
        (Some(odd), [alone, others])
            if alone.len() == 1 && alone[0].1 == odd && others.len() > 1 =>
        {
            let text = format!(
                "{} differs, {} others agree at revision {revision}",
                alone[0].0,
                others.len()
            );
            Ok(State::Done(StepOutput::Other(text)))
        }
        (Some(_), [_]) => Err(StepError::Refused(
            "all members have the same data, so none needs replacing. Disarm the alarm".into(),
        )),
        _ => {
            let names = |group: &Vec<(&str, MemberId)>| {
                group.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(" and ")
            };
            let parts: Vec<String> = groups.iter().map(names).collect();
            let text = format!("hashes differ at revision {revision}: {}", parts.join(" | "));
            Err(StepError::Refused(text))
        }
    }
}

/// A member's hash at a revision, or `None` if the request fails.
async fn hash(
    runner: &Runner,
    member: &MemberSnapshot,
    revision: i64,
) -> (String, MemberId, Option<Hash>) {
    let answer = async {
        let client = runner.client().at(member.endpoint.as_deref()?).ok()?;
        let answer = client.with_timeout(None).maintenance().hash_kv(revision).await.ok()?;
        Some((answer.hash, answer.compact_revision))
    };
    (member.label(), member.id, answer.await)
}
