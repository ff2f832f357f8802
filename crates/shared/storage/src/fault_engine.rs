//! Test-only engine wrapper that fails commits on demand.

use super::engine::{Change, Durability, Engine, EngineSizes, EngineView};
use super::{EngineError, ValueLayout};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Controls the injected faults. Several engines can share one.
#[derive(Debug, Default)]
pub struct Faults {
    /// Commits left until one fails; 0 disables the fault.
    commits_left: AtomicU64,
    is_broken: AtomicBool,
}

impl Faults {
    /// Makes the `n`-th commit from now fail (1 is the next), and every later one.
    pub fn fail_commit(&self, n: u64) {
        self.commits_left.store(n, Ordering::SeqCst);
    }

    fn check(&self) -> Result<(), EngineError> {
        let count_down = |left: u64| left.checked_sub(1);
        let left = self.commits_left.fetch_update(Ordering::SeqCst, Ordering::SeqCst, count_down);
        if left == Ok(1) {
            self.is_broken.store(true, Ordering::SeqCst);
        }
        if self.is_broken.load(Ordering::SeqCst) {
            return Err(EngineError::Io(io::Error::other("injected failure of a commit")));
        }
        Ok(())
    }
}

pub struct FaultEngine {
    inner: Arc<dyn Engine>,
    faults: Arc<Faults>,
}

impl FaultEngine {
    pub fn new(inner: Arc<dyn Engine>, faults: Arc<Faults>) -> Self {
        FaultEngine { inner, faults }
    }
}

impl Engine for FaultEngine {
    fn commit(&self, changes: &[Change], durability: Durability) -> Result<(), EngineError> {
        self.faults.check()?;
        self.inner.commit(changes, durability)
    }

    fn latest(&self) -> Result<Arc<dyn EngineView>, EngineError> {
        self.inner.latest()
    }

    fn pin(&self) -> Result<Arc<dyn EngineView>, EngineError> {
        self.inner.pin()
    }

    fn sizes(&self) -> EngineSizes {
        self.inner.sizes()
    }

    fn value_layout(&self) -> ValueLayout {
        self.inner.value_layout()
    }
}
