//! Answers questions, each in a task of its own that ends when nobody waits for it any more.

use std::collections::HashMap;
use std::time::Duration;

use quorate_client::proto::etcdserverpb as pb;
use quorate_client::proto::mvccpb;
use quorate_client::{Client, Config, prefix_end};
use quorate_cluster::model::Tape;
use serde_json::json;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};

use super::deleted_key::deleted;
use super::source::ReadError;
use super::watch::watch;
use super::{Source, leases_and_auth, prefix, space};
use crate::app::Message;
use crate::query::{Deleted, Found, KeyValue, LEASE_ENDED, News, Question, Reply};
use crate::replay::NOTE;

/// A linearizable read gets this long before the members are asked for what they have themselves.
const MAJORITY_LIMIT: Duration = Duration::from_millis(1500);

/// The desk. Dropping it ends all tasks.
pub struct Desk {
    client: Client,
    answers: mpsc::Sender<Message>,
    tasks: JoinSet<()>,
    running: HashMap<u64, AbortHandle>,
    tape: Tape,
}

impl Desk {
    /// A desk that answers into `answers` and keeps what it read on the tape, without values.
    pub fn new(client: Client, answers: mpsc::Sender<Message>, tape: Tape) -> Self {
        Self { client, answers, tasks: JoinSet::new(), running: HashMap::new(), tape }
    }

    /// Begins to answer. Never waits.
    pub fn ask(&mut self, ticket: u64, question: Question, endpoints: &[String]) {
        // Forget tasks that have ended.
        while self.tasks.try_join_next().is_some() {}
        self.running.retain(|_, task| !task.is_finished());
        let (answers, tape) = (self.answers.clone(), self.tape.clone());
        let mut source = Source::new(&self.client, endpoints);
        let config = Config { endpoints: endpoints.to_vec(), ..self.client.config().clone() };
        let task = self.tasks.spawn(async move {
            let reply = match question {
                Question::Watch { prefix, from } => {
                    // A client of its own, so that it goes on at any member.
                    match Client::connect(config).await {
                        Ok(client) => return watch(&client, ticket, prefix, from, &answers).await,
                        Err(error) => Err(error.message()),
                    }
                }
                question => {
                    let reply = answer(&mut source, question.clone()).await;
                    if let Ok(reply) = &reply {
                        tape.note(
                            NOTE,
                            json!({"question": question, "reply": without_value(reply)}),
                        );
                    }
                    reply
                }
            };
            let _ = answers.send(Message::Answer { ticket, reply }).await;
        });
        self.running.insert(ticket, task);
    }

    /// Ends a task whose answer nobody waits for.
    pub fn forget(&mut self, ticket: u64) {
        if let Some(task) = self.running.remove(&ticket) {
            task.abort();
        }
    }
}

/// A reply for the record: sizes and revisions stay, values do not.
fn without_value(reply: &Reply) -> Reply {
    match reply {
        Reply::Value(Found::Value(value)) => {
            Reply::Value(Found::Value(KeyValue { value: Vec::new(), ..value.clone() }))
        }
        Reply::Deleted(Some(deleted)) => {
            let value = KeyValue { value: Vec::new(), ..deleted.value.clone() };
            Reply::Deleted(Some(Deleted { value, ..*deleted }))
        }
        other => other.clone(),
    }
}

async fn answer(source: &mut Source, question: Question) -> Result<Reply, String> {
    match question {
        Question::Folder { prefix, from, to, is_from_end } => {
            let entries = prefix::folder(source, &prefix, from, to, is_from_end).await?;
            Ok(Reply::Folder(entries))
        }
        Question::Value { key, revision } => Ok(Reply::Value(value(source, key, revision).await?)),
        Question::Deleted { key } => Ok(Reply::Deleted(deleted(source, &key).await?)),
        Question::Space { prefix } => Ok(Reply::Space(space::space(source, prefix).await?)),
        Question::Count { prefix } => {
            let request = pb::RangeRequest {
                range_end: prefix_end(&prefix),
                key: if prefix.is_empty() { vec![0] } else { prefix }.into(),
                count_only: true,
                ..Default::default()
            };
            let answer = source.range(request).await?;
            let revision = answer.header.map_or(0, |header| header.revision);
            Ok(Reply::Count { n_keys: u64::try_from(answer.count).unwrap_or(0), revision })
        }
        Question::Lease { id } => {
            let member = source.best().await?;
            let lease = member.lease().time_to_live(id, true).await;
            let lease = lease.map_err(|error| error.message())?;
            if lease.ttl < 0 {
                return Err(LEASE_ENDED.into());
            }
            Ok(Reply::Lease { n_keys: lease.keys.len() as u64 })
        }
        Question::Leases => {
            let member = source.best().await?;
            Ok(Reply::Leases(leases_and_auth::leases(&member).await.map_err(|error| error.message())?))
        }
        Question::Auth => {
            let member = source.best().await?;
            Ok(Reply::Auth(leases_and_auth::auth(&member).await.map_err(|error| error.message())?))
        }
        // Answered by `watch`.
        Question::Watch { .. } => Ok(Reply::Watch(News::Begun)),
    }
}

/// A key's value by a majority; without one, as a member has it, and marked so.
async fn value(source: &mut Source, key: Vec<u8>, revision: i64) -> Result<Found, ReadError> {
    let mut request = pb::RangeRequest { key: key.into(), revision, ..Default::default() };
    // History does not change: any member may tell it.
    request.serializable = revision != 0;
    let by_majority = tokio::time::timeout(MAJORITY_LIMIT, source.range(request.clone())).await;
    let (answer, is_local) = match by_majority {
        Ok(Ok(answer)) => (answer, false),
        Ok(Err(ReadError::Compacted)) => return Ok(Found::Compacted),
        Ok(Err(_)) | Err(_) => {
            request.serializable = true;
            match source.range(request).await {
                Err(ReadError::Compacted) => return Ok(Found::Compacted),
                answer => (answer?, true),
            }
        }
    };
    Ok(answer.kvs.into_iter().next().map_or(Found::Nothing, |kv| Found::Value(held(kv, is_local))))
}

/// A pair as the screens have it.
pub(super) fn held(kv: mvccpb::KeyValue, is_local: bool) -> KeyValue {
    KeyValue {
        key: kv.key.to_vec(),
        size: kv.value.len() as u64,
        value: kv.value.to_vec(),
        create_revision: kv.create_revision,
        mod_revision: kv.mod_revision,
        version: kv.version,
        lease: kv.lease,
        is_local,
    }
}
