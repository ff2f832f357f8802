//! Turns SIGINT and SIGTERM into an error, so that the destructors stop the members and delete their data.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, ensure};
use signal_hook::consts::{SIGINT, SIGTERM};

pub struct Interruption(Arc<AtomicBool>);

impl Interruption {
    pub fn catch() -> Result<Self> {
        let has_happened = Arc::default();
        for signal in [SIGINT, SIGTERM] {
            signal_hook::flag::register(signal, Arc::clone(&has_happened))?;
        }
        Ok(Self(has_happened))
    }

    /// Fails once a signal has arrived.
    pub fn check(&self) -> Result<()> {
        ensure!(!self.0.load(Ordering::Relaxed), "interrupted");
        Ok(())
    }
}
