//! Gives the terminal to one host at a time.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_advice::Person;
use tokio::sync::Mutex;

/// A host holds the lock for its turn.
pub(super) type Prompts = Mutex<Terminal>;

/// The operator, and the sudo passwords that may be tried on further hosts.
pub(super) struct Terminal {
    person: Arc<dyn Person>,
    /// By the name of the remote account. A host has accepted each.
    pub passwords: BTreeMap<String, String>,
    /// Set once a host has rejected another host's password. More failures could lock a central account.
    pub passwords_differ: bool,
}

impl Terminal {
    pub fn new(person: Arc<dyn Person>) -> Self {
        Self { person, passwords: BTreeMap::new(), passwords_differ: false }
    }

    /// Runs a blocking prompt, with the terminal to itself.
    pub async fn prompt<T: Send + 'static>(
        &self,
        prompt: impl Fn(&dyn Person) -> T + Send + 'static,
    ) -> Option<T> {
        let person = Arc::clone(&self.person);
        let asked = tokio::task::spawn_blocking(move || {
            let mut answer = None;
            person.lend_terminal(&mut || answer = Some(prompt(&*person)));
            answer
        });
        asked.await.ok().flatten()
    }
}
