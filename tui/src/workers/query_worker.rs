//! Runs the UI's queries, one cancellable task per query.

use std::time::Duration;

use quorate_client::proto::etcdserverpb as pb;
use quorate_client::proto::mvccpb;
use quorate_client::{Client, Config, prefix_end};
use quorate_keyspace::Pacer;
use quorate_observe::Recorder;
use serde_json::json;
use tokio::sync::mpsc;

use super::deleted_key::deleted;
use super::leases_and_auth::{auth, leases, one_lease};
use super::prefix::KeySource;
use super::source::ReadError;
use super::tasks::{Replier, Tasks};
use super::watch::watch;
use super::write_sample::write_sample;
use super::{Source, lock_leases, log, prefix, preview, search, space};
use crate::app::Message;
use crate::query::{Deleted, Found, KeyValue, Query, Reply, Response};
use crate::replay::NOTE;

/// How long a linearizable read may take before falling back to a serializable one.
const LINEARIZABLE_TIMEOUT: Duration = Duration::from_millis(1500);

/// Dropping the worker cancels all its tasks.
pub struct QueryWorker {
    client: Client,
    answers: mpsc::Sender<Message>,
    tasks: Tasks,
    recorder: Recorder,
    pacer: Pacer,
}

impl QueryWorker {
    /// Replies go to `answers`, and are also recorded without their values.
    pub fn new(client: Client, answers: mpsc::Sender<Message>, recorder: Recorder) -> Self {
        Self { client, answers, tasks: Tasks::default(), recorder, pacer: Pacer::default() }
    }

    /// Starts a query. Does not block.
    pub fn ask(&mut self, query_id: u64, query: Query, endpoints: &[String]) {
        let replier = Replier { query_id, answers: self.answers.clone() };
        let recorder = self.recorder.clone();
        let mut source = Source::new(&self.client, endpoints, self.pacer.clone());
        let config = Config { endpoints: endpoints.to_vec(), ..self.client.config().clone() };
        self.tasks.spawn(query_id, async move {
            let reply = match query {
                Query::Watch { prefix, from } => {
                    // A dedicated client lets the watch fail over to any member.
                    match Client::connect(config).await {
                        Ok(client) => return watch(&client, prefix, from, &replier).await,
                        Err(error) => Err(error.message()),
                    }
                }
                Query::Log { data_dir } => return log::follow(data_dir, &replier).await,
                query => {
                    let reply = answer(&mut source, query.clone(), &replier).await;
                    // The text and its matches would tell what the values contain.
                    let may_record = !matches!(query, Query::SearchValues { .. });
                    if may_record && let Ok(reply) = &reply {
                        let note = json!({"question": query, "reply": without_value(reply)});
                        recorder.note(NOTE, note);
                    }
                    reply
                }
            };
            replier.send(reply).await;
        });
    }

    /// Cancels a query.
    pub fn forget(&mut self, query_id: u64) {
        self.tasks.cancel(query_id);
    }
}

/// Strips the values from a reply for the recording. Sizes and revisions are kept.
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

/// A long query sends its progress to `replier`.
async fn answer(source: &mut Source, query: Query, replier: &Replier) -> Response {
    match query {
        Query::Folder { prefix, from, to, is_from_end } => {
            let mut entries =
                prefix::folder(KeySource::Cluster(source), &prefix, from, to, is_from_end).await?;
            lock_leases::fill(source, &mut entries).await;
            Ok(Reply::Folder(entries))
        }
        Query::Search { prefix, text } => {
            Box::pin(search::in_cluster(source, &prefix, &text, None, replier)).await
        }
        Query::SearchValues { prefix, text, hide } => {
            Box::pin(search::in_cluster(source, &prefix, &text, Some(&hide), replier)).await
        }
        Query::Preview { key } => {
            preview::wait_for_selection_to_rest().await;
            Ok(Reply::Value(value(source, key, 0).await?))
        }
        Query::PrefixSize { prefix } => {
            preview::wait_for_selection_to_rest().await;
            Ok(Reply::PrefixSize(preview::size_in_cluster(source, &prefix).await?))
        }
        Query::Value { key, revision } => Ok(Reply::Value(value(source, key, revision).await?)),
        Query::Deleted { key } => Ok(Reply::Deleted(deleted(source, &key).await?)),
        Query::Usage { prefix } => Box::pin(space::cluster_usage(source, prefix, replier)).await,
        Query::Count { prefix } => {
            let request = pb::RangeRequest {
                range_end: prefix_end(&prefix),
                key: if prefix.is_empty() { vec![0] } else { prefix }.into(),
                count_only: true,
                ..Default::default()
            };
            let answer = source.scan(request).await?;
            let revision = answer.header.map_or(0, |header| header.revision);
            Ok(Reply::Count { n_keys: u64::try_from(answer.count).unwrap_or(0), revision })
        }
        Query::Lease { id } => {
            let member = source.best().await?;
            let lease = member.lease().time_to_live(id, true).await;
            let lease = lease.map_err(|error| error.message())?;
            if lease.ttl < 0 {
                return Ok(Reply::LeaseExpired);
            }
            Ok(Reply::Lease { n_keys: lease.keys.len() as u64 })
        }
        Query::WriteSample => Ok(Reply::WriteSample(write_sample(&source.best().await?).await?)),
        Query::Leases => Ok(Reply::Leases(leases(&source.best().await?, &source.pacer).await?)),
        Query::OneLease { id } => Ok(Reply::Leases(one_lease(&source.best().await?, id).await?)),
        Query::Auth => Ok(Reply::Auth(auth(&source.best().await?, &source.pacer).await?)),
        Query::Watch { .. } | Query::Log { .. } => Err("a stream has no single reply".into()),
    }
}

/// Reads a key linearizably. Without quorum, falls back to a serializable read and marks the result as local.
async fn value(source: &mut Source, key: Vec<u8>, revision: i64) -> Result<Found, ReadError> {
    let mut request = pb::RangeRequest { key: key.into(), revision, ..Default::default() };
    // History is immutable, so any member can serve it.
    request.serializable = revision != 0;
    let first_attempt =
        tokio::time::timeout(LINEARIZABLE_TIMEOUT, source.range(request.clone())).await;
    let (answer, is_local) = match first_attempt {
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
    Ok(answer
        .kvs
        .into_iter()
        .next()
        .map_or(Found::Nothing, |kv| Found::Value(to_key_value(kv, is_local))))
}

/// Converts a key-value pair to the UI's type.
pub(super) fn to_key_value(kv: mvccpb::KeyValue, is_local: bool) -> KeyValue {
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
