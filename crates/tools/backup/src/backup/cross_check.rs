//! Cross-checks a snapshot against the members' HashKV at its revision, for backups and drills.
//!
//! An etcd member serves no requests while it hashes. So the members are asked one at a time, the leader last, and only
//! until a majority has decided.
//!
//! Hashes are comparable only for the same revision and compact revision. A member that has compacted since is compared with the hash
//! that the file would have after that compaction.

use std::path::Path;
use std::time::Duration;

use quorate_client::proto::etcdserverpb as pb;
use quorate_client::{Client, ClientError, EtcdError, MaintenanceClient, MemberError};
use tokio::time::Instant;

use super::connect::connect;
use super::survey::{MemberState, StatusSurvey};
use crate::format::manifest::{HashAnswer, HashOutcome, Manifest, Proof, Verdict};
use crate::snapshot::{SnapshotContent, blocking, file_error, hash_after_compaction};

/// Timeout of one member's HashKV, which reads its whole key space.
pub const HASH_TIMEOUT: Duration = Duration::from_secs(60);
/// Retries for a member that has not applied the revision yet.
const CATCH_UP_TRIES: u32 = 20;
const CATCH_UP_PAUSE: Duration = Duration::from_millis(150);

/// A verified snapshot file, and the cluster to compare it with.
pub(crate) struct CrossCheck<'a> {
    pub client: &'a Client,
    pub survey: &'a StatusSurvey,
    pub file: &'a Path,
    pub content: &'a SnapshotContent,
}

/// A member's answer, before it is compared.
pub(crate) struct Hashed {
    response: Result<pb::HashKvResponse, MemberError>,
    /// A hash cannot be cancelled, so asking another member would pause two at once.
    is_still_hashing: bool,
}

/// The members in the order in which they are asked. The file counts as one vote, so its `source` is left out. `suspects`
/// have disagreed before. They come first, because a corrupt member would otherwise seem to have recovered.
pub(crate) fn voters<'a>(
    survey: &'a StatusSurvey,
    source: Option<u64>,
    suspects: &[u64],
) -> Vec<&'a MemberState> {
    // Learners reject the request.
    let others =
        survey.states.iter().filter(|state| !state.is_learner && Some(state.member_id) != source);
    let mut voters = Vec::from_iter(others);
    voters.sort_by_key(|state| (!suspects.contains(&state.member_id), state.is_leader));
    voters
}

/// The first of the `voters`, which make a majority with the file if they agree.
pub(super) fn needed<'a, 'b>(
    survey: &StatusSurvey,
    voters: &'a [&'b MemberState],
) -> &'a [&'b MemberState] {
    let n_needed = (survey.n_voters() / 2).max(1);
    &voters[..n_needed.min(voters.len())]
}

/// Asks for the HashKV at a revision, and with a compact revision, that the file has.
pub(crate) async fn ask(
    client: &Client,
    survey: &StatusSurvey,
    state: &MemberState,
    revisions: (i64, i64),
) -> Hashed {
    let asked_at = Instant::now();
    let response = request_hash(client, survey, state, revisions).await;
    Hashed { is_still_hashing: response.is_err() && asked_at.elapsed() >= HASH_TIMEOUT, response }
}

async fn request_hash(
    client: &Client,
    survey: &StatusSurvey,
    state: &MemberState,
    (revision, compact_revision): (i64, i64),
) -> Result<pb::HashKvResponse, MemberError> {
    let timeout = Some(HASH_TIMEOUT);
    let member = match state.is_proxy() {
        true => client.at(&state.endpoint)?.with_timeout(timeout).maintenance(),
        false => connect(client, survey, state).await?.with_timeout(timeout).maintenance(),
    };
    let mut n_tries = 1;
    loop {
        match hash_at(&member, revision, Some(compact_revision)).await {
            Err(error)
                if error.etcd() == Some(EtcdError::FutureRevision) && n_tries < CATCH_UP_TRIES =>
            {
                n_tries += 1;
                tokio::time::sleep(CATCH_UP_PAUSE).await;
            }
            answer => return Ok(answer?),
        }
    }
}

impl CrossCheck<'_> {
    /// `first` is the answer of the first of the `voters`, if it was asked while the file was checked.
    pub(crate) async fn run(&self, voters: &[&MemberState], mut first: Option<Hashed>) -> Proof {
        let n_voters = self.survey.n_voters();
        let revisions = (self.content.revision, self.content.compact_revision);
        let mut answers = Vec::new();
        for state in voters {
            let Hashed { response, is_still_hashing } = match first.take() {
                Some(hashed) => hashed,
                None => ask(self.client, self.survey, state, revisions).await,
            };
            answers.push(self.compare(state, response).await);
            if is_still_hashing || is_decided(&answers, n_voters) {
                break;
            }
        }
        answers.extend(self.survey.silent.iter().map(|(endpoint, reason)| HashAnswer {
            endpoint: endpoint.clone(),
            detail: Some(reason.clone()),
            ..HashAnswer::default()
        }));
        Proof { verdict: Verdict::of(&answers), answers }
    }

    async fn compare(
        &self,
        state: &MemberState,
        response: Result<pb::HashKvResponse, MemberError>,
    ) -> HashAnswer {
        let (endpoint, member_id) = (state.endpoint.clone(), format!("{:x}", state.member_id));
        let answer = HashAnswer { endpoint, member_id, ..HashAnswer::default() };
        let pb::HashKvResponse { hash, compact_revision, .. } = match response {
            Ok(response) => response,
            Err(error) => return HashAnswer { detail: Some(error.to_string()), ..answer },
        };
        let (outcome, detail) = match own_hash(self.file, self.content, compact_revision).await {
            Ok(own) if own == hash => (HashOutcome::Equal, None),
            Ok(own) => (HashOutcome::Different, Some(format!("the snapshot has {own}"))),
            Err(reason) => (HashOutcome::NotComparable, Some(reason)),
        };
        HashAnswer {
            outcome,
            detail,
            hash: Some(hash),
            compact_revision: Some(compact_revision),
            ..answer
        }
    }
}

