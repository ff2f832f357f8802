//! Treats Ctrl-C as success for commands that run until interrupted.

use super::error::Outcome;

pub async fn until_interrupted(work: impl Future<Output = Outcome>) -> Outcome {
    tokio::select! {
        outcome = work => outcome,
        // If no handler can be installed, the signal terminates the process.
        Ok(()) = tokio::signal::ctrl_c() => Ok(()),
    }
}
