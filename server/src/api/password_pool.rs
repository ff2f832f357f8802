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
    /// One permit per running operation. `Passwords::new` sets the limit from its `threads` argument.
    running: Arc<Semaphore>,
    /// One permit per running or queued operation. A request that gets none is rejected.
    admitted: Arc<Semaphore>,
    /// A dummy hash for unknown users, computed on first use.
    dummy_hash: Arc<OnceLock<String>>,
}

impl Passwords {
    /// `cost` is `--bcrypt-cost`. At most `threads` operations run at a time, and at least one can.
    pub fn new(cost: u32, threads: usize) -> Passwords {
        let running = Arc::new(Semaphore::new(threads.max(1)));
        let admitted = Arc::new(Semaphore::new(threads.max(1) + PASSWORDS_WAITING_MAX));
        Passwords { cost, running, admitted, dummy_hash: Arc::default() }
    }

    /// Returns the password's bcrypt hash. Fails if the password is too long or the queue is full.
    pub async fn hash(&self, password: String) -> Result<String, Status> {
        let cost = self.cost;
        let hashed: Result<String, PasswordError> =
            self.run_blocking(move || password::hash(password.as_bytes(), cost)).await?;
        hashed.map_err(|error| Status::unknown(error.to_string()))
    }

    /// Returns whether the password matches the hash. Fails if the queue is full.
    pub async fn verify(&self, password: String, hash: bytes::Bytes) -> Result<bool, Status> {
        self.run_blocking(move || password::verify(password.as_bytes(), &hash)).await
    }

    /// Takes as long as [`Passwords::verify`], so that response times do not reveal which users exist.
    pub async fn verify_dummy(&self, password: String) -> Result<(), Status> {
        let (cost, dummy_hash) = (self.cost, self.dummy_hash.clone());
        self.run_blocking(move || {
            let hash = dummy_hash.get_or_init(|| password::hash(b"", cost).unwrap_or_default());
            password::verify(password.as_bytes(), hash.as_bytes());
        })
        .await
    }

    /// Runs `work` on the blocking pool once a running permit is free. Fails immediately if the queue is full.
    async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Status> {
        let Ok(admission) = self.admitted.clone().try_acquire_owned() else {
            return Err(EtcdError::TooManyRequests.into());
        };
        let running_permit = self.running.clone().acquire_owned().await;
        let running_permit =
            running_permit.map_err(|closed| Status::internal(closed.to_string()))?;
        let done = quorate_threads::spawn_blocking(move || {
            let done = work();
            // The task holds the permits, because the caller may be cancelled before the work ends.
            drop((running_permit, admission));
            done
        });
        done.await.map_err(|error| Status::internal(error.to_string()))
    }
}
