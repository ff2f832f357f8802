//! Starts a remote command under a `sudo` that may ask for a password.
//!
//! The password and the command's input share standard input. So the password is written only in answer to a prompt, and the
//! input only after the command has reported that it runs.

use std::time::Duration;

use quorate_advice::progress::report_step;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt};
use tokio::sync::{Mutex, MutexGuard};

use super::error::Cause;
use super::login::Login;
use super::process::{Process, TEXT_BYTES_MAX};
use super::prompts::{Prompts, Terminal};

/// Its messages are read, so they must not be translated.
pub(super) const SUDO: &str = "env LC_ALL=C sudo";
const PROMPT: &str = "quorate-sudo-prompt";
const STARTED: &str = "quorate-sudo-started";
/// PAM may wait for a directory server, or for an approval on a phone.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(90);

/// The password dialogue with one host.
pub(super) struct Sudo<'a> {
    pub login: &'a Login,
    pub host: &'a str,
    pub prompts: &'a Prompts,
    /// The one that this host has accepted.
    pub password: &'a Mutex<Option<String>>,
}

enum Event {
    Prompt,
    Started,
    Ended,
}

/// Where a password has come from.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    ThisHost,
    OtherHost,
    Typed,
}

impl Sudo<'_> {
    /// `script` must not contain a single quote.
    pub async fn start(&self, script: &str) -> Result<Process, Cause> {
        let mut known = self.password.lock().await;
        let command = format!("{SUDO} -S -p {PROMPT} sh -c 'echo {STARTED}; {script}'");
        let mut process = self.login.connection.start(&command)?;
        // The turn lasts until sudo has decided, so that the next host can use the password.
        let mut turn: Option<MutexGuard<'_, Terminal>> = None;
        let mut sent: Option<(Origin, String)> = None;
        for n_prompts in 0.. {
            match next_event(&mut process, n_prompts).await? {
                Event::Started => break,
                Event::Ended => {
                    let stderr = process.finish().await?.stderr;
                    return Err(Cause::of_sudo(&stderr.replace(PROMPT, "")));
                }
                Event::Prompt => {}
            }
            let answer = match (&sent, known.clone()) {
                (None, Some(password)) => (Origin::ThisHost, password),
                _ => {
                    let held = match turn.take() {
                        Some(held) => held,
                        None => self.prompts.lock().await,
                    };
                    let rejected = sent.map(|(origin, _)| origin);
                    self.next_password(turn.insert(held), rejected).await?
                }
            };
            // If sudo has exited, the next event shows why.
            let _ = process.stdin.write_all(format!("{}\n", answer.1).as_bytes()).await;
            sent = Some(answer);
        }
        if let Some((_, password)) = sent {
            if let Some(turn) = &mut turn {
                turn.passwords.insert(self.login.user.clone(), password.clone());
            }
            *known = Some(password);
        }
        Ok(process)
    }

    async fn next_password(
        &self,
        turn: &mut Terminal,
        rejected: Option<Origin>,
    ) -> Result<(Origin, String), Cause> {
        let user = &self.login.user;
        match rejected {
            None if !turn.passwords_differ => {
                if let Some(password) = turn.passwords.get(user) {
                    return Ok((Origin::OtherHost, password.clone()));
                }
            }
            None => {}
            Some(Origin::OtherHost) => turn.passwords_differ = true,
            Some(Origin::ThisHost | Origin::Typed) => {
                report_step(&format!("sudo on {} rejected the password.", self.host));
            }
        }
        let question = format!("sudo password for {user} on {}", self.host);
        let typed = turn.prompt(move |person| person.read_secret(&question)).await;
        Ok((Origin::Typed, typed.flatten().ok_or(Cause::Cancelled)?))
    }
}

/// `n_prompts` prompts have been answered.
async fn next_event(process: &mut Process, n_prompts: usize) -> Result<Event, Cause> {
    let Process { stdout, stderr, .. } = process;
    let prompted =
        async { stderr.wait_for(|text| text.matches(PROMPT).count() > n_prompts).await.is_ok() };
    // A prompt cancels this. No part of the awaited line is lost then, because that is printed after the last prompt.
    let started = async {
        let mut stdout = stdout.take(TEXT_BYTES_MAX as u64);
        let mut line = Vec::new();
        while let Ok(1..) = stdout.read_until(b'\n', &mut line).await {
            if line.trim_ascii_end().ends_with(STARTED.as_bytes()) {
                return Event::Started;
            }
        }
        Event::Ended
    };
    tokio::select! {
        biased;
        event = started => Ok(event),
        true = prompted => Ok(Event::Prompt),
        () = tokio::time::sleep(RESPONSE_TIMEOUT) => {
            Err(Cause::SudoFailed("sudo does not respond".to_owned()))
        }
    }
}
