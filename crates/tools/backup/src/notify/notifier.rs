//! Delivers one event. A failed delivery is logged and returned, and never fails a backup.

use std::path::PathBuf;

use quorate_advice::{Flag, Place};
use quorate_files::durable::create_private_file;
use serde_json::{Map, Value};

use super::event::{Event, Kind};
use super::hook::{self, HOOK_TIMEOUT};
use crate::notify::webhook::Webhook;

/// Chat services reject long messages, and the kernel rejects long variables.
const TEXT_CHARS_MAX: usize = 2000;

#[derive(Clone, Debug)]
pub struct Notifier {
    pub webhook: Option<Webhook>,
    pub on_failure: Option<String>,
    pub on_success: Option<String>,
    pub host: String,
    pub store: String,
    pub place: Place,
    /// This file exists from a failed backup until the next successful one, so that a later process
    /// can report the recovery.
    pub failure_marker: PathBuf,
}

impl Notifier {
    /// Posts the event and runs its command.
    pub async fn send(&self, event: Event) -> Result<(), String> {
        let event = self.track_failure(event);
        let (posted, hook_result) = tokio::join!(self.post(&event), self.run_hook(&event));
        posted.and(hook_result)
    }

    /// Turns the first success after a failure into a recovery.
    pub fn track_failure(&self, mut event: Event) -> Event {
        if self.webhook.is_none() && self.on_failure.is_none() && self.on_success.is_none() {
            return event;
        }
        let is_good_backup = matches!(event.kind, Kind::BackupSucceeded | Kind::BackupRecovered);
        if is_good_backup && std::fs::remove_file(&self.failure_marker).is_ok() {
            event.kind = Kind::BackupRecovered;
        }
        if event.kind == Kind::BackupFailed
            && let Err(error) = create_private_file(&self.failure_marker)
        {
            tracing::warn!(%error, "cannot remember the failure for the next process");
        }
        event
    }

    /// Routine successes are not posted.
    pub async fn post(&self, event: &Event) -> Result<(), String> {
        let webhook = self.webhook.as_ref().filter(|_| event.kind != Kind::BackupSucceeded);
        let Some(webhook) = webhook else { return Ok(()) };
        let posted = webhook.call(Some(&fields(event, &self.host, &self.store, &self.place))).await;
        posted.map_err(|error| logged(format!("cannot post the notification to {error}")))
    }

    pub async fn run_hook(&self, event: &Event) -> Result<(), String> {
        let (flag, command) = if event.kind.is_success() {
            (Flag::OnSuccess, &self.on_success)
        } else {
            (Flag::OnFailure, &self.on_failure)
        };
        let Some(command) = command else { return Ok(()) };
        let fields = fields(event, &self.host, &self.store, &self.place);
        let hook_result = hook::run(command, &fields, HOOK_TIMEOUT).await;
        hook_result.map_err(|error| logged(format!("the {flag} command failed: {error}")))
    }
}

/// Posts a message that shows whether notifications arrive.
pub async fn send_test(webhook: &Webhook, host: &str, store: &str) -> Result<(), String> {
    let event = Event::new(
        Kind::Test,
        "failed backups, data loss and cluster faults will be reported here",
    );
    webhook.call(Some(&fields(&event, host, store, &Place::default()))).await
}

/// The fields that the webhook and the hook receive: the event's, plus `text`, `host` and `store`.
fn fields(event: &Event, host: &str, store: &str, place: &Place) -> Map<String, Value> {
    let Ok(Value::Object(mut fields)) = serde_json::to_value(event) else { return Map::new() };
    let mut text = format!("{} ({host}, {store}): {}", event.kind.title(), event.message);
    let hint = event.hint.as_ref().map(|hint| hint.render(place));
    text.extend(hint.as_ref().map(|hint| format!(". {hint}")));
    fields.insert("hint".to_owned(), hint.into());
    for (name, value) in [("text", text.as_str()), ("host", host), ("store", store)] {
        fields.insert(name.to_owned(), value.into());
    }
    for value in fields.values_mut() {
        if let Value::String(text) = value {
            let plain = text.chars().map(|c| if c.is_control() { ' ' } else { c });
            *text = plain.take(TEXT_CHARS_MAX).collect();
        }
    }
    fields
}

fn logged(error: String) -> String {
    tracing::error!("{error}");
    error
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::notify::Format;

    #[tokio::test]
    async fn text_is_escaped_for_slack_and_for_the_shell() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let output = directory.path().join("output");
        let notifier = Notifier {
            webhook: None,
            on_failure: Some(format!("printf %s \"$QUORATE_NOTIFY_MESSAGE\" > {output:?}")),
            on_success: None,
            host: "cp1".into(),
            store: "file:///b".into(),
            place: Place::default(),
            failure_marker: directory.path().join("marker"),
        };
        let event = Event::new(Kind::BackupFailed, "<m1> & \"$(echo x)\"\0\n");
        let payload = Format::Generic.payload(&fields(
            &event,
            &notifier.host,
            &notifier.store,
            &notifier.place,
        ));
        let posted: Value = serde_json::from_str(&payload).expect("JSON");
        assert_eq!(
            posted["text"],
            "Backup failed (cp1, file:///b): &lt;m1&gt; &amp; \"$(echo x)\"  "
        );
        notifier.send(event).await.expect("sent");
        assert_eq!(std::fs::read_to_string(output).expect("a file"), "<m1> & \"$(echo x)\"  ");
    }
}