/// Whether a majority of the voters has hashed with the same outcome.
fn is_decided(answers: &[HashAnswer], n_voters: usize) -> bool {
    let hashed = answers.iter().filter(|answer| answer.hash.is_some());
    let n_with = |outcome| hashed.clone().filter(|answer| answer.outcome == outcome).count();
    let votes = [
        1 + n_with(HashOutcome::Equal),
        n_with(HashOutcome::Different),
        n_with(HashOutcome::NotComparable),
    ];
    // The file alone decides nothing, even if the member list is unknown.
    votes.into_iter().any(|n_votes| n_votes > (n_voters / 2).max(1))
}

/// The file's HashKV as a member that is compacted at `theirs` would compute it, or why there is none.
async fn own_hash(file: &Path, content: &SnapshotContent, theirs: i64) -> Result<u32, String> {
    let SnapshotContent { revision, compact_revision, hash_kv, .. } = *content;
    if theirs == compact_revision {
        return Ok(hash_kv);
    }
    if !(compact_revision..=revision).contains(&theirs) {
        return Err(format!("it is compacted at {theirs}, the snapshot at {compact_revision}"));
    }
    let file = file.to_owned();
    let hashed =
        blocking(move || hash_after_compaction(&file, revision, theirs).map_err(file_error));
    hashed.await.map_err(|error| error.to_string())
}

/// A member's HashKV at `revision`. Pass its `compact_revision` if that is known.
pub async fn hash_at(
    member: &MaintenanceClient,
    revision: i64,
    compact_revision: Option<i64>,
) -> Result<pb::HashKvResponse, ClientError> {
    let is_current =
        |header: Option<pb::ResponseHeader>| header.is_some_and(|at| at.revision == revision);
    // At the compact revision, etcd rejects the request or returns the hash from before the compaction, depending on the release.
    // It always hashes the current revision afresh. The status spares a member that has moved on a useless scan.
    if compact_revision.is_none_or(|compacted| compacted == revision)
        && is_current(member.status().await?.header)
    {
        let current = member.hash_kv(0).await?;
        if is_current(current.header) {
            return Ok(current);
        }
    }
    member.hash_kv(revision).await
}

pub(super) fn report_proof(manifest: &Manifest) {
    let proof = &manifest.proof;
    match proof.verdict {
        Verdict::Confirmed => {}
        // A single-node cluster has no other member to ask.
        Verdict::Unconfirmed if manifest.members.len() == 1 => {}
        // A gRPC proxy hides the members.
        Verdict::Unconfirmed if manifest.source.member_id.is_empty() => {}
        Verdict::Unconfirmed => tracing::warn!(
            answers = proof.answers.len(),
            "no other member could confirm the snapshot's content"
        ),
        Verdict::Disputed => tracing::error!(
            revision = manifest.snapshot.revision,
            source = %manifest.source.endpoint,
            answers = ?proof.answers,
            "other members have different data at this revision: this snapshot is not a valid backup"
        ),
    }
    for member in manifest.contradicting() {
        tracing::error!(
            endpoint = %member.endpoint,
            member = %member.member_id,
            "this member's data is corrupt: it differs from the majority. Remove the member, move its data directory aside, and add it again"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `=` is an equal hash, `x` a different one, `c` an incomparable one, and `-` an error.
    fn decides(outcomes: &str, n_voters: usize) -> bool {
        let answer = |sign| HashAnswer {
            outcome: match sign {
                '=' => HashOutcome::Equal,
                'x' => HashOutcome::Different,
                _ => HashOutcome::NotComparable,
            },
            hash: (sign != '-').then_some(1),
            ..HashAnswer::default()
        };
        is_decided(&outcomes.chars().map(answer).collect::<Vec<_>>(), n_voters)
    }

    #[test]
    fn the_answer_that_completes_a_majority_decides() {
        let cases = [
            (0, "-="),
            (3, "="),
            (3, "x="),
            (3, "xx"),
            (3, "cc"),
            (4, "=="),
            (5, "--=="),
            (5, "x=x="),
            (5, "xxx"),
        ];
        for (n_voters, outcomes) in cases {
            assert!(decides(outcomes, n_voters), "{outcomes}");
            assert!(!decides(&outcomes[..outcomes.len() - 1], n_voters), "{outcomes}");
        }
    }

    #[tokio::test]
    async fn a_compaction_outside_the_snapshots_history_is_not_comparable() {
        let content =
            SnapshotContent { revision: 7, compact_revision: 3, hash_kv: 2, ..Default::default() };
        let own = |theirs| own_hash(Path::new("unread"), &content, theirs);
        assert_eq!(own(3).await, Ok(2));
        for theirs in [2, 8] {
            assert!(own(theirs).await.unwrap_err().starts_with("it is compacted at"));
        }
    }
}
