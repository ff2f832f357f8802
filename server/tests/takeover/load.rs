//! Clients that put unique keys and record each acknowledged revision. They keep running through restarts and migrations, and
//! log in again when necessary.

use std::slice::from_ref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_proto::etcdserverpb::RangeRequest;
use testbed::wait::until;
use tokio::task::JoinSet;

use super::accounts::client;
use super::fixture::READY_MAX;
use super::query;
use crate::support::requests;

const WRITERS: usize = 8;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(2);
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(50);

/// A put that was acknowledged.
#[derive(Clone, Debug)]
pub struct Put {
    pub key: String,
    pub value: String,
    pub revision: i64,
}

/// A running workload.
pub struct Load {
    puts: Arc<Mutex<Vec<Put>>>,
    is_over: Arc<AtomicBool>,
    writers: JoinSet<()>,
}

impl Load {
    /// `mark` keeps the keys of different workloads apart. Without `user`, the clients are anonymous.
    pub async fn start(urls: &[String], mark: &str, user: Option<&str>) -> Load {
        let mut load =
            Load { puts: Arc::default(), is_over: Arc::default(), writers: JoinSet::new() };
        // Password checks are deliberately slow, so log in once per member, and wait longer for it than for a put.
        let mut members = Vec::new();
        for url in urls {
            let member = client(from_ref(url), user, RESPONSE_TIMEOUT).await;
            let patient = member.with_timeout(Some(READY_MAX));
            until("a login", READY_MAX, async || patient.log_in().await.ok()).await;
            members.push(member.kv());
        }
        for writer in 0..WRITERS {
            let members = members.clone();
            let (puts, is_over) = (load.puts.clone(), load.is_over.clone());
            let mark = mark.to_owned();
            load.writers.spawn(async move {
                for n in 0_usize.. {
                    if is_over.load(Ordering::Relaxed) {
                        break;
                    }
                    // Each key is put only once, so its revision identifies the put.
                    let (key, value) = (format!("{mark}/{writer}/{n}"), format!("value {n}"));
                    let put = requests::put(&key, &value);
                    match members[(writer + n) % members.len()].put(put).await {
                        Ok(answer) => {
                            let revision = answer.header.unwrap().revision;
                            puts.lock().push(Put { key, value, revision });
                            tokio::time::sleep(PAUSE).await;
                        }
                        Err(_) => tokio::time::sleep(PAUSE_AFTER_ERROR).await,
                    }
                }
            });
        }
        load
    }

    /// The number of acknowledged puts so far.
    pub fn acknowledged(&self) -> usize {
        self.puts.lock().len()
    }

    /// Waits until more puts have been acknowledged.
    pub async fn more(&self, n: usize) {
        let before = self.acknowledged();
        let is_enough = async || (self.acknowledged() >= before + n).then_some(());
        until("acknowledged puts", Duration::from_secs(90), is_enough).await;
    }

    /// Stops the writers after their current request, and returns all acknowledged puts.
    pub async fn stop(mut self) -> Vec<Put> {
        self.is_over.store(true, Ordering::Relaxed);
        while let Some(writer) = self.writers.join_next().await {
            writer.unwrap();
        }
        std::mem::take(&mut self.puts.lock())
    }
}

/// Asserts that this member's local state has every put, with its value and revision.
pub async fn assert_all_present(url: &str, puts: &[Put]) {
    let mut kv = query::kv(url, Duration::from_secs(30));
    let everything = RangeRequest { serializable: true, ..requests::range("\0", "\0") };
    let answer = kv.range(everything).await.unwrap().into_inner();
    let found: std::collections::HashMap<_, _> =
        answer.kvs.iter().map(|kv| (&kv.key[..], kv)).collect();
    for put in puts {
        let kv = found.get(put.key.as_bytes()).unwrap_or_else(|| panic!("{url} lost {put:?}"));
        assert_eq!((&kv.value[..], kv.mod_revision), (put.value.as_bytes(), put.revision));
        assert_eq!((kv.create_revision, kv.version), (put.revision, 1), "{url}: {put:?}");
    }
}
