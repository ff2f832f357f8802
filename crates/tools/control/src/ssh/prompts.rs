//! Gives the terminal to one host at a time.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_advice::Person;
use tokio::sync::{Mutex, MutexGuard};

pub(super) struct Prompts {
    person: Arc<dyn Person>,
    passwords: Mutex<Passwords>,
}

/// The sudo passwords that may be tried on further hosts.
#[derive(Default)]
pub(super) struct Passwords {
    /// By the name of the remote account. A host has accepted each.
    pub accepted: BTreeMap<String, String>,
    /// Set once a host has rejected another host's password. More failures could lock a central account.
    pub differ_by_host: bool,
}

/// Other hosts wait until this is dropped.
pub(super) struct Turn<'a> {
    person: &'a Arc<dyn Person>,
    pub passwords: MutexGuard<'a, Passwords>,
}

impl Prompts {
    pub fn new(person: Arc<dyn Person>) -> Self {
        Self { person, passwords: Mutex::default() }
    }

    pub async fn turn(&self) -> Turn<'_> {
        Turn { person: &self.person, passwords: self.passwords.lock().await }
    }
}

impl Turn<'_> {
    /// Runs a blocking prompt, with the terminal to itself.
    pub async fn prompt<T: Send + 'static>(
        &self,
        prompt: impl Fn(&dyn Person) -> T + Send + 'static,
    ) -> Option<T> {
        let person = Arc::clone(self.person);
        let asked = tokio::task::spawn_blocking(move || {
            let mut answer = None;
            person.lend_terminal(&mut || answer = Some(prompt(&*person)));
            answer
        });
        asked.await.ok().flatten()
    }
}
