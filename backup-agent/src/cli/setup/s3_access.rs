//! The questions about how to reach a bucket, which `setup` and `recover` both ask.

use std::sync::Arc;

use futures::future::join_all;
use quorate_advice::Flag;
use quorate_backup::error::{BackupError, Result, StoreCause};
use quorate_backup::store::{AccessKeys, RequiredSetting, SnapshotStore, replicas};
use quorate_context::Ui;

pub(super) const NONE: &str = "none";
pub(super) const UNCHANGED: &str = "unchanged";

/// Asks for the value of one flag.
pub struct Question {
    pub flag: Flag,
    text: &'static str,
    fallback: &'static str,
}

pub const ENDPOINT: Question =
    Question { flag: Flag::S3Endpoint, text: "S3 endpoint URL (none for AWS)", fallback: NONE };
pub const REGION: Question =
    Question { flag: Flag::S3Region, text: "Region", fallback: "us-east-1" };
pub const CA_FILE: Question = Question {
    flag: Flag::S3Cacert,
    text: "File with the store's CA or self-signed certificate",
    fallback: NONE,
};

impl Question {
    /// The current value is the default. Returns `None` for the answer `none`.
    pub fn ask(&self, ui: &Ui, current: Option<&str>) -> Result<Option<String>> {
        ask_optional(ui, self.text, current.unwrap_or(self.fallback))
    }
}

pub enum KeyAnswer {
    Unchanged,
    InstanceRole,
    Typed(AccessKeys),
}

pub fn ask_keys(ui: &Ui, has_keys: bool) -> Result<KeyAnswer> {
    let current = if has_keys { UNCHANGED } else { NONE };
    let Some(id) = ask_optional(ui, "Access key ID (none for an instance role)", current)? else {
        return Ok(KeyAnswer::InstanceRole);
    };
    if id == current {
        return Ok(KeyAnswer::Unchanged);
    }
    let secret =
        ui.ask_secret("Secret access key").ok_or(BackupError::Cancelled)?.trim().to_owned();
    Ok(KeyAnswer::Typed(AccessKeys { id, secret }))
}

pub(super) fn ask_optional(ui: &Ui, question: &str, default: &str) -> Result<Option<String>> {
    let answer = ui.ask_or_leave(question, Some(default)).ok_or(BackupError::Cancelled)?;
    Ok(Some(answer).filter(|answer| !answer.eq_ignore_ascii_case(NONE)))
}

/// Whether an answer to [`CA_FILE`] may fix the error.
pub fn needs_ca(error: &BackupError) -> bool {
    matches!(error, BackupError::Store { cause: Some(StoreCause::CertificateUntrusted), .. })
}

/// The settings that the provider turns out to need, apart from those that are already `adopted`.
pub async fn newly_required(
    store: &Arc<dyn SnapshotStore>,
    adopted: &[RequiredSetting],
) -> Vec<RequiredSetting> {
    let all = replicas(store);
    let required = join_all(all.iter().map(|replica| replica.store.required_settings())).await;
    let is_new = |new: &RequiredSetting| adopted.iter().all(|known| known.flag != new.flag);
    required.into_iter().flatten().filter(is_new).collect()
}
