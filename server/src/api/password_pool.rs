//! Runs bcrypt off the serving threads, with limited concurrency and a bounded queue.

use super::password::{self, PasswordError};
use quorate_proto::errors::EtcdError;
use std::sync::{Arc, OnceLock};
use tokio::sync::Semaphore;
use tonic::Status;

/// Maximum queued password operations. Further ones fail with "too many requests".
const PASSWORDS_WAITING_MAX: usize = 1024;

/// Hashes and checks passwords.
#[derive(Debug)]
pub struct Passwords {
    cost: u32,
    /// Limits running operations to the number of cores, minus one if there are several.
    threads_free: Arc<Semaphore>,
    /// Limits running plus queued operations.
    permits: Arc<Semaphore>,
    /// A dummy hash for unknown users, computed on first use.
    dummy_hash: Arc<OnceLock<String>>,
}

impl Passwords {
    /// `cost` is `--bcrypt-cost`.
    pub fn new(cost: u32, threads: usize) -> Passwords {
        let threads_free = Arc::new(Semaphore::new(threads.max(1)));
        let permits = Arc::new(Semaphore::new(threads.max(1) + PASSWORDS_WAITING_MAX));
        Passwords { cost, threads_free, permits, dummy_hash: Arc::default() }
    }

    /// Fails if the password is too long or the queue is full.
    pub async fn hash(&self, password: String) -> Result<String, Status> {
        let cost = self.cost;
        let hashed: Result<String, PasswordError> =
            self.on_thread(move || password::hash(password.as_bytes(), cost)).await?;
        hashed.map_err(|error| Status::unknown(error.to_string()))
    }

    /// Returns whether the password matches the hash. Fails if the queue is full.
    pub async fn verify(&self, password: String, hash: bytes::Bytes) -> Result<bool, Status> {
        self.on_thread(move || password::verify(password.as_bytes(), &hash)).await
    }

    /// Takes as long as [`Passwords::verify`], so that response times do not reveal which users exist.
    pub async fn verify_dummy(&self, password: String) -> Result<(), Status> {
        let (cost, dummy_hash) = (self.cost, self.dummy_hash.clone());
        self.on_thread(move || {
            let hash = dummy_hash.get_or_init(|| password::hash(b"", cost).unwrap_or_default());
            password::verify(password.as_bytes(), hash.as_bytes());
        })
        .await
    }

    async fn on_thread<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Status> {
        let Ok(permit) = self.permits.clone().try_acquire_owned() else {
            return Err(EtcdError::TooManyRequests.into());
        };
        let thread = self.threads_free.clone().acquire_owned().await;
        let thread = thread.map_err(|closed| Status::internal(closed.to_string()))?;
        let done = quorate_threads::spawn_blocking(move || {
            let done = work();
            // The task holds the permits, because the caller may be cancelled before the work ends.
            drop((thread, permit));
            done
        });
        done.await.map_err(|error| Status::internal(error.to_string()))
    }
}
