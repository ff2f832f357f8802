//! Asks where alerts go, and checks a new webhook with a test message.

use std::path::Path;

use quorate_advice::{Flag, HEARTBEAT_URL_VARIABLE};
use quorate_backup::error::{BackupError, Result};
use quorate_backup::notify::send_test;
use quorate_backup::notify::webhook::Webhook;
use quorate_backup::system::host_name;

use super::dialogue::Dialogue;
use super::files::NOTIFY_URL_FILE;
use super::report::Report;
use super::s3_access::{NONE, UNCHANGED, ask_optional};
use crate::cli::notify::WebhookFlags;
use crate::cli::service::on_host;

/// Returns the webhook to test, if this run sets its URL or format.
pub(super) fn configure(dialogue: &mut Dialogue) -> Result<Option<Webhook>> {
    let Dialogue { settings, given, .. } = dialogue;
    let mut webhook = None;
    if given.get(Flag::NotifyUrlFile).or(given.get(Flag::NotifyFormat)).is_some() {
        let missing = || {
            BackupError::configuration(
                "--notify-format needs a webhook URL",
                "Put the URL into a file, and pass --notify-url-file FILE.",
            )
        };
        webhook = Some(settings.parse::<WebhookFlags>()?.open()?.ok_or_else(missing)?);
    }
    // A saved URL stays where it is, and only a new one is copied.
    for flag in [Flag::NotifyUrlFile, Flag::HeartbeatUrlFile] {
        settings.set(flag, given.get(flag).unwrap_or_default());
    }
    let heartbeat = std::env::var(HEARTBEAT_URL_VARIABLE).unwrap_or_default();
    if given.get(Flag::HeartbeatUrlFile).is_none() && !heartbeat.trim().is_empty() {
        dialogue.set_secret(Flag::HeartbeatUrlFile, &heartbeat)?;
    }
    Ok(webhook)
}

/// A typed URL is tested at once, while it can still be corrected.
pub(super) async fn ask(dialogue: &mut Dialogue) -> Result<()> {
    let saved = dialogue.saved.get(Flag::NotifyUrlFile).map(Path::new);
    // A file that the operator has configured by hand is not ours to remove.
    let is_ours = saved.is_none_or(|file| file == on_host(NOTIFY_URL_FILE));
    if !dialogue.may_ask(Flag::NotifyUrlFile) || !is_ours {
        return Ok(());
    }
    let current = if saved.is_some() { UNCHANGED } else { NONE };
    loop {
        let question = "Webhook URL for alerts (Slack, DingTalk, WeCom, Feishu or your own)";
        let Some(url) = ask_optional(&dialogue.report.ui, question, current)? else {
            dialogue.removes_webhook = current == UNCHANGED;
            return Ok(());
        };
        if url == current {
            return Ok(());
        }
        dialogue.set_secret(Flag::NotifyUrlFile, &url)?;
        let Err(error) = test_typed(dialogue).await else { return Ok(()) };
        dialogue.settings.set(Flag::NotifyUrlFile, "");
        dialogue.retry(error.with_hint("Correct the URL, or the webhook's settings."), &[])?;
    }
}

async fn test_typed(dialogue: &mut Dialogue) -> Result<()> {
    match dialogue.settings.parse::<WebhookFlags>()?.open()? {
        Some(webhook) if !dialogue.is_dry_run => test(&webhook, &mut dialogue.report).await,
        _ => Ok(()),
    }
}

pub(super) async fn test(webhook: &Webhook, report: &mut Report) -> Result<()> {
    send_test(webhook, &host_name(), &report.store).await.map_err(|error| {
        BackupError::refused(
            format!("cannot post the test message to {error}"),
            "Nothing was changed. Correct the URL or the webhook's settings, then run setup again.",
        )
    })?;
    report.is_test_message_sent = true;
    report.line(format!("  ✓ {} accepted a test message", webhook.host()));
    Ok(())
}

/// The plan's line. `untested` is the webhook that will get a test message.
pub(super) fn describe(dialogue: &Dialogue, untested: Option<&Webhook>) -> String {
    let Dialogue { settings, saved, removes_webhook, .. } = dialogue;
    let current = if settings.get(Flag::NotifyUrlFile).is_some() { settings } else { saved };
    let webhook = current.parse::<WebhookFlags>().ok().and_then(|flags| flags.open().ok()?);
    let first = if untested.is_some() { ", starting with a test message" } else { "" };
    let has_heartbeat =
        settings.get(Flag::HeartbeatUrlFile).or(saved.get(Flag::HeartbeatUrlFile)).is_some();
    let ways = [
        webhook.filter(|_| !removes_webhook).map(|webhook| format!("to {}{first}", webhook.host())),
        has_heartbeat.then(|| "by the heartbeat's monitor".to_owned()),
        settings.get(Flag::OnFailure).map(|_| "by the --on-failure command".to_owned()),
    ];
    match Vec::from_iter(ways.into_iter().flatten()).join("; ") {
        none if none.is_empty() => "none (to get notified, pass --notify-url-file FILE)".to_owned(),
        ways => ways,
    }
}
